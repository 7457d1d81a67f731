"""Defines the base of the exceptions that end in an error code of a response."""

from odradek.proto.kafka.errors import ErrorCode


class RequestError(Exception):
    """Fails a request, or one item of it, with a Kafka error code and an optional message for the client."""

    def __init__(self, error: ErrorCode, message: str | None = None) -> None:
        super().__init__(message or error.name)
        self.error = error
        self.message = message
