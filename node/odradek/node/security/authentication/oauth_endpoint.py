"""Makes HTTP requests to an OAuth provider, for its keys or for a token."""

from __future__ import annotations

import http.client
import ssl
import urllib.request
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import urlsplit

from odradek.node.config import ConfigError, ListenerSecurity, NodeConfig, jvm
from odradek.node.security.authentication.sasl import OAUTHBEARER
from odradek.node.security.tls.same_subject import context_trusting
from odradek.node.security.tls.stores import read_trusted
from odradek.node.security.tls.x509 import Certificate
from odradek.proto.kafka.config_types import split_list

_TIMEOUT_MS: Final = 10_000
_BYTES_MAX: Final = 1024 * 1024


class OAuthEndpoint:
    """The JWKS URL or token URL of an OAuth provider, with its timeout and trust store. It may be a `file:` URL."""

    def __init__(self, security: ListenerSecurity, setting: str, options: Mapping[str, str]) -> None:
        """Reads the URL from `setting`, and a trust store from the JAAS `options`, if any. Raises ConfigError."""
        self.setting = security.name_of(setting, OAUTHBEARER)
        self._url = security.text(setting, OAUTHBEARER)
        try:
            parts = urlsplit(self._url)
            if parts.scheme not in ("file", "http", "https") or parts.username:
                raise ValueError
        except ValueError:
            raise ConfigError(
                f"{self.setting}: expected a URL with https:, http: or file:, without a user"
            ) from None
        if {self._url, "*"}.isdisjoint(split_list(security.jvm.get(jvm.ALLOWED_URLS, "*"))):
            raise ConfigError(f"{self.setting}={self._url} is not among those of -D{jvm.ALLOWED_URLS}")
        self.is_file = parts.scheme == "file"
        self._timeout_s = int(security.text("sasl.login.read.timeout.ms", OAUTHBEARER) or _TIMEOUT_MS) / 1000
        self._trust = _trust(options, security.jvm) if parts.scheme == "https" else None

    def read(self, form: bytes | None = None, authorization: str = "") -> bytes:
        """Returns the body of a GET, or of a POST of `form`. Blocks. Raises OSError."""
        try:
            request = urllib.request.Request(self._url, form, {"Accept": "application/json"})
            if authorization:
                request.add_unredirected_header("Authorization", authorization)
            with urllib.request.urlopen(request, timeout=self._timeout_s, context=self._trust) as response:
                if self._trust and not response.url.startswith("https:"):
                    raise OSError("it redirects to a URL without TLS")
                body: bytes = response.read(_BYTES_MAX + 1)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise OSError(f"cannot read {self.setting}={self._url}: {error}") from None
        if len(body) > _BYTES_MAX:
            raise OSError(f"{self.setting}={self._url} has more than {_BYTES_MAX} bytes")
        return body


def _trust(options: Mapping[str, str], properties: Mapping[str, str]) -> ssl.SSLContext:
    """Builds the SSL context for the provider: the system's CAs, unless JAAS options or the JVM name a trust store."""
    settings = {name: text for name, text in options.items() if name.startswith("ssl.truststore.")}
    store = NodeConfig(settings, jvm=properties)
    try:
        trusted = read_trusted(store.security_of("PLAINTEXT"))
    except ConfigError as error:
        raise ConfigError(f"the trust store for the OAuth provider: {error}") from None
    return context_trusting(trusted, [], _context)


def _context(trusted: Sequence[Certificate]) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=b"".join(one.encoded for one in trusted) or None)
    # As in Java, each entry is trusted, not only roots, and key identifiers are optional. Python's defaults vary.
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
