"""The producer and the consumer that a node runs on behalf of gRPC clients.

They send Kafka requests through the router, as any client would.
Start with `publish` and `consume/consumer`. `browse/reader` reads pages of a topic, and `admin` takes the snapshot for
a backup.
"""
