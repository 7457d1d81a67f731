"""Asks a worker for its health. A container runs this every few seconds, so it imports nothing of the client."""

from __future__ import annotations

import argparse
from contextlib import closing, suppress
from typing import Final, NamedTuple

from odradek.client.cli import exits
from odradek.common.addresses import format_address, is_wildcard, split_address

PATH: Final = "/health"
_ANSWER_S: Final = 5.0
"""How long to wait for the worker, which gives its node less time."""


class HealthAddress(NamedTuple):
    """Where a worker answers health checks. An empty host stands for every address of the machine."""

    host: str
    port: int

    def __str__(self) -> str:
        return format_address(self.host, self.port)


def health_address(text: str) -> HealthAddress:
    """Parse the value of `--health` or `--check-health`."""
    with suppress(ValueError):
        address = HealthAddress(*split_address(text))
        if address.port:
            return address
    raise argparse.ArgumentTypeError(
        f"expected HOST:PORT, or :PORT for every address of this machine, not {text!r}"
    )


def check_health(address: HealthAddress) -> None:
    """Return if the worker can receive. Otherwise raise CommandError with exit code 1, Docker's "unhealthy"."""
    from http.client import HTTPConnection, HTTPException

    host = "localhost" if is_wildcard(address.host) else address.host
    try:
        with closing(HTTPConnection(host, address.port, timeout=_ANSWER_S)) as connection:
            connection.request("GET", PATH)
            response = connection.getresponse()
            text = response.read().decode(errors="replace").strip()
    except TimeoutError:
        raise exits.CommandError(
            f"the worker at {address} has not answered in {_ANSWER_S:g} s: a handler may block its event loop"
        ) from None
    except (OSError, HTTPException) as error:
        raise exits.CommandError(f"no worker answers at {address}: {error}") from None
    if response.status != 200:
        raise exits.CommandError(f"the worker at {address} cannot receive: {text}")
