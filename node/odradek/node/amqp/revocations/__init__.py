"""Stops holding a delayed task of Celery when it is revoked.

Only Celery's workers remember revocations, and they forget them when they restart. RabbitMQ gives a delayed task to a
worker at once, so the task meets the revocation in time. A node holds it until it is due (`amqp/messages`). So the
nodes read the revocations too, and deliver those tasks early. The worker then decides: it discards a task that it knows
as revoked, and keeps any other until its `eta`. A task that is delivered early by mistake therefore does no harm.

1. `names` finds the task ids or stamps in a message to Celery's control exchange.
2. `spreading` tells all brokers, and each keeps them in its `memory`. The task may be published later, as a retry or
   the next link of a chain, and any replica may lead its queue by then.
3. On each queue's leader, `held_tasks` finds the tasks with these names in its `task_index`, and makes them ready.

Only the last step is stored. A task that is published after all nodes have stopped together stays held. So does one in
a queue that `odradek queue create` has made, whose workers may ignore `eta`, and one with the header `x-delay`.
"""
