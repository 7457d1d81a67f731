"""The producer, the consumer and the share consumer that a node runs on behalf of gRPC clients.

They send Kafka requests through the router, as any client would.
Start with `publish`, `consume/consumer` and `queue/worker`. `browse/reader` reads pages of a topic.
`admin` creates and deletes queues, and takes the snapshot for a backup.
"""
