"""Sends a workload's raw Kafka requests, and tells one that never left from one whose outcome is unknown."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Final, NamedTuple

from odradek.jepsen.logins import WORKLOAD
from odradek.jepsen.wire import M, Wire
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.proto.kafka.schema import Message

_CONNECT_S: Final = 2.0
_COORDINATOR_ANSWER_S: Final = 3.0


class Address(NamedTuple):
    """A node's address. `ca` is its certificate if it is secured."""

    host: str
    port: int
    ca: str = ""


class NotSent(Exception):
    """The request was certainly not sent, because no connection could be made."""


class NoAnswer(Exception):
    """The connection broke, or was silent for too long, after a part of the request may have left."""


def ask(address: Address, request: Message, version: int, response: type[M], timeout_s: float) -> M:
    """Send one request on a new connection, and return the response. Raises NotSent and NoAnswer."""
    with Wire(timeout_s) as wire:
        try:
            wire.connect((address.host, address.port), address.ca, WORKLOAD, _CONNECT_S)
        except OSError as error:
            raise NotSent(f"{address}: {error}") from None
        try:
            return wire.ask(request, version, response)
        except OSError as error:
            raise NoAnswer(f"{address}: {error!r}") from None


class GroupCoordinator:
    """A connection to the coordinator of a group. It is kept until a request fails, because logins are costly."""

    def __init__(self, group: str, bootstrap: Sequence[Address], random: Random) -> None:
        self.group = group
        self._bootstrap = bootstrap
        self._random = random
        self._wire: Wire | None = None

    def ask(self, request: Message, version: int, response: type[M]) -> M:
        """Send a request to the coordinator, connecting first if needed. Raises NotSent and NoAnswer."""
        try:
            wire = self._wire or self._connect()
            wire.renew(_COORDINATOR_ANSWER_S)
            return wire.ask(request, version, response)
        except OSError as error:
            self.forget()
            raise NoAnswer(f"the coordinator of {self.group}: {error!r}") from None

    def forget(self) -> None:
        """Close the connection, so that the next request looks for the coordinator again."""
        if self._wire is not None:
            self._wire.close()
            self._wire = None

    def _connect(self) -> Wire:
        address = self._random.choice(self._bootstrap)
        request = FindCoordinatorRequest(key=self.group)
        found = ask(address, request, 3, FindCoordinatorResponse, _COORDINATOR_ANSWER_S)
        if found.error_code:
            raise NotSent(f"{address} knows no coordinator of {self.group}: error {found.error_code}")
        self._wire = Wire(_COORDINATOR_ANSWER_S)
        self._wire.connect((found.host, found.port), address.ca, WORKLOAD, _CONNECT_S)
        return self._wire
