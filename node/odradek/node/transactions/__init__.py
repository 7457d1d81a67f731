"""Holds the transaction coordinator, the sending of markers, the verification of transactional writes, and the supply
of producer ids. Start with the state table in `states`, then `shard`. `copied_commits` answers producers that
come from another cluster.
"""
