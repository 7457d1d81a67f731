"""All log directories of a node: opening, deleting and moving logs, scheduling their maintenance, and the clean stop.

Start with `log_dirs`.
"""
