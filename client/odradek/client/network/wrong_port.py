"""Finds out what listens at an address that does not serve the gRPC API, to tell the user which address does.

A node's Kafka and controller listeners answer an HTTP OPTIONS request with their kind and the node's gRPC address.
Apache Kafka is recognised by its answer to ApiVersions. No login is sent."""

from __future__ import annotations

import asyncio
import logging
import re
import struct
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from typing import Final

from odradek.common.addresses import format_address, split_address

Connect = Callable[[], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]

_ANSWER_BYTES_MAX: Final = 2048
_OPTIONS: Final = b"OPTIONS / HTTP/1.1\r\nhost: odradek\r\nconnection: close\r\n\r\n"
_CORRELATION_ID: Final = b"grpc"
_API_VERSIONS: Final = struct.pack(">ihh4sh", 10, 18, 0, _CORRELATION_ID, -1)
_HEADER: Final = re.compile(r"\r\nodradek-(listener|grpc|internal): ([\w.:%\[\]-]+)(?=\r\n)", re.ASCII)

log = logging.getLogger(__name__)


async def other_listener(address: str, connect: Connect) -> str | None:
    """Say which other listener is at `address`, and what to use instead. None if no such listener answers."""
    usual = format_address(split_address(address)[0], 50051)
    guess = f"use the address of the node's odradek.grpc.listener, usually {usual}"
    answer = await _ask(connect, _OPTIONS)
    if answer.startswith(b"HTTP/1."):
        told = dict(_HEADER.findall(answer.decode("latin-1")))
        if "grpc" in told:
            advice = f"this node serves gRPC at {told['grpc']}"
            if "internal" in told:
                advice += f", and in the network of the nodes at {told['internal']}"
        elif "listener" in told:
            advice = "this node serves no gRPC, so use a broker that has odradek.grpc.listener"
        else:
            advice = guess
        return f"{address} is the {told.get('listener', 'HTTP')} port, not the gRPC port: {advice}"
    if (await _ask(connect, _API_VERSIONS))[4:8] == _CORRELATION_ID:
        return f"{address} is a Kafka port, not the gRPC port: {guess}. Apache Kafka has none"
    return None


async def _ask(connect: Connect, request: bytes) -> bytes:
    """Send a request on a new connection, and return the beginning of the answer; empty if there is none."""
    with suppress(OSError, ValueError):
        reader, writer = await connect()
        with closing(writer):
            writer.write(request)
            return await reader.read(_ANSWER_BYTES_MAX)
    return b""
