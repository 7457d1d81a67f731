"""A broker's log directories as the cluster sees them: their ids, lost logs, moves between directories, and the timers
of retention and compaction.

Start with `identity` and `directories`.
"""
