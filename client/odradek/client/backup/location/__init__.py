"""The files of all backups in one folder or bucket.

Begin with `archive`, which has the files' format. The `catalog` names the backups, in case a listing lacks one.

A command that makes or deletes backups has the `lock`, and knows the files from its `inventory`. Only the location's
`owner` may make backups, which its `identity` tells from other clusters. After a standby was `promoted`, its source's
backups fail. `pruning` deletes the backups that no rule of `keeping` wants, unless a restore `holds` them. The
service handles the `settled` history of a partition as one entry.
"""
