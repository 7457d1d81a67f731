"""The log of one partition as a replica uses it: appends, reads, truncation, searches by time, and periodic work.

It joins the segment files (`log`), the producer state and a queue's index. Start with `partition_log`.
"""
