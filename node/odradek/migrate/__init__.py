"""`odradek migrate`: copies a running Kafka, the *source*, to an Odradek cluster, the *target*, with its offsets.

It is a restore whose backup is a cluster. No node runs this code. It stands beside the node and the client because it
needs both: the client's calls, and the node's TLS stores and SASL.

* Start with `migration`, which has the parts and the steps of a pass. `command` calls `planning`, `following`,
  `finishing` and `forcing`.
* What moves: `topics`, `records` with `batches`, `groups`, `access` and `schemas`. `saving` decides on the offsets of a
  running copy.
* What is checked: `comparing`, `identity`, `tombstones`, `unmovable` and `left_behind`. They find `problems`.
* Reading the source: `source`, `source_groups`, `client_properties` and `liveness`.
* What later runs must know is in `notes`, in the target.
"""
