"""Declares, finds, counts, purges and deletes queues. Start at `catalog`, which is `node.queues.catalog`.

A queue is declared or native. An *alias* is an AMQP queue without a topic of its own: only a name, by which AMQP
clients reach a Kafka topic or a native queue.

A *declared* queue, which AMQP or SQS makes, is a row in the metadata with a topic and a group of the same name.

* `catalog` has its calls, and `declared_configs` chooses its configs.
* `counts` counts many at once, with `declared_counts`. `publish_rates` compares two such counts.
* `sources` finds the SNS subscriptions that write to a queue, and the queues that send it dead letters.
* `changes` has the controller change the row, and `asking` repeats requests while the cluster elects a leader.

A *native* queue is a share group that reads queue topics.

* `native` has its calls, and `spec` their arguments and results.
* `creation` makes one: `configs` sets its configs, `topics` provides its topics, and `start` chooses its first offsets.
* `bindings` changes which messages it gets, `deletion` deletes it, and `lookup` finds its topics and settings.
* `ordered_topics` finds the topics that must not get further partitions.
* `mistaken_names` refuses a topic whose publishers would mean a queue.

For both, `leader_counts` asks the leaders for the counts of all listings: those of gRPC, the metrics and the
management API.
"""
