"""The group coordinator as a pure state machine: groups and their committed offsets.

Start with `shard`; the classic rebalance protocol is in `classic`.
"""
