"""Imports and exports definitions: RabbitMQ's `definitions.json`, with further sections for topics and native queues.

Start at `importing`, which gRPC, HTTP and `at_start` all call. An import has three steps:

1. `reading` turns JSON or YAML into entries, each with its place in the file.
2. A checker for each section compares its entries with the cluster, and changes nothing: `topology` has exchanges,
   queues and bindings, `vhosts` and `policies` have theirs, `native` has topics and native queues, `aws` has SQS's
   queues and SNS's topics, `security` has users and permissions, and `unserved` has the rest. Each entry gets a verdict
   of `plan`.
3. Unless an entry blocks, the verdicts' changes are made, section by section, by the calls that a client would use.

`policy_ties` compares the policies of a file with each other, and with the cluster's.

`once` keeps a start from undoing what an operator has changed or removed.

`exporting` writes such a file, and `for_rabbitmq` adapts the queues and policies that RabbitMQ would refuse.

Source: RabbitMQ's rabbit_definitions.erl, for the sections, their defaults and the entries that it skips.
"""
