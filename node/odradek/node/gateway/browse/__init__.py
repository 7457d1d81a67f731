"""Reads a topic page by page, in either direction and with a filter, without a group or any state on a node.

Start with `reader`, which merges the partitions. `scan` finds the records in fetched batches, and `bookmark` is what a
client carries from one page to the next. `decoding` lets a search see records that have a schema as JSON.
"""
