"""Carries out an operator's requests on a queue's leader.

Start at `actions`, which hands each request to one of these:

* `counting` counts the messages by state, and `peeking` shows the first ones.
* `purging` finishes all messages of some states, and `cancelling` one that waits.
* `redrive` makes dead messages ready again.

`read_only_counting` counts many queues for a listing, without loading them. `plain_count` has the shortcuts for
logs of plain records. With `count_cache`, an idle queue is counted only once.

`reading` has the reads that they share. `counted_fetch` joins a fetch and a count, for AMQP's `basic.get`.

`resets` runs on the coordinator's node, and tells the leaders that their state was changed.
"""
