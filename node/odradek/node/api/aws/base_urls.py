"""Finds the scheme and the host that a client has called, which a proxy may have noted in headers. Pure.

Anybody can send these headers. So they choose only the URLs in that client's own response, and never its access.

Source: RFC 7239.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.node.api.aws.screening import HOST, host_of
from odradek.node.config.listeners import host_and_port

_OF_PROXIES: Final = frozenset({b"forwarded", b"x-forwarded-proto", b"x-forwarded-host"})
_DEFAULT_PORTS: Final = {b"http": b"80", b"https": b"443"}
_PAIR: Final = re.compile(rb'(?:^|;)\s*(\w+)="?([^";\s]*)')


def base_url_of(headers: Mapping[bytes, bytes], *, uses_tls: bool) -> str:
    """Return a URL without a path. A proxy's header that makes no sense is ignored. Raises AwsError."""
    scheme = b"https" if uses_tls else b"http"
    host = host_of(headers[b"host"])
    if not _OF_PROXIES.isdisjoint(headers):
        noted_scheme = _noted(headers, b"proto").lower()
        if noted_scheme in _DEFAULT_PORTS:
            scheme = noted_scheme
        host = _replaced_host(headers, host, scheme) or host
    return f"{scheme.decode()}://{host}"


def _replaced_host(headers: Mapping[bytes, bytes], own_host: str, scheme: bytes) -> str:
    """Return the host that the client has called, or an empty text if the proxy has passed `Host` on.

    A `Host` that is passed on has the right port, whereas a proxy behind a port mapping notes a wrong one."""
    host = _noted(headers, b"host")
    if not HOST.fullmatch(host):
        return ""
    name, port = host_and_port(host.decode())
    if port is not None:
        return host.decode()
    if name == host_and_port(own_host)[0]:
        return ""
    noted_port = _noted(headers, b"port")
    with_port = host + b":" + noted_port
    if noted_port != _DEFAULT_PORTS[scheme] and HOST.fullmatch(with_port):
        return with_port.decode()
    return host.decode()


def _noted(headers: Mapping[bytes, bytes], name: bytes) -> bytes:
    """Return what the proxy nearest to the client has noted. Each further proxy appends to a list."""
    if value := _first(headers.get(b"x-forwarded-" + name, b"")):
        return value
    pairs = _PAIR.findall(_first(headers.get(b"forwarded", b"")))
    return next((value for key, value in pairs if key.lower() == name), b"")


def _first(values: bytes) -> bytes:
    return values.partition(b",")[0].strip()
