"""Does what queues need while no client asks: expiry, the deletion of finished messages, and of unused queues.

Start at `service`. `finished` has the one rule for deleting messages, and two schedules apply it:

* A declared queue, of AMQP or SQS, has its log to itself. `declared` visits it after a change, when `visits` says so. A
  visit has `declared_log` expire messages (`expiry`, `leader/aging`) and delete finished ones (`trimming`), and may
  delete the queue (`unused`).
* A queue topic may have many queues. `retention` visits its partitions when they have segments past their retention,
  unless nothing has changed since the last visit (`idle_partitions`).

Both leave the finished messages behind an unfinished one to `compaction`, which lists what must stay (`unfinished`) and
has each replica remove the rest (`replica_compaction`).

Dead letters stay until they are redriven or dropped, and `dead_letter_topics` deletes them after that.

On the coordinators, `orphans` deletes the groups of deleted queues. On the controller, `returning_topics` gives a queue
its topic back when that is created again.
"""
