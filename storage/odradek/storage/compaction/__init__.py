"""One run of the log cleaner over one log. `plan` chooses the segments, and `compaction` rewrites them; start there."""
