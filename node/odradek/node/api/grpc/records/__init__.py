"""Implements the gRPC services that write and read records. Start with `record_service`."""
