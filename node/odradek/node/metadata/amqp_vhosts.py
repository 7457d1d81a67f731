"""Defines the metadata record of AMQP's virtual hosts (`amqp/vhosts`). It needs level 19 of `odradek.data.version`."""

from __future__ import annotations

from typing import Final

from odradek.proto.kafka.schema import Message, array, boolean, string

VHOSTS_MAX: Final = 5000
"""The number of rows in a cluster."""


class AmqpVhostRecord(Message, versions="0", flexible="0+"):
    """The metadata of a virtual host. It is a row like those of `tables`. A virtual host exists without one too."""

    name: str = string("0+")
    description: str = string("0+")
    tags: list[str] = array(string, "0+")
    default_queue_type: str = string("0+")
    """`classic`, `quorum`, or empty for that of the cluster."""
    is_removed: bool = boolean("0+")

    @property
    def key(self) -> str:
        return self.name

    @property
    def is_blank(self) -> bool:
        return not (self.description or self.tags or self.default_queue_type)
