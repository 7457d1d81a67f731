"""One log directory, and what its logs share: the lock, the checkpoint files, the journal and the caches.

Start with `log_dir`, then `journal`.
"""
