"""The schema registry, which every node serves from one topic, without a leader of its own.

Start with `state`, the subjects and their changes. `topic` stores the changes, and `registry` decides on new schemas.
`restoring` brings back deleted ones.
`validation` checks the schema ids of produced records, and `searching` decodes records for a search.
`metadata` has the rules for a schema's metadata, `permissions` follows references for the ACLs, and `counts` is for
the metrics.
"""
