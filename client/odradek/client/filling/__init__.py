"""Fills hidden topics with the records of another cluster, and opens them. It is no public API of the client.

A restore, a migration and a standby all take these steps:

1. `topics` creates each topic with a `restore_id`, which hides it, and with the `settings` that it had at its source.
2. `batches` renumbers producers and spans gaps, and `partition` appends the result at the log's end.
3. `cluster` sends what belongs to no topic, such as ACLs and quotas, and `commits` the outcomes of transactions.
4. `opening` lets clients use all the topics at once, in leader `epochs` above the source's.

Every step may be repeated. `calls` reaches the nodes, and `node_settings` compares those of both clusters.

On the nodes, `dataplane/restore` appends the batches with their original offsets. `groups/restoring` and
`queues/state/restoring` restore the progress of groups and queues. `transactions/copied_commits` stores the commits
that the copy has whole, for producers that repeat them. `controller/topics/opening_epochs` raises the leader epochs.

A standby's topics stay hidden until its promotion, and a migration's until `odradek migrate finish` has compared the
two clusters.
"""
