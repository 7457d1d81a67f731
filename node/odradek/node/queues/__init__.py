"""Queues: topics whose messages the members of a share group lock and finish one by one (KIP-932).

A message is a record, and stays in its log. The leader of its partition decides who gets it, and the group's
coordinator stores which messages are not finished (`groups/share`).

The words are those of Kafka, RabbitMQ and SQS. Seven terms name what none of them has:

* A *native queue* is a share group that reads queue topics. A *declared queue* is one of AMQP or SQS, and has a topic
  and a group of its own. An *alias* is a declared name for a topic or a native queue.
* A *lane* has the records of one priority and tenant, and a cursor of its own (`storage/queue/lanes`).
* A record is *untaken* until its lane's cursor passes it. Then it is *open*, and has a state in memory (KIP-932's
  in-flight record). At last it is *finished*, and is never delivered again.
* A *hosted member* is a member that a node runs for its clients: a subscription for all AMQP consumers of a queue at
  that node, or a worker for one gRPC client. Unlike the locks of a Kafka client, its locks survive a change of leader.
* An acquired record that no consumer has seen can be *put back*. Unlike a release, that counts as no delivery.
* A *suspect* is a message that a worker held when it died, and so may be a poison message.
* A *watch* asks a leader to wake a member once, when there may be a message for it.

Read the folders in this order. Each says where to start.

On the leader of a partition:

1. `state` has the rules, without any I/O, and the table of a message's states.
2. `leader` runs them on a log. Kafka's share consumers enter here.
3. `dead_letters` writes dead letters, and `admin` serves an operator's requests.
4. `upkeep` expires messages, and frees the disk of finished ones. `limits` keeps a queue within its length limit.

On the node that a client is connected to, behind `service`, which is what gRPC, AMQP and SQS call:

5. `catalog` declares and deletes queues, and `publishing` appends to them.
6. `consuming` acquires messages within a consumer's credit, and acknowledges them. `members` joins the queue's group.
7. `receiving` delivers messages with a visibility timeout, as SQS does. It has the leader's side of that too.
8. `deduplication` is the leader's side of `publishing` for a queue that stores each id once.
9. `moves` has SQS's message move tasks, by which the leader of a dead-letter queue moves its messages to other queues.

`errors` has what these calls raise, and `options` reads the options of a declared queue, whatever its protocol.
`shown_counts` has the counts that AMQP and SQS show. `service` constructs all of this, from what `ports` lists.

The path of one message from an AMQP publisher to an AMQP consumer:

| Step        | Where                                      | What happens                                            |
|-------------|--------------------------------------------|---------------------------------------------------------|
| publish     | `publishing/writer`, `MessageWriter.write` | It joins a batch, which is appended to the queue's log  |
| wake        | `leader/partition`, `SharePartition.wake`  | The high watermark passes it, and a waiter is served    |
| lock        | `leader/acquiring`, `acquire`              | `state/queue` locks it, and `leader/acquired` reads it  |
| deliver     | `consuming/subscription_fetcher`           | The subscription holds it, and dispatches it            |
| acknowledge | `consuming/acknowledger`                   | `consuming/outbox` sends the consumer's acknowledgement |
| finish      | `leader/locks`, `acknowledge`              | `state/queue` applies that in memory                    |
| store       | `leader/shard_writer`, `ShardWriter`       | The coordinator stores that, and the leader responds    |
| delete      | `upkeep/finished`, `delete_finished`       | The log start offset passes it                          |

A gRPC client publishes as to any topic. Its messages are delivered by `consuming/worker`; the other steps are the same.

Work that may be long is a generator of `Steps` (`common/slices`). A module that says "Pure" does no I/O itself.

docs/reference/queues.md has the main differences from Kafka 4.4. These are the smaller ones:

* `share.partition.max.record.locks` limits the number of locks, not the distance from the oldest unfinished record.
* Acknowledging a finished record always fails in a queue topic and over gRPC.
* A new leader waits 300 ms before it delivers, so that the old leader has stopped. After a crash, it waits 1.5 s for
  gRPC workers and AMQP consumers to reclaim their locks.
* `batch_optimized` does not round up a redelivery, nor past a record that is delayed or in another lane.
* A record is delivered alone at its last attempt, but earlier attempts do not come in smaller portions.
* The tools show a start offset and lag from the first fetch on, and the lag includes delayed messages.
* In an ordered queue, an empty key is a key. A record that `retention.bytes` has removed, or whose batch is damaged,
  may be passed by later ones. The queue looks ahead only for its workers, so without any it counts none as blocked.
* The old AlterConfigs is refused if it would remove a queue's own configs (`metadata/guards`).
* The state is in the coordinator shards, not in the topic `__share_group_state`.
"""
