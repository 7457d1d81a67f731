"""Validates signed OAUTHBEARER tokens against the JSON Web Key Set of their provider (RFC 7517).

The type of a key decides which algorithms count, so a token cannot have a public key taken for an HMAC secret. Source
of the required claims and settings: Kafka 4.4.0's BrokerJwtValidator. Of keys: RFC 7518 and 8037.

A key is usable only if its `use`, `key_ops` and `alg` allow the signature; Kafka ignores `alg`. Tokens that name an
unknown key cause at most one fetch per second.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import logging
from collections.abc import Mapping
from functools import lru_cache, partial
from typing import Any, Final

import jwt

from odradek.common import text_files
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import ConfigError, ListenerSecurity
from odradek.node.security.authentication.oauth import invalid, login_of, unverified
from odradek.node.security.authentication.oauth_endpoint import OAuthEndpoint
from odradek.node.security.authentication.sasl import OAUTHBEARER, BoundedCache, Login, TryLaterError

FETCH_PAUSE_S = 1.0
"""The least time between two fetches, however many tokens name an unknown key."""
_FETCH_WAIT_S: Final = 5.0
_RETRY_S: Final = 10.0
_RSA_BITS_MIN: Final = 2048
_ALGORITHMS: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC P-256": ("ES256",),
    "EC P-384": ("ES384",),
    "EC P-521": ("ES512",),
    "OKP Ed25519": ("EdDSA",),
    "OKP Ed448": ("EdDSA",),
}
"""The signature algorithms that are accepted, by the type of the key and its curve."""
_NOT_BY_PYJWT: Final = {f"verify_{claim}": False for claim in ("exp", "nbf", "iat", "sub", "jti")}

log = logging.getLogger(__name__)


class JwtValidator:
    """Checks the signature and claims of JWTs, and keeps the provider's keys fresh. Bad settings raise ConfigError."""

    def __init__(self, security: ListenerSecurity, options: Mapping[str, str]) -> None:
        value = partial(security.value, mechanism=OAUTHBEARER)
        self._endpoint = OAuthEndpoint(security, "sasl.oauthbearer.jwks.endpoint.url", options)
        self._audience = _expected(
            security, "sasl.oauthbearer.expected.audience", "sasl.oauthbearer.allow.unverified.audience"
        )
        self._issuer = _expected(
            security, "sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.allow.unverified.issuer"
        )
        self._principal_claim = str(value("sasl.oauthbearer.sub.claim.name"))
        self._skew_ms = 1000 * int(str(value("sasl.oauthbearer.clock.skew.seconds")))
        self._refresh_s = int(str(value("sasl.oauthbearer.jwks.endpoint.refresh.ms"))) / 1000
        self._verified: BoundedCache[bytes, dict[str, Any]] = BoundedCache()
        self._is_wanted, self._is_fetched = asyncio.Event(), asyncio.Event()
        self._has_failed = False  # whether the last fetch of the keys failed
        try:
            self._keys = self._fetch() if self._endpoint.is_file else []
        except OSError as error:
            raise ConfigError(str(error)) from None
        if self._endpoint.is_file and not self._keys:
            raise ConfigError(self._without_keys())

    async def check(self, token: str, now_ms: int) -> Login:
        """Returns the login that a token grants. Raises LoginError."""
        digest = hashlib.sha256(token.encode(errors="replace")).digest()
        claims = self._verified.get(digest)
        if claims is None:
            header, _ = unverified(token)
            if not self._keys or ("kid" in header and all(header["kid"] != kid for kid, *_ in self._keys)):
                self._is_wanted.set()
                fetched = self._is_fetched
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(fetched.wait(), _FETCH_WAIT_S)
                if self._has_failed or not fetched.is_set():
                    raise TryLaterError("the key of the token is unknown, and its provider does not answer")
            claims = self._verify(token, header)
            self._verified.add(digest, claims)
        return login_of(claims, self._principal_claim, now_ms, self._skew_ms, trims=True)

    async def refresh(self) -> None:
        """Fetches the provider's keys periodically until it is cancelled. After a failure the last keys stay in use."""
        failures = RateLimitedLog(log)
        while True:
            wait_s, has_failed = self._refresh_s, False
            try:
                self._keys, self._verified = await asyncio.to_thread(self._fetch), BoundedCache()
                if not self._keys:
                    failures.warn("empty", "no OAUTHBEARER token is accepted: %s", self._without_keys())
            except OSError as error:
                failures.warn("", "the keys for OAUTHBEARER are not renewed: %s", error)
                wait_s, has_failed = min(wait_s, _RETRY_S), True
            self._has_failed = has_failed
            self._is_fetched.set()
            self._is_wanted, self._is_fetched = asyncio.Event(), asyncio.Event()
            await asyncio.sleep(FETCH_PAUSE_S)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._is_wanted.wait(), wait_s - FETCH_PAUSE_S)

    def _verify(self, token: str, header: Mapping[str, Any]) -> dict[str, Any]:
        """Verifies a token's signature, audience and issuer, and returns its claims for lifetime and principal."""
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
        """Reads the key set: the id, algorithms and public key of each signing key. Blocks. Raises OSError."""
        body, keys = self._endpoint.read(), []
        try:
            listed = json.loads(text_files.decode(body))["keys"]
        except (ValueError, LookupError, TypeError, RecursionError):
            listed = None
        if not isinstance(listed, list):
            raise OSError(f"{self._endpoint.setting} has no JSON Web Key Set")
        for one in listed:
            jwk = (
                {name: part for name, part in one.items() if part is not None}
                if isinstance(one, dict)
                else {}
            )
            try:
                keys.append((jwk.get("kid"), *_for_signatures(jwk)))
            except ValueError as error:
                name = f"the key {jwk['kid']!r:.200}" if "kid" in jwk else "a key without an id"
                _warn_once(f"{name} of {self._endpoint.setting} verifies no token: {error}")
        return keys

    def _without_keys(self) -> str:
        return (
            f"{self._endpoint.setting} has no key for signatures: expected RSA of at least {_RSA_BITS_MIN} bits,"
            " EC or EdDSA"
        )


def _for_signatures(jwk: dict[str, Any]) -> tuple[list[str], Any]:
    """Returns the algorithms and the public key of a JWK. Raises ValueError if it may not verify tokens."""
    operations = jwk.get("key_ops", ["verify"])
    if jwk.get("use", "sig") != "sig":
        raise ValueError(f"its use is {jwk['use']!r:.40}, not 'sig'")
    if not isinstance(operations, list) or "verify" not in operations:
        raise ValueError("its key_ops lack 'verify'")
    kind = "RSA" if jwk.get("kty") == "RSA" else f"{jwk.get('kty')} {jwk.get('crv', '')}"
    if kind not in _ALGORITHMS:
        raise ValueError(f"its type is none of {', '.join(_ALGORITHMS)}")
    algorithms = [name for name in _ALGORITHMS[kind] if jwk.get("alg", name) == name]
    if not algorithms:
        raise ValueError(f"its alg is {jwk['alg']!r:.40}, not {' or '.join(_ALGORITHMS[kind])}")
    try:
        key = jwt.PyJWK({name: part for name, part in jwk.items() if name != "d"}, algorithms[0]).key
    except (jwt.PyJWTError, ValueError, LookupError, TypeError):  # these errors may quote a private key
        raise ValueError(f"it is not a valid key of the type {kind}") from None
    if kind == "RSA" and key.key_size < _RSA_BITS_MIN:
        raise ValueError(f"it has {key.key_size} bits, and RSA needs at least {_RSA_BITS_MIN}")
    return algorithms, key


@lru_cache(maxsize=1024)
def _warn_once(text: str) -> None:
    """Logs a warning only once, because each listener fetches the same keys again and again."""
    log.warning("%s", text)


def _expected(security: ListenerSecurity, setting: str, waiver: str) -> Any:
    """Returns the expected audience or issuer, or None if the setting `waiver` allows any."""
    expected = security.value(setting, OAUTHBEARER)
    if not expected and not security.value(waiver, OAUTHBEARER):
        raise ConfigError(
            f"OAUTHBEARER on the listener {security.name} needs {setting}, or {waiver}=true to accept any"
        )
    return expected or None
