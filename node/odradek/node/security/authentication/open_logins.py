"""Ends everything on this node that a principal's login keeps open: connections, gRPC streams and console sessions.

A login is checked when it begins, so what it has opened outlives a change of the password. Each part of the node that
keeps logins adds a function here that closes those of one principal.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from typing import Final

from odradek.node.security.authentication.sasl import BoundedCache

CLOSED_BY_OPERATOR: Final = "an administrator has closed the connections of this user"

CloseLogins = Callable[[str], int]
"""Closes what a principal, such as User:alice, has open, and returns the number. Nothing more is served on those."""

log = logging.getLogger(__name__)


class OpenLogins:
    """Closes a principal's logins in all protocols. It does not keep the principal from logging in again."""

    def __init__(self) -> None:
        self._closers: list[CloseLogins] = []
        self._counts: BoundedCache[Hashable, int] = BoundedCache()

    def add(self, closer: CloseLogins) -> None:
        self._closers.append(closer)

    def stop(self) -> None:
        self._closers.clear()  # they refer to the node

    def close(self, principal: str) -> int:
        """Close the principal's logins, and return how many there were."""
        count = sum(closer(principal) for closer in self._closers)
        log.info("closed %d connections of %r", count, principal)
        return count

    def close_once(self, order: Hashable, principal: str) -> int:
        """Like `close`, but a repeated `order` closes nothing and gets the first count.

        If the nodes log in as this principal, an order closes the connection that it came on, and must be repeated to
        get an answer."""
        if order not in self._counts:
            self._counts.add(order, self.close(principal))
        return self._counts[order]
