"""Declares, finds, counts and deletes queues.

Start at `catalog`.
"""
