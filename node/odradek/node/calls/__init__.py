"""Sends Kafka requests on behalf of a client of another protocol. `gateway` and `queues` both build on it.

Start with `call`, which has the client's identity and deadline. `partition_requests` and `leader_offsets` ask the
leaders of partitions, `topic_creation` asks the controller, and `named_producers` makes a Produce safe to retry.
`consuming` has the limits that all consumers share. `log_starts` asks the leaders on behalf of the group coordinator.
"""
