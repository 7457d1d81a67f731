"""One Kafka request of a workload to one node, and its answer.

Decides: whether a request certainly never left (NotSent), or nobody knows (NoAnswer).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.jepsen.logins import WORKLOAD
from odradek.jepsen.wire import M, Wire
from odradek.proto.kafka.schema import Message

_CONNECT_S: Final = 2.0


class Address(NamedTuple):
    """Of a node. `ca` is its certificate if it is secured."""

    host: str
    port: int
    ca: str = ""


class NotSent(Exception):
    """No connection could be made."""


class NoAnswer(Exception):
    """The connection broke, or was silent for too long, after a part of the request may have left."""


def ask(address: Address, request: Message, version: int, response: type[M], timeout_s: float) -> M:
    """On a connection of its own. NotSent, NoAnswer."""
    with Wire(timeout_s) as wire:
        try:
            wire.connect((address.host, address.port), address.ca, WORKLOAD, _CONNECT_S)
        except OSError as error:
            raise NotSent(f"{address}: {error}") from None
        try:
            return wire.ask(request, version, response)
        except OSError as error:
            raise NoAnswer(f"{address}: {error!r}") from None
