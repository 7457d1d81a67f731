"""Carries out the calls of gRPC clients that span several Raft logs or leaders, where the order of the steps matters.

Start with `queue_deletion`, then `queue_creation` and `backup_snapshot`.
"""
