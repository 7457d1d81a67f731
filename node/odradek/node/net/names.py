"""Looks up the host names of other nodes, so that a name that gets no response does not hold up the others.

The name of a vanished container or pod may take the name server ten seconds. A lookup cannot be cancelled, and uvloop
runs only two at once. If every connection attempt began one, they would queue up without end, and healthy nodes could
not connect to each other. So each name has one lookup at a time, and its last result serves while that is slow.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeVar
from weakref import WeakKeyDictionary

from odradek.raft.ports import Address

T = TypeVar("T")

_PATIENCE_S: Final = 0.25


@dataclass(slots=True)
class _HostName:
    """The running lookup of a name, and the IP addresses of the last one that succeeded."""

    lookup: asyncio.Task[OSError | None] | None = None
    hosts: tuple[str, ...] = ()


_names: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[str, _HostName]] = WeakKeyDictionary()


async def resolve(address: Address) -> list[Address]:
    """Return the IP addresses of a host, each with the port. Raises OSError."""
    host, port = address
    if _is_ip_address(host):
        return [address]
    loop = asyncio.get_running_loop()
    name = _names.setdefault(loop, {}).setdefault(host, _HostName())
    if name.lookup is None:
        name.lookup = loop.create_task(_look_up(host, name))
    lookup = name.lookup
    await asyncio.wait([lookup], timeout=_PATIENCE_S if name.hosts else None)
    if lookup.done() and (error := lookup.result()) is not None:
        raise type(error)(*error.args)  # a copy, because the callers share the lookup
    return [(one, port) for one in name.hosts]


async def connect(new_protocol: Callable[[], asyncio.BaseProtocol], address: Address) -> None:
    """Works like the event loop's `create_connection`. Raises OSError."""
    await _first_success(partial(asyncio.get_running_loop().create_connection, new_protocol), address)


async def open_connection(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Works like `asyncio.open_connection`. Raises OSError."""
    return await _first_success(asyncio.open_connection, address)


async def _first_success(attempt: Callable[[str, int], Awaitable[T]], address: Address) -> T:
    *first, last = await resolve(address)
    for target in first:
        with suppress(OSError):
            return await attempt(*target)
    return await attempt(*last)


async def _look_up(host: str, name: _HostName) -> OSError | None:
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
        name.hosts = tuple(dict.fromkeys(str(where[0]) for *_, where in found))
    except OSError as error:
        return error
    except ValueError:
        return OSError(f"{host!r} is not a host name")
    finally:
        name.lookup = None
    return None


def _is_ip_address(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
    except (OSError, ValueError):
        return False
    return True
