"""The Kafka APIs that a node serves, and requests of them with one element in every array."""

from odradek.node.api.kafka.table import TABLE
from odradek.proto.kafka.api import APIS

KEYS = {APIS[api.key].name: api.key for api in TABLE}


def filled(cls, message):
    """An instance with one element in every array."""
    values = {}
    for field in cls.FIELDS:
        element = getattr(message, str(field.element), None)
        if field.kind == "array":
            values[field.name] = [filled(element, message) if element is not None else scalar(field.element)]
        elif field.kind == "string":
            values[field.name] = "name"
    return cls(**values)


def scalar(kind):
    return "name" if kind == "string" else bytes(16) if kind == "uuid" else 1
