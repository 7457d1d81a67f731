"""Keeps the logins of browsers, so that a page stores a random name instead of a password. Pure.

A session stands for the `Authorization` header that began it, which is checked again at every call. So it ends with
the password or the token, and stays ended if that password is set again. It is known only to this node, and only in
memory.

The session travels in a header, not a cookie. Browsers share cookies between the ports of a host, and send them with
requests that other sites cause.
"""

from __future__ import annotations

import hashlib
import secrets
from collections import Counter
from typing import Final, NamedTuple

from odradek.node.security.authentication.sasl import BoundedCache

SESSIONS_MAX: Final = 2048
LIFETIME_MS: Final = 12 * 3600 * 1000
_UNKNOWN: Final = "your login has expired, or the node has restarted"


class BrowserLogin(NamedTuple):
    """The header that a session stands for."""

    principal: str
    authorization: str
    ends_ms: int
    salts: frozenset[bytes]
    """Those of the user's SCRAM credentials at the login. Other kinds of login have none."""


class BrowserSessions:
    """The sessions of one node, oldest first. In a full table, the principal with the most loses its oldest."""

    def __init__(self) -> None:
        self._logins: dict[bytes, BrowserLogin] = {}
        self._causes: BoundedCache[bytes, str] = BoundedCache()
        """Why sessions have ended. A page makes several calls at once, and each should name the cause."""

    def begin(
        self, principal: str, authorization: str, now_ms: int, salts: frozenset[bytes] = frozenset()
    ) -> str:
        self._expire(now_ms)
        session = secrets.token_urlsafe(32)
        self._logins[_key(session)] = BrowserLogin(principal, authorization, now_ms + LIFETIME_MS, salts)
        if len(self._logins) > SESSIONS_MAX:
            ((most, _),) = Counter(one.principal for one in self._logins.values()).most_common(1)
            del self._logins[next(key for key, one in self._logins.items() if one.principal == most)]
        return session

    def find(self, session: str, now_ms: int) -> BrowserLogin | None:
        self._expire(now_ms)
        return self._logins.get(_key(session))

    def why_ended(self, session: str) -> str:
        return self._causes.get(_key(session), _UNKNOWN)

    def end(self, session: str, cause: str) -> None:
        if self._logins.pop(_key(session), None):
            self._causes.add(_key(session), cause)

    def end_all_of(self, principal: str, now_ms: int, cause: str) -> int:
        """End a principal's sessions, and return how many there were."""
        self._expire(now_ms)
        keys = [key for key, login in self._logins.items() if login.principal == principal]
        for key in keys:
            del self._logins[key]
            self._causes.add(key, cause)
        return len(keys)

    def _expire(self, now_ms: int) -> None:
        while self._logins and self._logins[oldest := next(iter(self._logins))].ends_ms <= now_ms:
            del self._logins[oldest]


def _key(session: str) -> bytes:
    """Hash a session, so that the time of a look-up says nothing about those in the table."""
    return hashlib.sha256(session.encode()).digest()
