"""Implements the group coordinator as a pure state machine: groups of all types, and their committed offsets.

Start with `shard`. The rebalance protocols are in `classic`, and in `modern` with `consumer` and `streams`.
"""
