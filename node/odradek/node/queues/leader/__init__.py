"""Runs the queues of the partitions that this node leads, and has their changes stored.

Start at `partition`, which serves one group in one partition. `service` finds or loads such a share partition.
`acquiring` gives its records to a member, and `locks` applies the member's acknowledgements.

A member is a Kafka client or a hosted member, which a node runs for its own clients. That is either a subscription (all
AMQP consumers of a queue at one node) or a worker (one gRPC client).

* Requests: `fetch` serves ShareFetch and ShareAcknowledge within the members' `sessions`. `continuous_fetch` is the
  fetch of a subscription in this process. `watch` has the one-shot wake-ups of hosted members that wait without a
  fetch. `priorities` keeps the records for the subscription whose consumers have the highest priority, and
  `portions` divides them among subscriptions of one priority.
* The log: `log_view` says how far it reaches, `reader` reads it, and `acquired` builds the batches of a response.
  `sweeping` finishes the records that no consumer will get, and `aging` those older than a queue's own retention.
  `ordering` looks ahead for an ordered queue, with `key_reader`.
* The coordinator: `ownership` decides which update it is sent, `shard_writer` sends those of all queues of a shard, and
  `loading` builds a queue from its stored state. `handover` passes the locks on at a planned change of leader.
  `store` connects a group's partitions to their writer. `request_batcher` sends the requests of handovers, and
  `update_sizes` limits both kinds of request.
* The node: `ports` lists what a partition needs from it, and `wakeups` waits for its wall clock and for its lease from
  the controller, without which it delivers nothing.
"""
