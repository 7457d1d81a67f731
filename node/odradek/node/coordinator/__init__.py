"""Runs state machines, such as those of groups and transactions, on the Raft groups that are coordinator shards.

It does not import the state machines. Start with `machine`, then `runtime`.
"""
