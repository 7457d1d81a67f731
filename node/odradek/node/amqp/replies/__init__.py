"""Direct reply-to (`amq.rabbitmq.reply-to`): replies that reach their consumer through memory, at most once.

A consumer of that pseudo-queue gets an *address*, which has its node's id and a random part. It needs no permission,
because it gets only what is sent to that address. A reply is published to the default exchange under the address, and
needs the permission that a queue of that name would need.

`addresses` has the consumers of this node, and `forwarding` sends replies to other nodes. `api/amqp/reply_consumer`
writes them to the client.

Source: RabbitMQ's guide "Direct Reply-To".
"""
