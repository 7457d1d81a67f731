"""The worker: `WorkQueue`, and the code that calls the handlers of all patterns.

* `work_queue` checks the arguments, and puts the parts together. Start there.
* A *lane* is a loop that receives messages. `queue_lane` reads a queue, which may begin with a `takeover`.
  `worker_lane` reads as a consumer group, with `in_flight` for its offsets, and `retry_lane` has that group's failures.
* `refusal` has the error for a queue that does not fit the worker.
* `attempts` makes one attempt at a message for any lane, here or through a child process. It opens the message's
  span, decodes the message, and judges the outcome.
* `handlers` calls a handler inside its `middleware`, on the event loop or in one of the `handler_threads`.
  `forked_children` covers its forks, and `django_connections` is a built-in middleware.
* `dead_letters` has the headers of a failed record, and `redriving` sends such records back.
"""
