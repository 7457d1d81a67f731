"""Carries out the calls of gRPC clients that span several Raft logs or leaders, where the order of the steps matters.

Start with `backup_snapshot`.
"""
