"""Backups of a cluster, behind `odradek backup`. It is no public API of the client.

`create` copies a cluster into an `archive`, whose files are in a `store` and known to the `inventory`. The `service`
does so at each interval, with `packing` for its small chunks. `pruning` deletes old backups. `watch` notes in the
cluster how far backups, a standby and a copy are.

`plan` reads a backup and decides which
batches a restore writes, and `restore` sends them. `amqp` has its queues and exchanges, and `rules` finds what an
earlier release would ignore. A store is a folder or a `bucket`. Commands that change it hold its `lock`.
After a standby was `promoted`, its source's backups fail. `client/filling` has the steps that a restore shares with
a migration and a standby.
"""
