"""What the SASL mechanisms have in common, and PLAIN (RFC 4616). Pure."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple, TypeVar

PLAIN: Final = "PLAIN"
OAUTHBEARER: Final = "OAUTHBEARER"
SERVED: Final = (PLAIN, "SCRAM-SHA-256", "SCRAM-SHA-512", OAUTHBEARER)
WRONG_PASSWORD: Final = "Authentication failed: Invalid username or password"
_RECENT_MAX: Final = 4096

K = TypeVar("K")
V = TypeVar("V")


class Login(NamedTuple):
    principal: str
    is_token: bool = False
    expires_ms: int | None = None
    provisional: Any = None
    """For `ScramUsers.watch`, if the node did not know its users yet."""


class LoginError(Exception):
    """Its text may be sent to the client. `detail` is for the logs of the node, `user` for the audit log."""

    def __init__(self, text: str, detail: str = "", user: str = "") -> None:
        super().__init__(text)
        self.detail = detail
        self.user = user


class TryLaterError(LoginError):
    """The node cannot tell now whether the login is right. Clients get an error that they retry."""


class SaslStep(NamedTuple):
    """What a server makes of one message of the client."""

    reply: bytes
    then: Login | LoginError | Callable[[bytes], Awaitable[SaslStep]]
    """The result, or what takes the next message. A failure ends the login when the client has acknowledged it."""


class BoundedCache(dict[K, V]):
    """Results of costly checks. A new one displaces the oldest."""

    def add(self, key: K, value: V) -> None:
        if len(self) >= _RECENT_MAX:
            del self[next(iter(self))]
        self[key] = value


def text_of(message: bytes) -> str:
    try:
        return message.decode()
    except UnicodeDecodeError:
        raise LoginError("Authentication failed: the message is not UTF-8") from None


def check_identity(authorization_id: str, user: str) -> None:
    if authorization_id not in ("", user):
        raise LoginError("Authentication failed: the authorization id differs from the user name")


def plain(message: bytes, passwords: Mapping[str, str]) -> SaslStep:
    parts = text_of(message).split("\0")
    if len(parts) != 3:
        raise LoginError(f"Authentication failed: a PLAIN message has 3 parts, not {len(parts)}")
    authorization_id, user, password = parts
    if not is_password(password, passwords.get(user)):
        raise LoginError(WRONG_PASSWORD, user=user)
    check_identity(authorization_id, user)
    return SaslStep(b"", Login(f"User:{user}"))


def is_password(given: str, expected: str | None) -> bool:
    """Compares digests, so that the time tells neither the length of the password nor whether there is one."""
    digests = (hashlib.sha256(text.encode()).digest() for text in (given, expected or ""))
    return hmac.compare_digest(*digests) and bool(expected)
