"""Produce and Fetch on the leader: appending, waiting for acknowledgements or new records, and fetch sessions.

Start with `produce` and `fetch`.
"""
