"""Bounds the logins that are tried outside of a listener's limits and rates.

A broker can prove that it is one only after its login, so anybody can log in as it does, and guess a password.
"""

from __future__ import annotations

import asyncio
from typing import Final

LOGINS_MAX: Final = 16
COUNTED_S: Final = 60.0


class UnprovenLogins:
    """Lets each address have `LOGINS_MAX` such logins. One counts for `COUNTED_S`, also if its connection ends."""

    def __init__(self) -> None:
        self._by_host: dict[str, dict[object, asyncio.TimerHandle]] = {}

    def admit(self, host: str, connection: object) -> bool:
        """Count the login of a connection, once. False if its address has too many."""
        logins = self._by_host.setdefault(host, {})
        if connection not in logins and len(logins) < LOGINS_MAX:
            loop = asyncio.get_running_loop()
            logins[connection] = loop.call_later(COUNTED_S, self.discard, host, connection)
        return connection in logins

    def discard(self, host: str, connection: object) -> None:
        """Stop counting a login, because it was a broker's, or its connection has passed the limits after all."""
        logins = self._by_host.get(host, {})
        if connection in logins:
            logins.pop(connection).cancel()
            if not logins:
                del self._by_host[host]
