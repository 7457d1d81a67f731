"""Implements what consumer groups and streams groups share, in which the coordinator assigns and each member moves to
its target by its own heartbeats (KIP-848). Start with `group`, then `protocol`.
"""
