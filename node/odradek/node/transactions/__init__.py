"""The transaction coordinator, the sending of markers, the verification of transactional writes, and producer ids.

Start with `states`, then `shard`. `copied_commits` answers producers that come from another cluster.

The path of a transaction:

1. The producer registers with its coordinator. A table in `transactions/states` says what each request does in each
   state, and `transactions/shard` writes the new state to Raft.
2. Before a leader appends a transaction's first batch, `transactions/verification` asks the coordinator whether the
   transaction is open. Consumers of committed records cannot read past this batch yet.
3. `groups/pending` hides the transaction's offset commits until the transaction ends.
4. The coordinator responds to the commit once Raft has stored the outcome. `transactions/markers` then writes a commit
   or abort marker to every partition and group involved.
5. Consumers can now read past the transaction. After an abort, `storage/producers/txn_index` lists the records that
   they must skip.
"""
