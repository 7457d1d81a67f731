"""The interface to the file system, its real and simulated implementations, and group commit.

Start with `port`, then `flusher`.
"""
