"""Subscribe with credit, and settle: what runs on the node that a consumer is connected to.

There are two kinds of subscriber. Start with either:

* `subscription` serves all consumers of a queue at this node as one member, with `feed`, `dealer`, `consumer` and
  `pending_verdicts`. `subscriptions` finds it, and `single_message` takes a message without a consumer.
* `worker` serves one client in its own name, with `fetcher`, `acquisition`, `handout`, `outlet` and `trials`.

Both stand on the same parts:

* `leader` is the interface to a partition's leader. `leaders` picks `local_leader` or `remote_leader`, which share
  `share_requests` and `share_member`.
* `held` has the locked messages. `settler` settles and renews them, through `settlements` and `outbox`.
* `watches` lets a subscriber sleep until a leader has a message.
"""
