"""Implements the group coordinator as a pure state machine: consumer groups and their committed offsets. Start with
`shard`. The classic rebalance protocol is in `classic`.
"""
