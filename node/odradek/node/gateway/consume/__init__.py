"""The consumer behind one Consume stream: group membership, positions, fetching, delivery and commits.

The node joins an ordinary Kafka group on behalf of the stream, so that gRPC and Kafka consumers can share a group. It
cannot see which records its client is still processing, so a rebalance waits until the client releases its partitions.
A stuck client can therefore hold up its group for `rebalance_timeout_ms`.

Start with `consumer`.
"""
