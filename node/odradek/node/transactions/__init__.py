"""The transaction coordinator, transaction markers, the verification of transactional writes, and producer ids.

Start with the state table in `states`, then `shard`.
"""
