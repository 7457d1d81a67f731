"""The public gRPC API, with one module for each service of `odradek.v1`.

A method turns its call into Kafka requests for the router. Start with `server`, then `topic_service`.
"""
