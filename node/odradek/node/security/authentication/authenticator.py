"""Authenticates clients, by SASL on Kafka connections and by the `Authorization` header on gRPC and HTTP.

The node reports wrong credentials only when it is sure. It tells the client to retry while the node starts, when the
active controller or the OAuth provider cannot be asked about an unknown credential, when the password changed during
the login, and when too many passwords wait to be checked.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import secrets
from base64 import b64decode
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NoReturn, TypeVar

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import NodeConfig
from odradek.node.controller.controller import Controller
from odradek.node.security.audit import Audit
from odradek.node.security.authentication import oauth, sasl, scram
from odradek.node.security.authentication.deleted_users import DeletedUsers
from odradek.node.security.authentication.mechanisms import ListenerMechanisms
from odradek.node.security.authentication.open_logins import OpenLogins
from odradek.node.security.authentication.sasl import (
    OAUTHBEARER,
    PLAIN,
    BoundedCache,
    Login,
    LoginError,
    SaslStep,
    TryLaterError,
)
from odradek.node.security.authentication.scram_users import STARTING, ScramUsers
from odradek.node.security.authentication.tokens import DelegationTokens
from odradek.proto.kafka.config_types import trim

__all__ = ["Authenticator", "Login", "LoginError", "TryLaterError"]

_STRETCHING_THREADS: Final = 2
_STRETCHINGS_MAX: Final = 4096
"""The most passwords that wait to be hashed: about what the threads finish in the time that a login may take."""
_CATCH_UP_S: Final = 1.0
"""How long a login waits for fresh metadata: less than a peer waits for its login, so that it can log the reason."""

K = TypeVar("K")
T = TypeVar("T")

log = logging.getLogger(__name__)


class Authenticator:
    """Checks the credentials of logins on all listeners, and counts and audits the results.

    Awaiting the argument `current` brings the metadata up to date, for users that are new. Raises ConfigError."""

    def __init__(
        self,
        config: Callable[[], NodeConfig],
        controller: Controller,
        current: Callable[[], Awaitable[None]],
        wall_ms: Callable[[], int],
        audit: Audit,
    ) -> None:
        self._config = config()
        self._current = current
        self._catching_up = asyncio.Lock()
        self._catch_ups_begun = self._catch_up_done = 0
        self._wall_ms = wall_ms
        self._audit = audit
        self.users = ScramUsers(self._config, controller)
        self.deleted_users = DeletedUsers(self.users, controller)
        self.tokens = DelegationTokens(self._config, controller, wall_ms)
        self.open_logins = OpenLogins()
        self.listeners: dict[str, ListenerMechanisms] = {}
        self.successes: Counter[tuple[str, str]] = Counter()
        self.failures: Counter[tuple[str, str]] = Counter()
        """Logins by listener and mechanism. The mechanism is empty if the client named none that is offered."""
        self._refusals = RateLimitedLog(log)
        self._threads = ThreadPoolExecutor(_STRETCHING_THREADS, "stretch")
        self._stretching: dict[object, asyncio.Future[Any]] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._token_credentials: BoundedCache[tuple[str, str], scram.Credential] = BoundedCache()
        self._right_passwords: BoundedCache[bytes, str] = BoundedCache()
        """The mechanism that accepted a password, by a keyed digest of the password and the stored credentials."""
        self._callers: BoundedCache[tuple[str, str, Login], bool] = BoundedCache()
        """The callers that `succeed_call` has audited."""
        self._digest_key = secrets.token_bytes(32)

    def prepare(self, listener: str) -> None:
        """Reads the settings of a SASL listener before it is bound. Raises ConfigError."""
        if listener not in self.listeners:
            bearer = self.listeners.setdefault(listener, ListenerMechanisms(self._config, listener)).bearer
            self.users.prepare(listener)
            if bearer is not None and not isinstance(bearer, oauth.UnsecuredJwtValidator):
                self._tasks.append(asyncio.create_task(bearer.refresh()))

    def start(self) -> None:
        """Starts the removal of expired delegation tokens, once the node has joined its cluster."""
        if self.tokens.are_enabled:
            self._tasks.append(asyncio.create_task(self.tokens.remove_expired()))

    def stop(self) -> None:
        self.users.stop()
        self.open_logins.stop()
        for work in *self._tasks, *self._stretching.values():
            work.cancel()

    async def begin(self, listener: str, mechanism: str, message: bytes) -> SaslStep:
        """Handles a client's first SASL message, for a mechanism that the listener offers. Raises LoginError."""
        if mechanism == PLAIN:
            return sasl.plain(message, self.listeners[listener].passwords)
        if mechanism != OAUTHBEARER:
            return await self._begin_scram(listener, scram.MECHANISMS[mechanism], message)
        authorization_id, token = oauth.parse_first(message)
        try:
            login = await self._by_bearer(listener, token)
        except TryLaterError:
            raise
        except LoginError as error:
            return SaslStep(str(error).encode(), error)
        sasl.check_identity(authorization_id, login.principal.removeprefix("User:"))
        return SaslStep(b"", login)

    async def by_header(self, listener: str, authorization: str | None, client_host: str) -> Login:
        """Checks the `Basic` or `Bearer` header of gRPC or HTTP. Raises LoginError after the failed-login delay."""
        mechanism, value = self._scheme_of(listener, authorization)
        try:
            mechanism, login = await self._by_scheme(listener, mechanism, value)
        except LoginError as error:
            await self.fail(listener, mechanism, client_host, error)
            raise
        self.succeed_call(listener, mechanism, client_host, login)
        return login

    async def watch_header(self, listener: str, authorization: str | None) -> NoReturn:
        """Watches a header that `by_header` has accepted, and raises LoginError when its login becomes invalid.

        A stream cannot log in again. So the node checks its header again whenever a Kafka client would have to, and
        when its delegation token changes. The login of a SCRAM user ends with the user."""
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
                    if login.is_token:
                        await self.tokens.until_changed(_basic(value)[0])
                    elif mechanism in scram.MECHANISMS:
                        await self.deleted_users.until_deleted(_basic(value)[0])
                        raise LoginError("the user has been deleted")
                    else:
                        await asyncio.Future()

    def _scheme_of(self, listener: str, authorization: str | None) -> tuple[str, str]:
        """Splits a header into the listener's first mechanism for its scheme ("" if none) and its credentials."""
        scheme, _, value = trim(authorization or "").partition(" ")
        return self._schemes(listener).get(scheme.capitalize(), ""), trim(value)

    def _schemes(self, listener: str) -> dict[str, str]:
        names = reversed(self.listeners[listener].names)
        return {"Bearer" if name == OAUTHBEARER else "Basic": name for name in names}

    async def _by_scheme(self, listener: str, mechanism: str, value: str) -> tuple[str, Login]:
        """Checks the credentials of a header, and returns the mechanism that accepted them and the login."""
        if mechanism == OAUTHBEARER:
            return mechanism, await self._by_bearer(listener, value)
        if mechanism:
            return await self._by_password(listener, *_basic(value))
        expected = " or ".join(self._schemes(listener))
        raise LoginError(f"Authentication failed: expected the header authorization: {expected}")

    def succeed(self, listener: str, mechanism: str, client_host: str, login: Login) -> None:
        self.successes[listener, mechanism] += 1
        self._audit.login(login.principal, client_host, listener, mechanism, None)

    def succeed_call(self, listener: str, mechanism: str, client_host: str, login: Login) -> None:
        """Record the login of a call that carries its own credentials. Only a caller's first is audited."""
        if (listener, client_host, login) in self._callers:
            self.successes[listener, mechanism] += 1
        else:
            self._callers.add((listener, client_host, login), True)
            self.succeed(listener, mechanism, client_host, login)

    async def fail(self, listener: str, mechanism: str, client_host: str, error: LoginError) -> None:
        """Logs a refused login, counts it if it may be a password guess, and waits for the failed-login delay."""
        is_final = not isinstance(error, TryLaterError)
        outcome = "failed" if is_final else "must be repeated"
        text = f"login from %s on the listener %s {outcome} (%s): %s"
        reason = error.detail or str(error).removeprefix("Authentication failed: ")
        self._refusals.warn(
            f"{listener} {mechanism} {outcome}",
            text,
            client_host,
            listener,
            mechanism or "no mechanism",
            reason,
        )
        if is_final or error.user:
            self.failures[listener, mechanism] += 1
            self._audit.login(error.user and f"User:{error.user}", client_host, listener, mechanism, reason)
        delay_ms = self._config.security_of(listener).text("connection.failed.authentication.delay.ms")
        await asyncio.sleep(int(delay_ms or 0) / 1000)

    async def _begin_scram(self, listener: str, mechanism: scram.ScramMechanism, message: bytes) -> SaslStep:
        server = scram.ScramServer(mechanism, message)
        user = server.user
        if server.is_token:
            credential, login = await self._of_token(user, mechanism)
        else:
            credential = self.users.credential(listener, user, mechanism)
            claim = None if self.users.are_known else (user, mechanism, credential)
            login = Login(f"User:{user}", provisional=claim)
        known, was_current = self.users.find(user, mechanism), self.users.is_current
        challenge, verify = server.challenge(credential, login, secrets.token_hex(16))

        async def check(proof: bytes) -> SaslStep:
            try:
                step = verify(proof)
            except LoginError as error:
                # Catch up with the metadata only now: a pause before the challenge would tell which users exist.
                if not error.user or server.is_token:
                    raise
                await self.catch_up(user)
                if was_current and self.users.find(user, mechanism) == known:
                    raise
            else:
                if server.is_token and self.tokens.login_of(user) is None:
                    raise LoginError("Authentication failed: the delegation token has expired", user=user)
                if login.provisional or server.is_token or self.users.find(user, mechanism) == known:
                    return step
            raise TryLaterError("the password of the user has changed during the login")

        return SaslStep(challenge, check)

    async def _of_token(
        self, token_id: str, mechanism: scram.ScramMechanism
    ) -> tuple[scram.Credential, Login]:
        """Returns the SCRAM credential and the login of a delegation token, or a decoy if the token is not valid."""
        if not self.users.is_current or self.tokens.login_of(token_id) is None:
            await self.catch_up()
        if (login := self.tokens.login_of(token_id)) is None:
            return self.users.decoy(token_id, mechanism), Login(f"User:{token_id}")
        key, password = (token_id, mechanism.name), self.tokens.password_of(token_id)
        return await self._stretched(self._token_credentials, key, lambda: mechanism.derive(password)), login

    async def catch_up(self, user: str = "") -> None:
        """Waits until this node has all users, tokens and keys committed before the call. Raises TryLaterError.

        Concurrent callers share the next request to the active controller. `user` is for the audit log."""
        if not self.users.is_current:
            raise TryLaterError(f"the password is not accepted, but {STARTING}", user=user)
        begun_before = self._catch_ups_begun
        try:
            async with asyncio.timeout(_CATCH_UP_S), self._catching_up:
                if self._catch_up_done <= begun_before:
                    self._catch_ups_begun += 1
                    await self._current()
                    self._catch_up_done = self._catch_ups_begun
        except TimeoutError:
            raise TryLaterError(
                "the password is not accepted, but no active controller says whether it has changed",
                user=user,
            ) from None

    async def _by_bearer(self, listener: str, token: str) -> Login:
        bearer = self.listeners[listener].bearer
        assert bearer is not None, listener
        return await bearer.check(token, self._wall_ms())

    async def _by_password(self, listener: str, user: str, password: str) -> tuple[str, Login]:
        """Checks a password against PLAIN users, tokens and SCRAM users. Returns the mechanism and the login."""
        offered = self.listeners[listener]
        if sasl.is_password(password, offered.passwords.get(user)):
            return PLAIN, Login(f"User:{user}")
        if offered.scram:
            known = self._stored_for(listener, user)
            if found := await self._by_stored_password(listener, user, password):
                return found
            await self.catch_up(user)
            if self._stored_for(listener, user) != known and (
                found := await self._by_stored_password(listener, user, password)
            ):
                return found
        raise LoginError(sasl.WRONG_PASSWORD, user=user)

    def _stored_for(self, listener: str, user: str) -> object:
        return self.tokens.login_of(user), [
            self.users.find(user, one) for one in self.listeners[listener].scram
        ]

    async def _by_stored_password(self, listener: str, user: str, password: str) -> tuple[str, Login] | None:
        """Checks a password against the delegation token or SCRAM user of this name; None if it is wrong."""
        offered = self.listeners[listener].scram
        credentials = {one: self.users.credential(listener, user, one) for one in offered}
        login = self.tokens.login_of(user)
        if login is not None and sasl.is_password(password, self.tokens.password_of(user)):
            return offered[0].name, login
        checked = repr((user, password, [(one.salt, one.server_key) for one in credentials.values()]))
        mechanism = await self._stretched(
            self._right_passwords,
            hashlib.blake2b(checked.encode(), key=self._digest_key).digest(),
            lambda: next((one.name for one, of in credentials.items() if one.matches(password, of)), ""),
        )
        return (mechanism, Login(f"User:{user}")) if mechanism else None

    async def _stretched(self, results: BoundedCache[K, T], key: K, stretch: Callable[[], T]) -> T:
        """Runs a password hash on a thread, once for all concurrent callers with the same key. Raises TryLaterError.

        A successful result is cached in `results` even if the client has given up, so that its retry is fast."""

        def on_done(work: asyncio.Future[T]) -> None:
            del self._stretching[key]
            if not work.cancelled() and work.exception() is None and work.result():
                results.add(key, work.result())

        if key in results:
            return results[key]
        work: asyncio.Future[T] | None = self._stretching.get(key)
        if work is None:
            if len(self._stretching) >= _STRETCHINGS_MAX:
                raise TryLaterError(f"{_STRETCHINGS_MAX} other passwords wait to be checked")
            work = self._stretching[key] = asyncio.get_running_loop().run_in_executor(self._threads, stretch)
            work.add_done_callback(on_done)
        return await asyncio.shield(work)


def _basic(value: str) -> tuple[str, str]:
    try:
        user, password = b64decode(value, validate=True).decode().split(":", 1)
    except ValueError:
        raise LoginError(
            "Authentication failed: expected USER:PASSWORD in UTF-8 and Base64 after Basic"
        ) from None
    return user, password
