"""Share groups on a partition's leader: which record a member gets next, its lock, and what becomes of it.

Start at `queue`, which has the rules. `partition` runs them, `store` has their results stored by the group's
coordinator, and `fetch` serves ShareFetch. Around these:

* Workers that reconnect or die: `claims`, `accepted`, `suspects`.
* A planned change of leader: `handover`, with `request_line`.
* AMQP's flag `redelivered`: `unsure`, which `horizon` limits after a crash.
* AMQP messages that their consumers keep returning: `failing`.
* Dead letters: `dead_letters` with `letter_sending`, and for AMQP's queues `exchange_letters` and `stuck_letters`.
* An operator's requests: `management`, with `redrive`, `cancelling` and `unbinding`.
* Expiry and retention while no worker asks: `queue_upkeep`, with `expiry_watch` and `sweeping`.
* The controller's care of a queue's topics: `returning_topics`, `dead_letter_limits`.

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
