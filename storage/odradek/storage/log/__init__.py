"""The files of one log: its segments, leader epochs and producer snapshots, with their recovery and retention.

Start with `local_log`, then `recovery`.
"""
