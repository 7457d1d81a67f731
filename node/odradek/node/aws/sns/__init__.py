"""SNS: topics that copy each message to the SQS queues which subscribe to them.

A topic has no log. It and its subscriptions are rows of the metadata (`metadata/sns_tables`), and the node that gets a
message stores the copies before it answers. `actions` lists what is served.

* `topics` and `subscriptions` have the actions on those. `topic_attributes` and `subscription_attributes` check their
  attributes, and `rows` finds, lists and changes the rows. `approval` lets subscriptions outlive users.
* `publishing` has Publish and its batch. `notifications` checks a message, `routes` has a topic's compiled
  subscriptions with their `filters`, `copies` makes each one's message, with its `envelope`, and `fanout` stores them.
* `service` is what a node keeps between requests. `message_ids` makes ids and sequence numbers.

Differences from AWS:

* Only queues can subscribe, so a node never calls an address that a client gave it. Archives, replays and data
  protection are refused. `Policy`, `KmsMasterKeyId`, `DeliveryPolicy`, `TracingConfig` and the attributes for feedback
  are stored without effect, but see `aws/policies`. Subscriptions end with their topic at once.
* A Publish that fails, or whose node stops, may have reached some queues. Repeating it completes the rest. On a
  standard topic the first queues then have the message twice. A node finishes the Publishes of clients that have
  disconnected, up to 32 at a time.
* A FIFO topic keeps no ids of its own, as each queue deduplicates. So a repeated message reaches a queue that the first
  did not reach, with a new MessageId, and a FIFO queue's `DeduplicationScope` counts in place of the topic's scope.
  Concurrent publishers of one group may be ordered differently in two queues. Sequence numbers follow the clock.
* The envelope is not signed, and its URLs lead nowhere.
* A dead-letter queue gets the envelope of a message that no queue could take raw.

Limits beyond AWS's: 10,000 topics and 50,000 subscriptions in a cluster, 1,000 attributes in a message, and 1,024
characters in a key of a filter policy. AWS's adjustable quotas do not apply, nor does its limit of 100 subscriptions
for a topic with large messages.
"""
