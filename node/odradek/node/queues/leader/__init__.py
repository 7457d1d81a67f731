"""Runs the queues of the partitions that this node leads, and has their changes stored.

Start at `partition`.
"""
