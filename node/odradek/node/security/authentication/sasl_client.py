"""The client's side of SASL: how this node logs in to a listener of other nodes."""

from __future__ import annotations

import asyncio
import hmac
import json
import secrets
from base64 import b64encode
from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache, partial
from typing import Final
from urllib.parse import urlencode

from odradek.common import text_files
from odradek.common.clock import wall_ms
from odradek.node.config import ConfigError, ListenerSecurity, NodeConfig
from odradek.node.security.authentication import jaas, oauth, scram
from odradek.node.security.authentication.sasl import OAUTHBEARER, PLAIN, SERVED, LoginError

_CLASSES: Final = {
    "sasl.login.class": ("authenticator.DefaultLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin"),
    "sasl.client.callback.handler.class": (
        "authenticator.SaslClientCallbackHandler",
        "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
    ),
    "sasl.login.callback.handler.class": (
        "oauthbearer.OAuthBearerLoginCallbackHandler",
        "oauthbearer.secured.OAuthBearerLoginCallbackHandler",  # before Kafka 4.0
        "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
    ),
    "sasl.oauthbearer.jwt.retriever.class": (
        "oauthbearer.DefaultJwtRetriever",
        "oauthbearer.ClientCredentialsJwtRetriever",
        "oauthbearer.FileJwtRetriever",
    ),
}
_TOKEN_URL: Final = "sasl.oauthbearer.token.endpoint.url"


def mechanism_setting(config: NodeConfig, listener: str) -> str:
    if listener in config.controller_listener_names:
        return "sasl.mechanism.controller.protocol"
    return "sasl.mechanism.inter.broker.protocol"


def name_and_password(config: NodeConfig, listener: str, mechanism: str) -> tuple[str, str] | None:
    """Returns the user name and password of this node from the listener's JAAS entry, if any. Raises ConfigError."""
    for entry in jaas.entries_of(config, listener, mechanism):
        if entry.options.get("username") and entry.options.get("password"):
            return entry.options["username"], entry.options["password"]
    return None


class SaslClient:
    """Logs this node in to a listener of other nodes with PLAIN, SCRAM or OAUTHBEARER."""

    def __init__(self, config: NodeConfig, listener: str) -> None:
        """Read this node's credentials from the settings. Raises ConfigError if they are missing."""
        security, setting = config.security_of(listener), mechanism_setting(config, listener)
        self.mechanism = mechanism = str(config.value(setting))
        if mechanism not in SERVED:
            raise ConfigError(
                f"{setting} is {mechanism}, but nodes log in to the listener {listener} with one of {', '.join(SERVED)}"
            )
        classes = [jaas.kafka_class(security, name, mechanism, served) for name, served in _CLASSES.items()]
        self.settings = f"{setting}, listener.name.{listener.lower()}.{mechanism.lower()}.sasl.jaas.config"
        """The names of the settings that the operator should check if the login is refused."""
        if mechanism == OAUTHBEARER:
            self._token = _Token(config, security, classes)
        elif (own := name_and_password(config, listener, mechanism)) is None:
            raise jaas.missing(listener, mechanism, "with the username and password of this node")
        else:
            self._user, self._password = own
        if mechanism in scram.MECHANISMS:
            self.settings += ", odradek.scram.users, odradek.scram.recovery.users"
            self._stretch = lru_cache(8)(partial(scram.MECHANISMS[mechanism].stretch, self._password))

    async def exchange(self, send: Callable[[bytes], Awaitable[bytes]]) -> None:
        """Runs the SASL exchange. `send` returns the server's reply to a message. Raises LoginError, OSError."""
        if self.mechanism == PLAIN:
            await send(f"\0{self._user}\0{self._password}".encode())
        elif self.mechanism == OAUTHBEARER:
            if await send(oauth.first_message(await self._token.get())):
                await send(b"\x01")
                raise LoginError("the token is not accepted")
        else:
            client = scram.ScramClient(scram.MECHANISMS[self.mechanism], self._user, secrets.token_hex(16))
            challenge = await send(client.first)
            salted_password = await asyncio.to_thread(self._stretch, *client.salt_of(challenge))
            proof, expected = client.final(challenge, salted_password)
            if not hmac.compare_digest(await send(proof), expected):
                raise LoginError("the other node does not have the credential of this user")


class _Token:
    """The bearer token of this node, which is renewed when a login needs it."""

    def __init__(self, config: NodeConfig, security: ListenerSecurity, classes: list[str]) -> None:
        entries = jaas.entries_of(config, security.name, OAUTHBEARER)
        options = entries[0].options if entries else {}
        if "OAuthBearerLoginCallbackHandler" in classes or (
            security.text(_TOKEN_URL, OAUTHBEARER)
            and "OAuthBearerUnsecuredLoginCallbackHandler" not in classes
        ):
            self._obtain = _from_provider(security, options)
        elif any(name.startswith("unsecuredLoginStringClaim_") for name in options):
            self._obtain = lambda: oauth.unsecured_token(options, wall_ms())
            self._obtain()
        else:
            raise jaas.missing(
                security.name, OAUTHBEARER, f"with unsecuredLoginStringClaim_sub, or {_TOKEN_URL}"
            )
        self._share = float(security.text("sasl.login.refresh.window.factor", OAUTHBEARER))
        self._text = ""
        self._renew_ms = self._expires_ms = 0
        self._renewal: asyncio.Task[str | None] | None = None

    async def get(self) -> str:
        """Returns the token, and waits for the provider only if the last one has expired. Raises LoginError."""
        if wall_ms() >= self._renew_ms:
            if self._renewal is None or self._renewal.done():
                self._renewal = asyncio.create_task(self._renew())
            # The provider may need longer than one attempt to connect may take.
            if wall_ms() >= self._expires_ms and (failure := await asyncio.shield(self._renewal)):
                raise LoginError(failure)
        return self._text

    async def _renew(self) -> str | None:
        """Obtains a new token. Returns the reason if that fails, or else None."""
        try:
            text = await asyncio.to_thread(self._obtain)
            self._text, self._expires_ms = text, oauth.time_ms(oauth.unverified(text)[1], "exp")
        except OSError as error:
            return str(error)
        except LoginError as error:
            return f"{_TOKEN_URL}: {error.detail}"
        self._renew_ms = wall_ms() + int(self._share * (self._expires_ms - wall_ms()))
        return None


def _from_provider(security: ListenerSecurity, options: Mapping[str, str]) -> Callable[[], str]:
    """Returns a blocking function that gets a token by client_credentials (RFC 6749) or a file, or raises OSError."""
    from odradek.node.security.authentication.oauth_endpoint import (
        OAuthEndpoint,  # loads urllib and cryptography
    )

    endpoint = OAuthEndpoint(security, _TOKEN_URL, options)
    if endpoint.is_file:
        return lambda: text_files.decode(endpoint.read()).strip()
    client_id, secret, scope = (
        security.text(setting, OAUTHBEARER) or options.get(option, "")
        for setting, option in (
            ("sasl.oauthbearer.client.credentials.client.id", "clientId"),
            ("sasl.oauthbearer.client.credentials.client.secret", "clientSecret"),
            ("sasl.oauthbearer.scope", "scope"),
        )
    )
    if not (client_id and secret):
        raise ConfigError(
            f"{endpoint.setting} needs sasl.oauthbearer.client.credentials.client.id and .client.secret, or the JAAS"
            " options clientId and clientSecret: client_credentials is the only grant that Odradek serves"
        )
    form = urlencode({"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})).encode()
    authorization = "Basic " + b64encode(f"{client_id}:{secret}".encode()).decode()

    def obtain() -> str:
        try:
            return str(json.loads(endpoint.read(form, authorization))["access_token"])
        except (ValueError, LookupError, TypeError):
            raise OSError(f"the response of {endpoint.setting} has no access_token") from None

    return obtain
