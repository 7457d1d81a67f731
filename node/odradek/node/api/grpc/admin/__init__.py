"""Implements the gRPC services that administer a cluster. Start with `topic_service`."""
