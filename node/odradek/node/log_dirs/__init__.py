"""Manages a broker's log directories: their ids, lost logs, moves, and the timers of retention and compaction.

Start with `identity` and `directories`. The files of the logs belong to `storage`.
"""
