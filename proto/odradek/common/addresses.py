"""Writes and reads `host:port`. An IPv6 host has brackets in an address, and none by itself."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ipaddress import IPv4Address, IPv6Address


def format_address(host: str, port: int) -> str:
    return f"[{host.strip('[]')}]:{port}" if ":" in host else f"{host}:{port}"


def split_address(address: str) -> tuple[str, int]:
    """Returns the host and the port. Raises ValueError if the address does not end in a port."""
    host, colon, port = address.rpartition(":")
    if not colon or not port.isdecimal() or int(port) > 65535:
        raise ValueError(f"{address!r} is not an address of the form host:port")
    return host.strip("[]"), int(port)


def canonical_host(host: str) -> str:
    """Returns the short form of an IP address, such as ::1 for Java's 0:0:0:0:0:0:0:1, and a name as it is."""
    try:
        return str(_ip_of(host.strip("[]")))
    except ValueError:
        return host


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach a listener at `host`."""
    try:
        return _ip_of(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def is_wildcard(host: str) -> bool:
    """Whether a listener at `host` has every address of the machine, so that nobody can dial it by that host."""
    try:
        return _ip_of(host).is_unspecified
    except ValueError:
        return not host


def _ip_of(host: str) -> IPv4Address | IPv6Address:
    """Parse an IP address. Raises ValueError for a name."""
    from ipaddress import ip_address  # most commands only split addresses

    return ip_address(host)
