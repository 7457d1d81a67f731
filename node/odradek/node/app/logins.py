"""Who a client is: the SASL exchanges of Kafka connections, and the `Authorization` header of gRPC and HTTP."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import secrets
from base64 import b64decode
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NoReturn, TypeVar

from odradek.node.app.audit import Audit
from odradek.node.app.data_format import DataFormat
from odradek.node.app.scram_users import ScramUsers
from odradek.node.app.tokens import Tokens
from odradek.node.config import NodeConfig
from odradek.node.controller.controller import Controller
from odradek.node.security import oauth, sasl, scram
from odradek.node.security.mechanisms import Mechanisms
from odradek.node.security.sasl import OAUTHBEARER, PLAIN, Login, LoginError, Recent, Step
from odradek.proto.kafka.config_types import trim
from odradek.storage.repeats import Repeats

__all__ = ["Login", "LoginError", "Logins"]

_STRETCHING_THREADS: Final = 2
_STRETCHINGS_MAX: Final = 256

T = TypeVar("T")

log = logging.getLogger(__name__)


class Logins:
    def __init__(
        self,
        config: Callable[[], NodeConfig],
        controller: Controller,
        data_format: DataFormat,
        wall_ms: Callable[[], int],
        audit: Audit,
    ) -> None:
        """Raises ConfigError."""
        self._config = config()
        self._wall_ms = wall_ms
        self._audit = audit
        self.users = ScramUsers(self._config, controller, data_format)
        self.tokens = Tokens(self._config, controller, wall_ms)
        self.listeners: dict[str, Mechanisms] = {}
        self.successes: Counter[tuple[str, str]] = Counter()
        self.failures: Counter[tuple[str, str]] = Counter()
        """By listener and mechanism, which is empty if the client has named none that the listener offers."""
        self._refusals = Repeats(log)
        self._threads = ThreadPoolExecutor(_STRETCHING_THREADS, "stretch")
        self._stretching: dict[object, asyncio.Future[Any]] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._token_credentials: Recent[tuple[str, str], scram.Credential] = Recent()
        self._right_passwords: Recent[bytes, str] = Recent()
        """The mechanism, by a keyed digest of a password and the credentials that it was checked against."""
        self._callers: Recent[tuple[str, str, Login], bool] = Recent()
        """The audit log has the first call of each, because every call has the header."""
        self._digest_key = secrets.token_bytes(32)

    def prepare(self, listener: str) -> None:
        """Reads the settings of a SASL listener before it is bound. Raises ConfigError."""
        if listener not in self.listeners:
            bearer = self.listeners.setdefault(listener, Mechanisms(self._config, listener)).bearer
            self.users.prepare(listener)
            if bearer is not None and not isinstance(bearer, oauth.UnsecuredTokens):
                self._tasks.append(asyncio.create_task(bearer.refresh()))

    def start(self) -> None:
        """The node has joined its cluster."""
        self.users.on_current()
        if self.tokens.are_enabled:
            self._tasks.append(asyncio.create_task(self.tokens.remove_expired()))

    def stop(self) -> None:
        self.users.stop()
        for task in self._tasks:
            task.cancel()

    async def begin(self, listener: str, mechanism: str, message: bytes) -> Step:
        """Takes the first message of a mechanism that the listener offers. Raises LoginError."""
        if mechanism == PLAIN:
            return sasl.plain(message, self.listeners[listener].passwords)
        if mechanism != OAUTHBEARER:
            return await self._begin_scram(listener, scram.MECHANISMS[mechanism], message)
        authorization_id, token = oauth.parse_first(message)
        try:
            login = await self._by_bearer(listener, token)
        except LoginError as error:
            return Step(str(error).encode(), error)
        sasl.check_identity(authorization_id, login.principal.removeprefix("User:"))
        return Step(b"", login)

    async def by_header(self, listener: str, authorization: str | None, client_host: str) -> Login:
        """For gRPC and HTTP: `Basic ...` or `Bearer ...`. Raises LoginError after the delay of a failed login."""
        mechanism, value = self._scheme_of(listener, authorization)
        try:
            mechanism, login = await self._by_scheme(listener, mechanism, value)
        except LoginError as error:
            await self.fail(listener, mechanism, client_host, error)
            raise
        if (listener, client_host, login) in self._callers:
            self.successes[listener, mechanism] += 1
        else:
            self._callers.add((listener, client_host, login), True)
            self.succeed(listener, mechanism, client_host, login)
        return login

    async def watch_header(self, listener: str, authorization: str | None) -> NoReturn:
        """Raises LoginError when a header that `by_header` has accepted holds no longer.

        A stream cannot log in again. So the node checks its header again whenever a Kafka client would have to, and
        when its delegation token changes."""
        scheme, value = self._scheme_of(listener, authorization)
        while True:
            mechanism, login = await self._by_scheme(listener, scheme, value)
            limits_ms = [self.listeners[listener].session_ms_max[mechanism]]
            if login.expires_ms is not None:
                limits_ms.append(login.expires_ms - self._wall_ms())
                if limits_ms[-1] <= 0:  # as in Kafka, the allowed clock skew does not prolong a session
                    raise LoginError("the token has expired")
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min((ms / 1000 for ms in limits_ms if ms > 0), default=None)):
                    await (
                        self.tokens.until_changed(_basic(value)[0]) if login.is_token else asyncio.Future()
                    )

    def _scheme_of(self, listener: str, authorization: str | None) -> tuple[str, str]:
        """The first mechanism of the listener for the scheme of a header, or nothing, and the rest of the header."""
        scheme, _, value = trim(authorization or "").partition(" ")
        return self._schemes(listener).get(scheme.capitalize(), ""), trim(value)

    def _schemes(self, listener: str) -> dict[str, str]:
        names = reversed(self.listeners[listener].names)
        return {"Bearer" if name == OAUTHBEARER else "Basic": name for name in names}

    async def _by_scheme(self, listener: str, mechanism: str, value: str) -> tuple[str, Login]:
        """And the mechanism that has the user."""
        if mechanism == OAUTHBEARER:
            return mechanism, await self._by_bearer(listener, value)
        if mechanism:
            return await self._by_password(listener, *_basic(value))
        expected = " or ".join(self._schemes(listener))
        raise LoginError(f"Authentication failed: expected the header authorization: {expected}")

    def succeed(self, listener: str, mechanism: str, client_host: str, login: Login) -> None:
        self.successes[listener, mechanism] += 1
        self._audit.login(login.principal, client_host, listener, mechanism, None)

    async def fail(self, listener: str, mechanism: str, client_host: str, error: LoginError) -> None:
        """Counts and logs a failed login. Returns when the client may learn of it."""
        self.failures[listener, mechanism] += 1
        text = "login from %s on the listener %s failed (%s): %s"
        reason = error.detail or str(error).removeprefix("Authentication failed: ")
        self._refusals.warn(
            f"{listener} {mechanism}", text, client_host, listener, mechanism or "no mechanism", reason
        )
        self._audit.login(error.user and f"User:{error.user}", client_host, listener, mechanism, reason)
        await asyncio.sleep(self.listeners[listener].failure_delay_s)

    async def _begin_scram(self, listener: str, mechanism: scram.Mechanism, message: bytes) -> Step:
        server = scram.Server(mechanism, message)
        user, login = server.user, Login(f"User:{server.user}")
        if not server.is_token:
            credential = self.users.credential(listener, user, mechanism)
        elif (of_token := self.tokens.login_of(user)) is None:
            credential = self.users.decoy(user, mechanism)
        else:
            login, key = of_token, (user, mechanism.name)
            credential = self._token_credentials.get(key) or await self._stretched(
                key, lambda: mechanism.derive(self.tokens.password_of(user))
            )
            self._token_credentials.add(key, credential)
        return server.challenge(credential, login, secrets.token_hex(16))

    async def _by_bearer(self, listener: str, token: str) -> Login:
        bearer = self.listeners[listener].bearer
        assert bearer is not None, listener
        return await bearer.check(token, self._wall_ms())

    async def _by_password(self, listener: str, user: str, password: str) -> tuple[str, Login]:
        """And the mechanism that has the user."""
        offered = self.listeners[listener]
        if sasl.is_password(password, offered.passwords.get(user)):
            return PLAIN, Login(f"User:{user}")
        if offered.scram:
            login = self.tokens.login_of(user)
            if login is not None and sasl.is_password(password, self.tokens.password_of(user)):
                return offered.scram[0].name, login
            if mechanism := await self._scram_password(listener, user, password):
                return mechanism, Login(f"User:{user}")
        raise LoginError(sasl.WRONG_PASSWORD, user=user)

    async def _scram_password(self, listener: str, user: str, password: str) -> str | None:
        """The mechanism of the user's credential that has this password."""
        credentials = {
            one: self.users.credential(listener, user, one) for one in self.listeners[listener].scram
        }
        checked = repr((user, password, [(one.salt, one.server_key) for one in credentials.values()]))
        digest = hashlib.blake2b(checked.encode(), key=self._digest_key).digest()
        if mechanism := self._right_passwords.get(digest):
            return mechanism
        mechanism = await self._stretched(
            digest,
            lambda: next((one.name for one, of in credentials.items() if one.matches(password, of)), None),
        )
        if mechanism:
            self._right_passwords.add(digest, mechanism)
        return mechanism

    async def _stretched(self, key: object, stretch: Callable[[], T]) -> T:
        """Runs on a thread, once for all who ask with the same key meanwhile. Raises LoginError."""
        work: asyncio.Future[T] | None = self._stretching.get(key)
        if work is None:
            if len(self._stretching) >= _STRETCHINGS_MAX:
                raise LoginError(
                    f"Authentication failed: {_STRETCHINGS_MAX} other passwords wait to be checked"
                )
            work = self._stretching[key] = asyncio.get_running_loop().run_in_executor(self._threads, stretch)
            work.add_done_callback(lambda _: self._stretching.pop(key))
        return await asyncio.shield(work)


def _basic(value: str) -> tuple[str, str]:
    """The user and the password (RFC 7617)."""
    try:
        user, password = b64decode(value, validate=True).decode().split(":", 1)
    except ValueError:
        raise LoginError(
            "Authentication failed: expected USER:PASSWORD in UTF-8 and Base64 after Basic"
        ) from None
    return user, password
