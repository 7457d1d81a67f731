"""Restores a backup. `client/filling` has the steps that a restore shares with a migration and a standby.

Begin with `restore`, which sends the batches that its `plan` has chosen from the backup of the user's `choice`.
`selection` narrows a backup to some topics, and `contents` finds which of its records the cluster still has. `history`
compares two backups for `--until`, and `expiry` finds the records that would expire at once. If those are kept,
`lifted_limits` says how to undo that. `groups`, `amqp`, `aws`, `schemas` and `commits` each restore their part.

`damage` finds the `losses` of a damaged backup. Its `chunk_reader` gets what is left of a chunk from `chunk_files`,
`salvage` and other backups, and `schema_changes` keeps the registry's topic readable.
"""
