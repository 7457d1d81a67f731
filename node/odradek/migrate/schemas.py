"""Copies the source's schema registry, if the operator has named one."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping
from typing import Final

from odradek.client.cli.connecting.registry import open_registry
from odradek.client.schemas.importing import import_schemas
from odradek.client.schemas.registry import RegistryClient
from odradek.migrate.client_properties import tls_context

_PREFIX: Final = "schema.registry."
_REPEAT_S: Final = 30


class MovingSchemas:
    """The registry that `--source-registry` or the client's `settings` name. Raises ConfigError."""

    def __init__(self, options: argparse.Namespace, settings: Mapping[str, str]) -> None:
        own = {
            name.removeprefix(_PREFIX): text for name, text in settings.items() if name.startswith(_PREFIX)
        }
        self._options = options
        self._url = options.source_registry or own.get("url")
        self._tls = tls_context(own) if any(name.startswith("ssl.") for name in own) else None
        self._user_info, self._token = (
            own.get(name, settings.get(name, "")) for name in ("basic.auth.user.info", "bearer.auth.token")
        )
        self._due_s = 0.0

    @property
    def has_source(self) -> bool:
        return bool(self._url)

    async def copy(self, *, dry_run: bool = False, is_final: bool = False) -> list[str]:
        """Copy what is new, unless that was just done, and return notes for the operator. Raises OdradekError."""
        if not self._url:
            return ["schemas are copied only with --source-registry URL"] * dry_run
        if time.monotonic() < self._due_s and not is_final:
            return []
        source = RegistryClient(self._url, user_info=self._user_info, token=self._token, tls=self._tls)
        async with source, await open_registry(self._options) as target:
            done = await import_schemas(source, target, dry_run=dry_run, settings=is_final or not self._due_s)
        self._due_s = time.monotonic() + _REPEAT_S
        return done.warnings + [done.summary(dry_run)] * bool(done.copied or dry_run)
