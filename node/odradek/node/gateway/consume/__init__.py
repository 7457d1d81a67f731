"""The consumer behind one Consume stream: group membership, positions, fetching, delivery and commits.

Start with `consumer`.
"""
