"""The rules of a queue in one partition: which record a member gets next, its lock, and what becomes of it. Pure.

Start at `queue`.
"""
