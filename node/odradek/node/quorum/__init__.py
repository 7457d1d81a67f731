"""The Raft groups of a controller, changes of the voters, and the metadata feed for nodes that are only brokers.

Start with `quorum`; `feed` and `remote_quorum` are the two ends of the feed.
"""
