"""Finds the controllers that most brokers cannot reach, so that they lead no coordinator shards.

A node that is only a controller has no registration that could be fenced. But each node that is only a broker polls
every controller. So a controller knows which brokers it misses itself, and their polls name the others that they miss.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

MISSED_CHECKS_MIN: Final = 3
"""A broker polls each second, and the checks are a second apart. Counting them leaves out this node's own pauses."""
REPEAT_CHECKS: Final = 10
"""A controller that misses the brokers acts on that once in so many checks. If the brokers are only paused, all
controllers miss them, and would otherwise pass the shards round each second."""


@dataclass(slots=True)
class _Poller:
    """How many checks have passed since a broker's last poll, and the controllers that it could not reach then."""

    missed_checks: int = 0
    unreachable: frozenset[int] = frozenset()


class BrokerContact:
    """Follows the polls of the brokers on the controller `node_id`."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._pollers: dict[int, _Poller] = {}
        self._lonely_checks = 0
        """The checks in a row at which this controller has missed most brokers."""

    def on_poll(self, broker_id: int, unreachable: Iterable[int]) -> None:
        if broker_id in self._pollers:
            self._pollers[broker_id] = _Poller(0, frozenset(unreachable))

    def check(self, broker_ids: Iterable[int]) -> None:
        """Count a check against the unfenced brokers that should poll, and forget the others."""
        self._pollers = {one: self._pollers.get(one, _Poller()) for one in broker_ids}
        for poller in self._pollers.values():
            poller.missed_checks += 1
        missing = sum(one.missed_checks >= MISSED_CHECKS_MIN for one in self._pollers.values())
        self._lonely_checks = self._lonely_checks + 1 if self._are_most(missing) else 0

    def is_cut_off(self, controller_id: int) -> bool:
        """Whether a controller should give up its shards now, or get none, because most brokers cannot reach it."""
        if controller_id == self._node_id:
            return self._lonely_checks % REPEAT_CHECKS == 1
        return self._are_most(sum(controller_id in one.unreachable for one in self._pollers.values()))

    def _are_most(self, count: int) -> bool:
        """Whether so many brokers are more than half, and at least two."""
        return count > 1 and 2 * count > len(self._pollers)
