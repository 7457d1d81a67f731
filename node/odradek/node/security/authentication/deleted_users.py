"""Tells the open logins of a SCRAM user when that user is deleted, so that they end.

Each node finds a deletion in its own metadata, so a node that was unreachable ends its logins when it catches up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from odradek.node.controller.controller import Controller
from odradek.node.metadata.image import MetadataImage
from odradek.node.security.authentication.scram_users import ScramUsers

OnDeleted = Callable[[], None]


class DeletedUsers:
    """Calls each watcher of a user once, when the user's last SCRAM credential is deleted."""

    def __init__(self, users: ScramUsers, controller: Controller) -> None:
        self._users = users
        self._rows: object = None
        self._watchers: dict[str, dict[OnDeleted, None]] = {}
        """By user, an ordered set that is never empty."""
        controller.subscribe(self._on_image)

    def watch(self, user: str, on_deleted: OnDeleted) -> None:
        assert self._users.exists(user), user
        self._watchers.setdefault(user, {})[on_deleted] = None

    def unwatch(self, user: str, on_deleted: OnDeleted) -> None:
        watchers = self._watchers.get(user, {})
        watchers.pop(on_deleted, None)
        if not watchers:
            self._watchers.pop(user, None)

    async def until_deleted(self, user: str) -> None:
        if not self._users.exists(user):
            return
        is_deleted = asyncio.Event()
        self.watch(user, is_deleted.set)
        try:
            await is_deleted.wait()
        finally:
            self.unwatch(user, is_deleted.set)

    def _on_image(self, _delta: object, image: MetadataImage) -> None:
        if image.scram is self._rows:
            return
        self._rows = image.scram
        deleted = [user for user in self._watchers if not self._users.exists(user)]
        for user in deleted:
            for on_deleted in self._watchers.pop(user):
                on_deleted()
