"""Runs state machines, such as those of groups and transactions, on the Raft groups that are coordinator shards.

It imports none of them. Start with `machine`, then `runtime`.
"""
