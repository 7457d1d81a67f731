"""The log of one partition and the log directory that holds it: appending, reading, truncation and recovery.

Start with `partition_log`, then `local_log`.
"""
