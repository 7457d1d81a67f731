"""Makes a test broker the cluster of the clients that have no address."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def default_cluster(servers: str) -> Iterator[None]:
    """Set ODRADEK_SERVER, which also overrides the current profile, and hide the variables of a login."""
    from odradek.client.connecting.credentials import SETTINGS
    from odradek.client.sync.background import forget_default_cluster

    names = [f"ODRADEK_{name.upper()}" for name in ("server", *SETTINGS)]
    forget_default_cluster()
    hidden = {name: os.environ.pop(name) for name in names if name in os.environ}
    os.environ["ODRADEK_SERVER"] = servers
    try:
        yield
    finally:
        for name in names:
            os.environ.pop(name, None)
        os.environ.update(hidden)
        forget_default_cluster()
