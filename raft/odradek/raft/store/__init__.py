"""What Raft keeps on disk: one write-ahead log for all groups of a node, and snapshots. Start with `wal`."""
