"""What a command needs that runs as a service: a connection that waits, output line by line, and an end by SIGTERM."""

from __future__ import annotations

import argparse
import asyncio
import json
import logging
import os
import signal
import sys
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any

from odradek.client.cli.connecting import credentials
from odradek.client.cli.connecting.target import cluster_of
from odradek.client.cli.output.printing import say, show
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.cluster import log as connection_log


def open_connection(options: argparse.Namespace) -> ClusterConnection:
    """Return a connection with all given addresses, also those at which no node listens yet."""
    cluster = cluster_of(options)
    security = credentials.security_of(credentials.settings_of(options, os.environ, cluster.security))
    return ClusterConnection(",".join(cluster.servers), client_id=cluster.client_id, security=security)


def show_line(options: argparse.Namespace, data: dict[str, Any], text: str) -> None:
    """Print one result of many at once: as a line of text or JSON, or as an item of a YAML list."""
    if options.output == "yaml":
        show(options, [data], [])
    else:
        say(json.dumps(data, ensure_ascii=False) if options.output == "json" else text)
    sys.stdout.flush()


async def until_stopped(work: Coroutine[Any, Any, object]) -> None:
    """Run `work`. SIGTERM cancels it, and the call returns when it has cleaned up.

    Meanwhile the connection gives each warning once, and not twice a minute: the service reports each outage itself."""
    told: set[str] = set()

    def is_new(record: logging.LogRecord) -> bool:
        was_told = record.getMessage() in told
        told.add(record.getMessage())
        return not was_told

    connection_log.addFilter(is_new)
    loop = asyncio.get_running_loop()
    task = loop.create_task(work)
    with suppress(NotImplementedError):  # Windows has no SIGTERM
        loop.add_signal_handler(signal.SIGTERM, task.cancel)
    try:
        await task
    except asyncio.CancelledError:
        waiter = asyncio.current_task()
        if waiter and waiter.cancelling():  # by Ctrl-C
            raise
    finally:
        connection_log.removeFilter(is_new)
