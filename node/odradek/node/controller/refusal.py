"""Defines the exception with which the controller's rules reject one item of a request."""

from odradek.proto.kafka.errors import ErrorCode


class RefusedError(Exception):
    """Rejects one topic, partition or config resource. The rule catches it and goes on with the next item."""

    def __init__(self, error: ErrorCode, message: str) -> None:
        self.error = error
        self.message = message
        super().__init__(message)
