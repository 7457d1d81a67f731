"""Copies a queue's dead messages to its dead-letter topic, exchange or queue.

A message is dead when it is rejected, has expired or has used up its deliveries, for example. Its dead letter is the
copy for the destination, and is stuck while it cannot be written.

Start at `dead_letters`, which runs and retries the writer for the queue's destination: `to_topic`, `to_exchange` or
`to_queue`.

* `dead_reading` reads a dead record for all three.
* `sending` runs the write of one batch, so that a handover can wait for it.
* `dead_messages` has what `to_exchange` passes to the exchange.
* `stuck` serves an operator's requests for the messages whose dead letters are stuck.
* `conversion` defines how a protocol converts a message for another queue, and `forwarding` writes the result.
  `to_queue` and `queues/moves` use both.
* `topic_names` has the rule for the names of dead-letter topics.
"""
