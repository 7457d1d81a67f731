"""One log segment with its offset and time indexes, and the list of a log's segments. Start with `segment`."""
