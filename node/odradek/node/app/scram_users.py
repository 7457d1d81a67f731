"""The SCRAM users: those of the metadata log, and those that count before it has any.

The users of `odradek.scram.users` count until the log has a user, and the active controller writes them there.

A node that starts needs other nodes to learn what its log has committed, and they must log in first. Until then its
controller listener accepts the node's own login, the users that it has read so far, and those of the setting. The
other listeners accept no SCRAM user, so an old password in the setting does not open them.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Mapping

from odradek.node.app.data_format import DataFormat
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.controller.controller import Controller, ControllerError
from odradek.node.controller.metadata_records import Result
from odradek.node.controller.tables import ScramRecord
from odradek.node.security import own_login, scram
from odradek.node.security.scram import Credential, Mechanism
from odradek.storage.repeats import Repeats

log = logging.getLogger(__name__)


class ScramUsers:
    def __init__(self, config: NodeConfig, controller: Controller, data_format: DataFormat) -> None:
        """Raises ConfigError."""
        self._config = config
        self._controller = controller
        self._data_format = data_format
        try:
            self._first = _rows(scram.parse_users(str(config.value("odradek.scram.users") or "")))
        except ValueError as error:
            raise ConfigError(f"odradek.scram.users: {error}") from None
        self._own: dict[str, dict[str, ScramRecord]] = {}
        """By controller listener."""
        self._model = Credential(scram.ITERATIONS_MIN, os.urandom(24), b"", os.urandom(32))
        self._is_current = False
        self._writing: asyncio.Task[None] | None = None
        self._failures = Repeats(log)
        controller.subscribe(self.on_current)

    @property
    def all(self) -> Mapping[str, ScramRecord]:
        return self._controller.image.scram or self._first

    def prepare(self, listener: str) -> None:
        """Raises ConfigError."""
        config = self._config
        if listener in config.controller_listener_names:
            mechanism = scram.MECHANISMS.get(str(config.value(own_login.mechanism_setting(config, listener))))
            own = mechanism and own_login.name_and_password(config, listener, mechanism.name)
            self._own[listener] = (
                _rows({(own[0], mechanism): mechanism.derive(own[1])}) if mechanism and own else {}
            )

    def credential(self, listener: str, user: str, mechanism: Mechanism) -> Credential:
        """A decoy for a user who has none."""
        sources = [self.all]
        if not self._is_current:
            sources = [self._own[listener], self.all, self._first] if listener in self._own else []
        found = (_credential(users[user], mechanism) for users in sources if user in users)
        return next(filter(None, found), None) or self.decoy(user, mechanism)

    def decoy(self, user: str, mechanism: Mechanism) -> Credential:
        """Made from a stored credential, so that all nodes show the same salt, as they do for a real user."""
        row = next(iter(self.all.values()), None)
        return mechanism.decoy(user, _credential(row) or self._model if row else self._model)

    def on_current(self, *_: object) -> None:
        """The image is that of the cluster."""
        self._is_current = True
        if self._controller.image.scram:
            self._first = {}
        elif self._first and self._controller.is_active and (self._writing is None or self._writing.done()):
            self._writing = asyncio.create_task(self._try_to_write())

    async def write_first(self) -> None:
        """Raises ControllerError."""
        if self._first:
            await self._data_format.require_tables()
            await self._controller.run(
                lambda image: Result([] if image.scram else [*self._first.values()], None)
            )

    def stop(self) -> None:
        self._first = {}
        if self._writing is not None:
            self._writing.cancel()

    async def _try_to_write(self) -> None:
        try:
            await self.write_first()
        except ControllerError as error:
            self._failures.warn("", "the users of odradek.scram.users are not stored yet: %s", error)


def _rows(credentials: Mapping[tuple[str, Mechanism], Credential]) -> dict[str, ScramRecord]:
    rows: dict[str, ScramRecord] = {}
    for (user, mechanism), credential in credentials.items():
        stored = ScramRecord.Credential(mechanism=mechanism.number, **vars(credential))
        rows.setdefault(user, ScramRecord(user=user)).credentials.append(stored)
    return rows


def _credential(row: ScramRecord, mechanism: Mechanism | None = None) -> Credential | None:
    for one in row.credentials:
        if mechanism is None or one.mechanism == mechanism.number:
            return Credential(one.iterations, bytes(one.salt), bytes(one.stored_key), bytes(one.server_key))
    return None
