"""The messages of SASL/OAUTHBEARER (RFC 7628), and Kafka's unsecured tokens. `jwks` checks signed tokens."""

from __future__ import annotations

import json
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping
from typing import Any, Final

from odradek.node.config import ConfigError
from odradek.node.security.authentication.sasl import Login, LoginError, text_of
from odradek.proto.kafka.config_types import trim

_TOKEN_BYTES_MAX: Final = 64 * 1024
_TIME_S_MAX: Final = 2**53
_FIRST: Final = r"(?s)[ny],(?:a=([^,]*))?,\x01(?:[^\x01]*\x01)*?auth=(?i:bearer) ++([^\x01]+)\x01.*"


def invalid(detail: str, status: str = "invalid_token") -> LoginError:
    return LoginError(f'{{"status":"{status}"}}', detail)


def first_message(token: str) -> bytes:
    return f"n,,\x01auth=Bearer {token}\x01\x01".encode()


def parse_first(message: bytes) -> tuple[str, str]:
    """Returns the authorization id and the token of a client's first message. Extensions are ignored."""
    found = re.fullmatch(_FIRST, text_of(message)) if len(message) <= _TOKEN_BYTES_MAX else None
    if found is None:
        raise LoginError(
            "Authentication failed: the message does not have the form that OAUTHBEARER requires"
        )
    return found[1] or "", found[2]


def unverified(token: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Decodes the header and the claims of a JWT without checking its signature. Raises LoginError."""
    try:
        if len(token) <= _TOKEN_BYTES_MAX and token.isascii() and token.count(".") == 2:
            header, claims = (json.loads(urlsafe_b64decode(part + "==")) for part in token.split(".")[:2])
            if isinstance(header, dict) and isinstance(claims, dict):
                return header, claims
    except (ValueError, RecursionError):
        pass
    raise invalid(f"the token is not a JWT of at most {_TOKEN_BYTES_MAX} bytes")


def time_ms(claims: Mapping[str, Any], name: str) -> int:
    seconds = claims.get(name)
    if not isinstance(seconds, (int, float)) or not 0 <= seconds < _TIME_S_MAX:
        raise invalid(f"the claim {name} is not a time")
    return int(seconds * 1000)


def login_of(
    claims: Mapping[str, Any], principal_claim: str, now_ms: int, skew_ms: int, *, trims: bool
) -> Login:
    """Turns a token's claims into a login. Raises LoginError outside its lifetime. As in Kafka, only the validator of
    signed tokens `trims` whitespace from the principal's name."""
    name, expires_ms = claims.get(principal_claim), time_ms(claims, "exp")
    if not isinstance(name, str) or not trim(name) or re.search("[\ud800-\udfff]", name):
        raise invalid(f"the claim {principal_claim} is not a name")
    if now_ms - skew_ms >= expires_ms:
        raise invalid("the token has expired")
    if "nbf" in claims and now_ms + skew_ms < time_ms(claims, "nbf"):
        raise invalid("the token is not valid yet")
    return Login(f"User:{trim(name) if trims else name}", expires_ms=expires_ms)


class UnsecuredJwtValidator:
    """Accepts JWTs without a signature, like Kafka's unsecured validator. `options` are those of the JAAS entry."""

    def __init__(self, options: Mapping[str, str]) -> None:
        self._principal_claim = options.get("unsecuredValidatorPrincipalClaimName") or "sub"
        self._scope_claim = options.get("unsecuredValidatorScopeClaimName") or "scope"
        self._scopes = _scopes(options.get("unsecuredValidatorRequiredScope", "").split(" "))
        self._skew_ms = int(_number(options, "unsecuredValidatorAllowableClockSkewMs", 0))

    async def check(self, token: str, now_ms: int) -> Login:
        header, claims = unverified(token)
        if header.get("alg") != "none" or not token.endswith("."):
            raise invalid("the token is signed, and sasl.oauthbearer.jwks.endpoint.url is not set")
        login = login_of(claims, self._principal_claim, now_ms, self._skew_ms, trims=False)
        if "iat" in claims and now_ms + self._skew_ms < time_ms(claims, "iat"):
            raise invalid("the token was issued in the future")
        scope = claims.get(self._scope_claim)
        if not self._scopes <= _scopes(scope if isinstance(scope, list) else str(scope or "").split(" ")):
            raise invalid("the token lacks a scope of unsecuredValidatorRequiredScope", "insufficient_scope")
        return login


def unsecured_token(options: Mapping[str, str], now_ms: int) -> str:
    """Makes an unsigned JWT from the `unsecuredLogin*` options of a JAAS entry. Raises ConfigError."""
    lifetime_s = _number(options, "unsecuredLoginLifetimeSeconds", 3600)
    claims: dict[str, object] = {"iat": now_ms // 1000, "exp": now_ms / 1000 + lifetime_s}
    for option, text in options.items():
        kind, _, name = option.partition("Claim_")
        if kind == "unsecuredLoginString":
            claims[name] = text
        elif kind == "unsecuredLoginNumber":
            claims[name] = _number(options, option, 0)
        elif kind == "unsecuredLoginList" and text:
            claims[name] = text[1:].split(text[0])
    parts = (urlsafe_b64encode(json.dumps(part).encode()) for part in ({"alg": "none"}, claims))
    return "".join(f"{part.decode().rstrip('=')}." for part in parts)


def _scopes(names: Iterable[object]) -> set[str]:
    return {trim(str(name)) for name in names} - {""}


def _number(options: Mapping[str, str], name: str, default: int) -> float:
    text = options.get(name, "").strip() or str(default)
    if not re.fullmatch(r"[0-9]{1,15}(\.[0-9]+)?", text):
        raise ConfigError(f"the JAAS option {name} must be a number, at least 0")
    return float(text)
