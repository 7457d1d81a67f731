"""`odradek migrate`: copies a running Kafka, the *source*, to an Odradek cluster, the *target*, with its offsets.

It is a restore whose backup is a cluster: it fills hidden topics, the *copies*, and then opens them, by
`client/filling`. No node runs this code. It stands beside the node and the client because it needs both: the client's
calls, and the node's TLS stores and SASL.

Start with `migration`, which has the parts of a run and the steps of a pass. Then read one verb of `command`:

* `plan` is `planning`.
* `copy` is `following`. `saving` decides which offsets the groups get meanwhile.
* `finish` is `finishing`. With `--force` it is `forcing`, after `liveness` has found the source gone.

The parts:

* What moves: `topics` with their settings, `records` as `batches`, `groups`, `commits` of transactional ids, `access`
  (ACLs and quotas) and `schemas`.
* What is checked: `comparing` reads a partition on both sides, for `identity` (was a topic without an id made again?)
  and `tombstones` (has the copy missed deletions?). `unmovable` names what only a backup carries, and `left_behind` the
  consumers that stayed at the source. A topic or a group that fails has one of the `problems`, and the others go on.
* What reads the source: `source` has the connections, which `client_properties` secures. `source_groups` reads the
  groups, and `brokers` the brokers' settings.
* What later runs must know is in the target: in the copies' restore ids, and in `notes`.
"""
