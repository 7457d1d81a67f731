"""Acquires messages within a consumer's credit, and acknowledges them, on the node that the consumer is connected to.

The node does that as a *hosted member*: a member of the queue's share group that it runs for its clients, and whose
locks survive a change of leader. There are two kinds. Start with either.

`subscription` serves all AMQP consumers of a queue at this node as one member:

* `subscriptions` finds it, and `consumer` has a consumer's credit.
* `subscription_fetcher` acquires from one leader, and a `dispatcher` hands the messages round-robin to the consumers of
  one priority.
* `ack_buffer` collects the consumers' acknowledgements, and `pace` measures how fast they come.
* `timeouts` notices a client that holds a message for too long.
* `single_message` gets one message for `basic.get`.

`worker` serves one gRPC client in its own name:

* `worker_fetcher` divides its credit among the leaders, and `acquisition` is one call to one of them.
* `unsent` turns the response into held messages, and `transport` is the interface to the client.
* `poison_isolation` keeps *suspects* apart: messages that another worker held when it died, and that may be poison.

Both use the same parts:

* `leader` is the interface to a partition's leader. `leaders` picks `local_leader` or `remote_leader`. Both take their
  requests from `share_requests`, and the member's identity from `share_member`.
* `held` has the locked messages, and `acknowledger` acknowledges them and renews their locks. `acks` defines the
  pending acknowledgements, which `outbox` sends until they have a result.
* `watches` lets a member sleep until a leader has a message.

An acquired message that no consumer has seen is *put back*. Unlike a release, that counts as no delivery.
"""
