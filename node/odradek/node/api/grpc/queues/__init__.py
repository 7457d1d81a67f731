"""Implements gRPC's QueueService. Start with `queue_service`."""
