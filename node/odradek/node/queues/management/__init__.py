"""Carries out an operator's requests on a queue's leader: describe, purge, redrive, cancel and restore.

Start at `actions`.
"""
