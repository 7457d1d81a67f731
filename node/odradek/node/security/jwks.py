"""Signed OAUTHBEARER tokens, and the keys of their provider (RFC 7517).

The type of a key decides which algorithms count, so a token cannot have a public key taken for an HMAC secret.
Source of the required claims and settings: Kafka 4.4.0's BrokerJwtValidator.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import logging
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import jwt

from odradek.node.config import ConfigError
from odradek.node.config.security import ListenerSecurity
from odradek.node.security.oauth import invalid, login_of, unverified
from odradek.node.security.provider import Endpoint
from odradek.node.security.sasl import OAUTHBEARER, Login, Recent
from odradek.storage.repeats import Repeats

FETCH_PAUSE_S = 1.0
"""The least time between two fetches, however many tokens name an unknown key."""
_FETCH_WAIT_S: Final = 5.0
_RETRY_S: Final = 10.0
_ALGORITHMS: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC": ("ES256", "ES384", "ES512"),
    "OKP": ("EdDSA",),
}
_NOT_BY_PYJWT: Final = {f"verify_{claim}": False for claim in ("exp", "nbf", "iat", "sub", "jti")}

log = logging.getLogger(__name__)


class SignedTokens:
    def __init__(self, security: ListenerSecurity, options: Mapping[str, str]) -> None:
        """Raises ConfigError."""
        value = partial(security.value, mechanism=OAUTHBEARER)
        self._endpoint = Endpoint(security, "sasl.oauthbearer.jwks.endpoint.url", options)
        self._audience = _expected(
            security, "sasl.oauthbearer.expected.audience", "sasl.oauthbearer.allow.unverified.audience"
        )
        self._issuer = _expected(
            security, "sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.allow.unverified.issuer"
        )
        self._principal_claim = str(value("sasl.oauthbearer.sub.claim.name"))
        self._skew_ms = 1000 * int(str(value("sasl.oauthbearer.clock.skew.seconds")))
        self._refresh_s = int(str(value("sasl.oauthbearer.jwks.endpoint.refresh.ms"))) / 1000
        self._verified: Recent[bytes, dict[str, Any]] = Recent()
        self._is_wanted, self._is_fetched = asyncio.Event(), asyncio.Event()
        try:
            self._keys = self._fetch() if self._endpoint.is_file else []
        except OSError as error:
            raise ConfigError(str(error)) from None

    async def check(self, token: str, now_ms: int) -> Login:
        """Raises LoginError."""
        digest = hashlib.sha256(token.encode(errors="replace")).digest()
        claims = self._verified.get(digest)
        if claims is None:
            header, _ = unverified(token)
            if not self._keys or ("kid" in header and all(header["kid"] != kid for kid, *_ in self._keys)):
                self._is_wanted.set()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._is_fetched.wait(), _FETCH_WAIT_S)
            claims = self._verify(token, header)
            self._verified.add(digest, claims)
        return login_of(claims, self._principal_claim, now_ms, self._skew_ms, trims=True)

    async def refresh(self) -> None:
        """Runs until it is cancelled. While the provider cannot be reached, the last keys count."""
        failures = Repeats(log)
        while True:
            wait_s = self._refresh_s
            try:
                self._keys, self._verified = await asyncio.to_thread(self._fetch), Recent()
            except OSError as error:
                failures.warn("", "the keys for OAUTHBEARER are not renewed: %s", error)
                wait_s = min(wait_s, _RETRY_S)
            self._is_fetched.set()
            self._is_wanted, self._is_fetched = asyncio.Event(), asyncio.Event()
            await asyncio.sleep(FETCH_PAUSE_S)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._is_wanted.wait(), wait_s - FETCH_PAUSE_S)

    def _verify(self, token: str, header: Mapping[str, Any]) -> dict[str, Any]:
        """The claims that `login_of` reads."""
        options: Any = {**_NOT_BY_PYJWT, "require": ["exp", "iat"], "verify_aud": bool(self._audience)}
        reason = f"no key of {self._endpoint.setting} has the token's key id and algorithm"
        for kid, algorithms, key in self._keys:
            if header.get("kid", kid) == kid and header.get("alg") in algorithms:
                try:
                    claims = jwt.decode(
                        token, key, algorithms, options, audience=self._audience, issuer=self._issuer
                    )
                except (jwt.PyJWTError, ValueError, TypeError) as error:
                    reason = f"the token is not accepted: {type(error).__name__}"
                else:
                    return {
                        name: claims[name] for name in ("exp", "nbf", self._principal_claim) if name in claims
                    }
        raise invalid(reason)

    def _fetch(self) -> list[tuple[object, list[str], Any]]:
        """The id, the algorithms and the public key of each key for signatures. Blocks. Raises OSError."""
        body, keys = self._endpoint.read(), []
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
            for one in json.loads(body)["keys"]:
                with contextlib.suppress(jwt.PyJWTError, ValueError, LookupError, TypeError):
                    algorithms = [name for name in _ALGORITHMS[one["kty"]] if one.get("alg", name) == name]
                    if algorithms and one.get("use", "sig") == "sig":
                        key = jwt.PyJWK(one).key
                        keys.append((one.get("kid"), algorithms, key.public_key() if "d" in one else key))
        if not keys:
            raise OSError(
                f"{self._endpoint.setting} has no JSON Web Key Set with an RSA, EC or OKP key for signatures"
            )
        return keys


def _expected(security: ListenerSecurity, setting: str, waiver: str) -> Any:
    """None if the operator allows any value."""
    expected = security.value(setting, OAUTHBEARER)
    if not expected and not security.value(waiver, OAUTHBEARER):
        raise ConfigError(
            f"OAUTHBEARER on the listener {security.name} needs {setting}, or {waiver}=true to accept any"
        )
    return expected or None
