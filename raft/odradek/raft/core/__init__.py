"""The Raft algorithm as plain classes, without a clock, a disk, a socket or randomness of their own.

Start with `types` and `messages`; `raft` joins the parts, and `ready` is its output.
"""
