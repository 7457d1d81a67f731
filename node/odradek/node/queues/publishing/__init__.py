"""Stores published messages in their queues.

Start at `writer`.
"""
