"""Makes sure that a broker uses only its cluster's own store, which it knows by a file: the *mark*.

A URL does not identify a store. Another server may have a bucket of the same name, and a folder may be an empty mount
point. Uploads to such a store would free the disks, deletions would count as done, and readers would hear that their
objects are lost. So a store without the mark counts as unavailable.

The mark is named after the random id of a tiered topic, because cluster ids repeat, and another cluster may have left
its own mark. The metadata keeps that id from then on. A store gets the mark only with proof:

* A new store gets it when all live brokers pass the test of `probe` together.
* A store that release 0.6.0 has filled gets it when one of its objects is found there.
* A store that has lost its mark gets it back when two objects of one partition are found there.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

from odradek.common.object_store.store import ArchivedFileError, StoreUnavailableError
from odradek.node.metadata.image import MetadataImage
from odradek.node.tiers.folder_store import TESTED
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.probe import ABSENT, probe_live_brokers
from odradek.node.tiers.row_changes import RowChangeError, RowChanges
from odradek.proto.tier_changes import TierChange

log = logging.getLogger(__name__)

MARKS: Final = "odradek-store-"
"""How the names of marks begin."""
_MARK_TEXT: Final = (
    b"This store has the old records of an Odradek cluster. Its nodes use it only while it has this file.\n"
)
_NAMED_BYTES: Final = 8
"""The name has only a part of the id, so that nobody takes the mark for a file of that topic."""
_SAMPLED_PARTITIONS: Final = 8
_CHECK_TIMEOUT_S: Final = 120.0
_RETRY_S: Final = 30.0
_CHECK_INTERVAL_S: Final = 300.0


class MarkedStore:
    """A `RemoteStore` that raises StoreUnavailableError where the store of `ports` is not the cluster's own."""

    def __init__(self, ports: TierPorts, rows: RowChanges) -> None:
        self._ports = ports
        self._store = ports.store
        self._url = ports.config.remote_storage_url
        self._rows = rows
        self._marking = asyncio.Lock()
        self.problem = ""
        """Why the latest check of the store has failed, or empty."""

    @property
    def waiting_reason(self) -> str:
        return self._store.waiting_reason

    @property
    def refuses_reads(self) -> bool:
        return self._store.refuses_reads

    async def read_part(self, name: str, position: int, size: int) -> bytes:
        try:
            return await self._store.read_part(name, position, size)
        except FileNotFoundError:
            await self._require_mark()
        # The cluster's store may have returned only after the first read.
        return await self._store.read_part(name, position, size)

    async def write(self, name: str, data: bytes | bytearray) -> None:
        await self._require_mark()
        await self._store.write(name, data)
        # The URL may have led elsewhere meanwhile. If it still does, the mark is missing, and otherwise the object is.
        await self._require_mark()
        if not await self._has(name):
            raise StoreUnavailableError(f"{self._url} lacks {name}, which was just written there")

    async def delete(self, name: str) -> None:
        await self._require_mark()
        await self._store.delete(name)
        await self._require_mark()

    async def sizes(self, folder: str) -> dict[str, int]:
        return await self._store.sizes(folder)

    def close(self) -> None:
        self._store.close()

    async def watch(self) -> None:
        """Check the store now and then, so that an operator hears of a problem before an upload or a read does."""
        while True:
            is_settled = await self._check()
            await asyncio.sleep(_CHECK_INTERVAL_S if is_settled else _RETRY_S)

    async def _check(self) -> bool:
        """Check the store, and have the metadata keep its mark. False if that must be repeated soon."""
        try:
            async with asyncio.timeout(_CHECK_TIMEOUT_S):
                if not self._ports.image().needs_store():
                    await self._has(ABSENT)  # shows wrong keys and a missing bucket
                    self.problem = ""
                    return True
                mark_id = await self._require_mark()
        except OSError as error:
            self._on_problem(str(error) or "the store has not answered")
            return False
        if not self._ports.image().store_mark:
            with suppress(RowChangeError):  # a controller of release 0.6.0 keeps no mark
                await self._rows.make((mark_id, 0), TierChange.MARK)
        return bool(self._ports.image().store_mark)

    def _on_problem(self, problem: str) -> None:
        if not self.problem:
            log.warning("tiered storage cannot use %s: %s", self._url, problem)
        self.problem = problem

    async def _require_mark(self) -> bytes:
        """Return the id of the mark once the store has that. Raises OSError."""
        mark_id = _mark_id(self._ports.image())
        name = f"{MARKS}{mark_id[:_NAMED_BYTES].hex()}"
        if not await self._has(name):
            async with self._marking:
                await self._mark(name)
        self.problem = ""
        return mark_id

    async def _mark(self, name: str) -> None:
        if await self._has(name):  # another task has written it meanwhile
            return
        if doubt := await self._doubt():
            problem = (
                f"{self._url} lacks this cluster's mark, the file {name}, and {doubt}."
                " It is another store of that name, or its volume is not mounted"
            )
            self._on_problem(problem)
            raise StoreUnavailableError(problem)
        await self._store.write(name, _MARK_TEXT)

    async def _doubt(self) -> str:
        """Return why a store without the mark may be another one, or empty if it is proven to be the cluster's own."""
        image = self._ports.image()
        if image.store_mark:
            # One object proves too little: an upload may have reached another store, and its repetition the right one.
            for oldest, newest in _oldest_and_newest(image, objects_min=2):
                if await self._has(oldest) and await self._has(newest):
                    return ""
            return "its objects do not show that it is the right one"
        if samples := _oldest_and_newest(image, objects_min=1):
            for name in chain(*samples):
                if await self._has(name):
                    return ""
            return f"objects such as {samples[0][0]}"
        if Path(self._url).is_absolute() and not await self._has(TESTED):
            return f"the file {TESTED}"
        problem = (await probe_live_brokers(self._ports.router, image, self._ports.random)).problem
        return problem and f"fails the brokers' test ({problem})"

    async def _has(self, name: str) -> bool:
        try:
            await self._store.read_part(name, 0, 1)
        except FileNotFoundError:
            return False
        except ArchivedFileError:
            pass
        return True


def _mark_id(image: MetadataImage) -> bytes:
    """Return the id in the mark's name. Until the metadata has one, all brokers choose the same."""
    if image.store_mark:
        return image.store_mark
    ids = [topic.topic_id for topic in image.topics_by_id.values() if image.is_tiered(topic.name)]
    ids = ids or [topic_id for topic_id, _ in image.tiers]
    if not ids:
        raise StoreUnavailableError("no topic has tiered storage any more")
    return min(ids)


def _oldest_and_newest(image: MetadataImage, *, objects_min: int) -> list[tuple[str, str]]:
    """Return the names of the oldest and the newest object of a few partitions, since the store may have lost some."""
    with_objects = ((key, row.stored) for key, row in image.tiers.items() if len(row.stored) >= objects_min)
    return [
        (stored.first.name(*key), stored.last.name(*key))
        for key, stored in islice(with_objects, _SAMPLED_PARTITIONS)
    ]
