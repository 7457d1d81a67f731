"""Queues: topics whose messages the members of a share group lock and finish one by one (KIP-932).

A message stays in its log. The leader of its partition decides who gets it, and the group's coordinator stores which
messages are not finished (`groups/share`). Read the folders in this order; each says where to start.

On the leader of a partition:

1. `state` has the rules, without any I/O, and the table of a message's states.
2. `leader` runs them on a log. Kafka's share consumers enter here.
3. `letters` writes dead letters, and `management` serves an operator's requests.
4. `upkeep` expires messages, and frees the disk of finished ones.

On the node that a client is connected to, behind `service`, which is what gRPC and AMQP call:

5. `catalog` declares and deletes queues, and `publishing` appends to them.
6. `consuming` acquires within a consumer's credit, and settles. `members` joins the queue's group for it.

A message thus goes from `publishing/writer` into the log, whose growth wakes `leader/partition`. That has `state/queue`
lock the message for a waiter, such as a `consuming/subscription`. The consumer's answer comes back through
`consuming/settler`, and counts when `leader/shard_writer` has had it stored.

docs/use/queues.md has the main differences from Kafka 4.4. These are the smaller ones:

* `share.partition.max.record.locks` limits the number of locks, not the distance from the oldest unfinished record.
* Acknowledging a finished record always fails in a queue topic and over gRPC.
* A new leader waits 300 ms before it delivers, so that the old leader has stopped. After a crash, it waits 1.5 s for
  gRPC workers.
* `batch_optimized` does not round up a redelivery, nor past a record that is delayed or in another lane.
* A record is delivered alone at its last attempt, but earlier attempts do not come in smaller portions.
* The tools show a start offset and lag from the first fetch on, and the lag includes delayed messages.
* The state is in the coordinator shards, not in the topic `__share_group_state`.
"""
