"""Carries Raft's messages between nodes, as frames on TCP connections.

Start with `tcp_transport`; `handshake` decides who may connect, and `connection` has the format of the frames.
"""
