"""Serves the public gRPC API, with one module `*_service` for each service in `proto/odradek/v1`.

A method turns its call into Kafka requests for the router. Start with `server`, then `admin/topic_service`.
"""
