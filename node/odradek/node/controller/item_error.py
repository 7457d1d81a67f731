"""Defines the exception with which the controller's rules reject one item of a request."""

from odradek.proto.kafka.request_error import RequestError


class ItemError(RequestError):
    """Rejects one topic, partition or config resource. The rule catches it and goes on with the next item."""

    message: str
