"""The log of one partition and its directory: appending, reading, truncating and recovery.

Start with `partition_log`, then `local_log`.
"""
