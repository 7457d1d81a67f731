"""Serves `__consumer_offsets` as a read-only view of the group shards, for monitors that read this topic.

Start with `shard_view`, which says how a partition comes about. `log` has its offsets, and `changes` its records.
"""
