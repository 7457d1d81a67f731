"""One run of the log cleaner over one log. Start with `compaction`, which rewrites the segments that `plan` chose."""
