"""The log cleaner. Start with `compaction`, which rewrites the segments that the module `plan` has selected."""
