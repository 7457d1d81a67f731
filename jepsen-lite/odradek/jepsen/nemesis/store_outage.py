"""An outage of the store of tiered storage."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.jepsen.db.store import Store


class StoreAway:
    """Makes every read and write of the store fail, on all nodes."""

    name = "store-away"

    def __init__(self, store: Store) -> None:
        self._store = store

    def start(self) -> Mapping[str, object]:
        self._store.disconnect()
        return {"nodes": []}

    def stop(self) -> Mapping[str, object]:
        self._store.connect()
        return {"nodes": []}
