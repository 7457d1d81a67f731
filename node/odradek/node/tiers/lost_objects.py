"""Keeps track of the stored objects that cannot be read, so that an operator learns of them.

An object that is missing, corrupt or archived counts at once. One whose read is denied, fails or gets no answer counts
if that happens again just after the store has answered another request, so an outage names no objects. Each stays
known until it can be read, or is dropped. Nothing here changes the store or the metadata.

A broker forgets its findings when it stops. So a leader searches a partition when it takes it over, and then daily. It
reads the objects that a listing lacks, and a byte of some others, since obstore's listings show neither a storage
class nor a denial. The oldest object is always among those, as the rules of a bucket archive by age.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import OrderedDict
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.object_store.store import ArchivedFileError
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.metadata.remote_objects import ObjectList, RemoteObject
from odradek.node.metadata.tiers import NO_TIER, TierKey
from odradek.node.tiers.cache import ObjectPart, PartCache
from odradek.node.tiers.object_format import CorruptObjectError
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.store_reader import ObjectRange, StoreReader
from odradek.proto import unreadable
from odradek.proto.kafka.messages.tiers import UnreadableOffsets

log = logging.getLogger(__name__)

_SEARCH_INTERVAL_S: Final = 24 * 3600.0
_SAMPLES: Final = 1000
"""The searches of all partitions together try about so many objects that the listings show. Each read is paid for."""
_LISTING_TIMEOUT_S: Final = 300.0
_FAILED_READS_MAX: Final = 32
"""At each check, lost objects are read again in turn, until so many have failed. They may have been put back."""
_OF_WHOLE_OBJECT: Final = (unreadable.MISSING, unreadable.ARCHIVED, unreadable.DENIED)

_Object = tuple[TierKey, RemoteObject]
_ReadError = OSError | CorruptObjectError


class _Finding(NamedTuple):
    """Why an object cannot be read, and the read that has shown it."""

    reason: str
    failed: ObjectPart | ObjectRange
    """A part is verified when it is read again, and a range only has to arrive."""


class LostObjects:
    """The unreadable objects that one broker knows of."""

    def __init__(self, ports: TierPorts, reader: StoreReader, cache: PartCache) -> None:
        self._ports = ports
        self._reader = reader
        self._cache = cache
        self._lost: OrderedDict[_Object, _Finding] = OrderedDict()
        """The one that has failed last is at the end."""
        self._suspects: dict[_Object, ObjectRange] = {}
        self._searched: dict[TierKey, tuple[int, float]] = {}
        """The leader epoch and the time of each partition's last search."""
        self._to_search: dict[TierKey, int] = {}
        self._is_check_due = False
        self._confirming: asyncio.Task[None] | None = None
        self._searching: asyncio.Task[None] | None = None
        self._warnings = RateLimitedLog(log)
        cache.on_lost = self._on_lost
        reader.on_doubt = self._on_doubt
        reader.on_read = self._on_read
        reader.is_unreadable = lambda wanted: (wanted.key, wanted.remote) in self._lost

    def stop(self) -> None:
        for task in self._confirming, self._searching:
            if task is not None:
                task.cancel()

    def report(self) -> Steps[list[UnreadableOffsets]]:
        """Return the offsets that consumers cannot read. Adjacent objects with the same reason share an entry."""
        found: list[UnreadableOffsets] = []
        last_kind = None
        lost = dict(self._lost)
        for key, remote in sorted(lost, key=lambda one: (one[0], one[1].base_offset)):
            yield
            if not self._is_needed(key, remote):
                continue
            reason = lost[key, remote].reason
            if (key, reason) == last_kind and remote.base_offset <= found[-1].end_offset:
                found[-1].end_offset = remote.end_offset
                continue
            last_kind = key, reason
            found.append(
                UnreadableOffsets(
                    topic_id=key[0],
                    partition=key[1],
                    start_offset=remote.base_offset,
                    end_offset=remote.end_offset,
                    object_name=remote.name(*key),
                    reason=reason,
                )
            )
        return found

    def consider(self, key: TierKey, leader_epoch: int) -> None:
        """Search a partition that this broker leads, if that is due."""
        now_s = asyncio.get_running_loop().time()
        epoch, searched_s = self._searched.get(key, (-1, 0.0))
        if epoch == leader_epoch and now_s < searched_s + _SEARCH_INTERVAL_S:
            return
        if self._stored(key):
            self._to_search[key] = leader_epoch
            self._begin_search()
        else:
            self._searched[key] = leader_epoch, now_s

    def check(self) -> None:
        """Read the lost objects again."""
        topics = self._ports.image().topics_by_id
        self._searched = {key: one for key, one in self._searched.items() if key[0] in topics}
        if self._lost:
            self._is_check_due = True
            self._begin_search()

    def _stored(self, key: TierKey) -> ObjectList:
        return self._ports.image().tiers.get(key, NO_TIER).stored

    def _is_needed(self, key: TierKey, remote: RemoteObject) -> bool:
        """Whether an object is still stored. One that was dropped meanwhile is rightly missing."""
        return next(self._stored(key).following(remote.base_offset), None) == remote

    def _add(self, failed: ObjectPart | ObjectRange, error: _ReadError) -> None:
        key, remote = failed.key, failed.remote
        topic = self._ports.image().topics_by_id.get(key[0])
        if topic is None or not self._is_needed(key, remote):
            return
        reason = _reason_for(error)
        if (key, remote) not in self._lost:
            text = "%s-%d: the object %s with the offsets %d to %d cannot be read: %s"
            offsets = remote.base_offset, remote.end_offset - 1
            cause = reason if isinstance(error, FileNotFoundError) else str(error) or reason
            self._warnings.warn(reason, text, topic.name, key[1], remote.name(*key), *offsets, cause)
        self._lost[key, remote] = _Finding(reason, failed)
        self._lost.move_to_end((key, remote))
        if reason in (unreadable.DENIED, unreadable.FAILING):
            self._reader.acquit_store()

    # -- what the reads of consumers show

    def _on_lost(self, part: ObjectPart, error: FileNotFoundError | CorruptObjectError) -> None:
        if isinstance(error, CorruptObjectError):  # the reader has seen only a success
            self._reader.failed_reads += 1
        self._add(part, error)

    def _on_read(self, read: ObjectRange) -> None:
        finding = self._lost.get((read.key, read.remote)) if self._lost else None
        if finding is None:
            return
        is_covered = isinstance(finding.failed, ObjectRange) and read.covers(finding.failed)
        if is_covered or finding.reason in _OF_WHOLE_OBJECT:
            del self._lost[read.key, read.remote]

    def _on_doubt(self, failed: ObjectRange, error: OSError) -> None:
        if isinstance(error, ArchivedFileError):
            self._add(failed, error)
        elif (failed.key, failed.remote) not in self._lost:
            self._suspects.setdefault((failed.key, failed.remote), failed)
            if self._confirming is None or self._confirming.done():
                self._confirming = asyncio.create_task(self._confirm_suspects())

    async def _confirm_suspects(self) -> None:
        try:
            while self._suspects:
                suspect, failed = next(iter(self._suspects.items()))
                if suspect not in self._lost:
                    await self._reader.require_answer()
                    self._note(failed, await self._error_of(failed))
                del self._suspects[suspect]
        except OSError:  # the whole store is away, which the reader reports
            self._suspects.clear()

    # -- the search

    def _begin_search(self) -> None:
        if self._searching is None or self._searching.done():
            self._searching = asyncio.create_task(self._search_all())

    async def _search_all(self) -> None:
        try:
            while self._is_check_due or self._to_search:
                if self._is_check_due:
                    self._is_check_due = False
                    await self._read_again()
                if self._to_search:
                    key, leader_epoch = next(iter(self._to_search.items()))
                    await self._search(key)
                    del self._to_search[key]
                    self._searched[key] = leader_epoch, asyncio.get_running_loop().time()
        except OSError as error:
            self._to_search.clear()  # each is considered again at the next check
            text = "the search for unreadable objects failed, and is repeated: %s"
            self._warnings.warn("search", text, str(error) or "the store has not answered")

    async def _read_again(self) -> None:
        failures = 0
        for (key, remote), finding in list(self._lost.items()):
            if not self._is_needed(key, remote):
                self._lost.pop((key, remote), None)
                await asyncio.sleep(0)
            elif not await self._is_readable(finding.failed):
                failures += 1
                if failures == _FAILED_READS_MAX:
                    return

    async def _search(self, key: TierKey) -> None:
        if not (stored := self._stored(key)):
            return
        await self._try_samples(key, stored)
        folder = stored.first.name(*key).rpartition("/")[0]
        try:
            async with asyncio.timeout(_LISTING_TIMEOUT_S):
                sizes = await self._ports.store.sizes(folder)
        except PermissionError as error:  # no repetition would help, and the other partitions would wait
            self._warnings.warn("listing", "missing objects are not searched for: %s", error)
            return
        for part in await slices.run(_unlisted(key, stored, sizes)):
            if (key, part.remote) not in self._lost:
                await self._is_readable(part)

    async def _try_samples(self, key: TierKey, stored: ObjectList) -> None:
        """Read a byte of objects at even distances, and of each that follows an unreadable one."""
        distance = math.ceil(len(stored) * len(self._ports.image().tiers) / _SAMPLES)
        follows_unreadable = False
        for number, remote in enumerate(stored):
            if (key, remote) in self._lost:
                follows_unreadable = True
            elif follows_unreadable or not number % max(distance, 1):
                first_read = ObjectRange(key, remote, remote.size - remote.trailer_size, 1)
                follows_unreadable = not await self._is_readable(first_read)
            await asyncio.sleep(0)

    async def _is_readable(self, wanted: ObjectPart | ObjectRange) -> bool:
        """Read a part or a range, and note the outcome. Raises OSError if the whole store is away."""
        error = await self._error_of(wanted)
        if error is not None and not isinstance(
            error, FileNotFoundError | ArchivedFileError | CorruptObjectError
        ):
            await self._reader.require_answer()
            error = await self._error_of(wanted)
        self._note(wanted, error)
        return error is None

    async def _error_of(self, wanted: ObjectPart | ObjectRange) -> _ReadError | None:
        try:
            if isinstance(wanted, ObjectPart):
                await self._cache.read_uncached(wanted)
            else:
                await self._reader.try_range(wanted)
        except (OSError, CorruptObjectError) as error:
            return error
        return None

    def _note(self, wanted: ObjectPart | ObjectRange, error: _ReadError | None) -> None:
        finding = self._lost.get((wanted.key, wanted.remote))
        if error is not None:
            self._add(wanted, error)
        elif finding is not None and finding.failed == wanted:  # another part may have failed meanwhile
            del self._lost[wanted.key, wanted.remote]


def _reason_for(error: _ReadError) -> str:
    if isinstance(error, FileNotFoundError):
        return unreadable.MISSING
    if isinstance(error, ArchivedFileError):
        return unreadable.ARCHIVED
    if isinstance(error, PermissionError):
        return unreadable.DENIED
    return unreadable.FAILING if isinstance(error, OSError) else str(error)


def _unlisted(key: TierKey, stored: ObjectList, sizes: dict[str, int]) -> Steps[list[ObjectPart]]:
    """Return the trailers of the objects that a listing lacks, or shows with another size."""
    parts = []
    for remote in stored:
        if sizes.get(remote.name(*key)) != remote.size:
            parts.append(ObjectPart(key, remote))
        yield
    return parts
