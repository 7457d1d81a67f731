"""The types that all SASL mechanisms share, and the mechanism PLAIN (RFC 4616). It does no I/O."""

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
    """The result of a successful authentication: the principal, whether by a delegation token, and when it expires."""

    principal: str
    is_token: bool = False
    expires_ms: int | None = None
    provisional: Any = None
    """The credential used, if the login came before the node had the cluster's SCRAM users. It is rechecked later."""


class LoginError(Exception):
    """Authentication has failed. The client may see the text; `detail` goes to the log, `user` to the audit log."""

    def __init__(self, text: str, detail: str = "", user: str = "") -> None:
        super().__init__(text)
        self.detail = detail
        self.user = user


class TryLaterError(LoginError):
    """The node cannot tell yet whether the credentials are right, so the client gets an error that it retries."""


class SaslStep(NamedTuple):
    """The server's reply to one SASL message, and how the exchange goes on."""

    reply: bytes
    then: Login | LoginError | Callable[[bytes], Awaitable[SaslStep]]
    """The login, the handler of the client's next message, or an error to raise once the client acks `reply`."""


class BoundedCache(dict[K, V]):
    """A cache for the results of costly credential checks, which evicts its oldest entry when it is full."""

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
    """Whether a password is right. It compares digests, so timing reveals neither the length nor whether one is set."""
    digests = (hashlib.sha256(text.encode()).digest() for text in (given, expected or ""))
    return hmac.compare_digest(*digests) and bool(expected)
