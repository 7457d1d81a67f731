"""Carries out an operator's requests on a queue's leader.

Start at `actions`, which hands each request to `counting`, `peeking`, `purging`, `redrive`, `cancelling` or
`unbinding`. `looking` has the reads that these share, and `counted_fetch` joins a fetch and a count.

Two modules run at the coordinator: `restoring` fits the state from a backup to its logs, and `resets` tells the
leaders of a changed state.
"""
