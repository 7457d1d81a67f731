"""Reads from the encoded arguments of an AMQP exchange how it routes."""

from __future__ import annotations

from odradek.proto.amqp.names import CONSISTENT_HASH_TYPE, DELAYED_TYPE
from odradek.proto.amqp.tables import read_table, value_of


def is_consistent_hash(kind: str, arguments: bytes) -> bool:
    """Whether an exchange of this type routes by a hash."""
    routing_type = value_of(read_table(arguments).get("x-delayed-type")) if kind == DELAYED_TYPE else kind
    return routing_type == CONSISTENT_HASH_TYPE
