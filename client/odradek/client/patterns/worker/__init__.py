"""The worker: `WorkQueue`, and the code that calls the handlers of all patterns.

* `work_queue` decides what follows from an attempt. Start there.
* A *lane* is a loop that receives messages: `queue_lane` from a queue, and `worker_lane` from a consumer group, with
  `in_flight` for its offsets.
* `handlers` calls a handler, on the event loop or in one of the `handler_threads`. `forked_children` covers its forks.
* `dead_letters` has the headers of a failed record, and `redriving` sends such records back.

Programs configure the loggers by name, so those are named `odradek.client.patterns.<module>`, without this folder.
"""
