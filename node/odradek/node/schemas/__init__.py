"""The schema registry, which every node serves from one topic, without a leader of its own.

Start with `state`, the subjects and their changes. The path of a new schema:

1. `api/registry/routes` finds the handler, and `api/registry/call` checks the ACLs. `schemas/permissions` adds the
   versions that the schemas of the client's topics refer to.
2. `schemas/topic` follows the topic `_odradek_schemas` with a waiting Fetch, and asks its leader whether
   `schemas/state` is up to date. If the leader does not answer, a known schema is answered from memory, and any other
   waits.
3. A child process parses the schema and checks its compatibility. `schemas/registry` then chooses the id and version.
4. `schemas/topic` appends the change. If another node's change came first, all nodes ignore the later change, and
   step 3 runs again.

`restoring` brings back deleted schemas. `validation` checks the schema ids of produced records, and `searching` decodes
records for a search. `metadata` has the rules for a schema's metadata, and `counts` is for the metrics.
"""
