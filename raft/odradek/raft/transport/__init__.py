"""Carries Raft's messages between nodes, over gRPC streams.

Start with `grpc_transport`; `handshake` decides who may connect.
"""
