"""Backups of a cluster, behind `odradek backup`. It is no public API of the client.

* `location` has the files of backups, and decides which of them may be deleted. Begin there.
* `saving` copies a cluster into a location, once or as a service.
* `restoring` brings a backup back into a cluster.

`snapshots` reads what a snapshot says about topics and queues. `watch` notes in the cluster how far backups, a standby
and a copy are. `common/object_store` has one interface for the folder or bucket that holds the files.

The command does this work, so a node needs no credentials for a bucket. The path of a backup and its restore:

1. The node's `gateway/admin/backup_snapshot` returns a consistent view of the metadata, the groups and the end offsets.
2. `client/backup/saving/create` fetches the records up to those offsets, and `client/backup/location/archive` stores
   them. `client/backup/saving/service` repeats that, and `client/backup/location/pruning` deletes old backups.
3. For a restore, `client/backup/restoring/plan` verifies the files and aborts incomplete transactions.
   `client/backup/restoring/damage` finds what is intact of a damaged file.
4. `client/filling` creates hidden topics, appends the batches, and opens all topics in one change. A standby
   (`client/standby`) and `odradek migrate` use it too.
"""
