"""Finds the first record that a group has yet to read in a partition, passing over markers and aborted records.

Without a commit, the node does not know where a consumer began. But wherever that was, it has to read what was written
after it got the partition. So only such a record is *certain* to be unread.

Searches that may need the store of tiered storage run apart from the others, and for a shorter time. If one gets no
result, the metadata gives a lower bound of the age.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.common.slices import Steps, run
from odradek.node.calls import partition_requests
from odradek.node.calls.partition_requests import AskedOffset, ListedOffset, ask_leaders
from odradek.node.history.lag import TopicProgress
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.remote_objects import NO_OBJECTS, RemoteObject
from odradek.node.metadata.tiers import NO_TIER
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.timestamps import LATEST

_STORE_WAIT_S: Final = 0.75


class UnreadSearch(NamedTuple):
    """Asks for the first record among `offsets`. Unless `since_ms` is -1, it begins at the first one of that time."""

    topic: str
    partition: int
    offsets: range
    since_ms: int = -1


class FirstUnread(NamedTuple):
    """The result of a search. The offset is -1 if nothing is unread, and the timestamp if the record has none."""

    offset: int = -1
    timestamp: int = -1

    def age_ms(self, now_ms: int) -> int | None:
        if self.offset < 0:
            return 0
        return None if self.timestamp < 0 else max(0, now_ms - self.timestamp)


SearchResults = dict[UnreadSearch | None, FirstUnread]


def possible_search(progress: TopicProgress, index: int) -> UnreadSearch | None:
    """Return the search for the first record that the lag counts. None if the partition's offsets are not known."""
    unread = progress.unread(index)
    return None if unread is None else UnreadSearch(progress.topic.name, index, unread)


def certain_search(progress: TopicProgress, index: int) -> UnreadSearch | None:
    """Return the search for the first record that is certain to be unread. None if no search can tell."""
    search = possible_search(progress, index)
    if search is None or index in progress.commits:
        return search
    return None if progress.assigned_ms < 0 else search._replace(since_ms=progress.assigned_ms)


async def find_unread(
    router: Router,
    context: RequestContext,
    image: MetadataImage,
    searches: Iterable[UnreadSearch | None],
    deadline_s: float,
    search_s: float = math.inf,
) -> SearchResults:
    """Return the results that the leaders find until `deadline_s`. Requests begin for at most `search_s`."""
    on_disk = _SearchRounds(partition_requests.SEARCHES_MAX)
    # These run side by side at the leader, which finishes them after the request, and remembers the results.
    in_store = _SearchRounds(partition_requests.PARTITIONS_MAX)
    estimates: SearchResults = {}

    def divide() -> Steps[None]:
        for search in searches:
            if search is None:
                yield
                continue
            remote = yield from _first_object(image, search)
            if remote is None:
                on_disk.add(search)
            else:
                in_store.add(search)
                estimates[search] = _estimate(search, remote)
            yield
        yield from on_disk.sort()
        yield from in_store.sort()

    await run(divide())
    store_deadline_s = min(deadline_s, after(_STORE_WAIT_S))
    await asyncio.gather(
        _run_rounds(router, context, image, on_disk, deadline_s, search_s),
        _run_rounds(router, context, image, in_store, store_deadline_s, search_s),
    )
    return estimates | in_store.found | on_disk.found


def _first_object(image: MetadataImage, search: UnreadSearch) -> Steps[RemoteObject | None]:
    """Return the first object of tiered storage that a search may have to read."""
    topic = image.topic(search.topic) if image.remote_storage_url and search.offsets else None
    stored = (
        NO_OBJECTS if topic is None else image.tiers.get((topic.topic_id, search.partition), NO_TIER).stored
    )
    for remote in stored.following(search.offsets.start):
        if remote.max_timestamp >= search.since_ms:
            return remote
        yield
    return None


def _estimate(search: UnreadSearch, remote: RemoteObject) -> FirstUnread:
    return FirstUnread(max(search.offsets.start, remote.base_offset), remote.max_timestamp)


async def _run_rounds(
    router: Router,
    context: RequestContext,
    image: MetadataImage,
    rounds: _SearchRounds,
    deadline_s: float,
    search_s: float,
) -> None:
    async def ask(leader: int, request: ListOffsetsRequest) -> ListOffsetsResponse:
        if after(0) >= stop_s:
            raise NoAnswerError(ErrorCode.REQUEST_TIMED_OUT, "no time is left for more partitions")
        partition_requests.limit_searches(request, deadline_s)
        return await router.attempt(context, request, deadline_s, to=leader)

    def leader_of(topic: str, index: int) -> int | None:
        partition = image.partition(topic, index)
        return None if partition is None else partition.leader

    stop_s = min(deadline_s, after(search_s))
    while rounds.waiting and after(0) < stop_s:
        answers = await ask_leaders(ask, leader_of, rounds.questions(), 0, rounds.searches_max)
        await run(rounds.take(answers))


class _SearchRounds:
    """Runs one search of each partition at a time, because a ListOffsets may name a partition only once."""

    def __init__(self, searches_max: int) -> None:
        self.searches_max = searches_max
        """The most searches in one request."""
        self.found: SearchResults = {}
        self.waiting: dict[tuple[str, int], list[UnreadSearch]] = {}
        self._reached: dict[UnreadSearch, int] = {}  # -1 until its time has been looked up

    def add(self, search: UnreadSearch) -> None:
        if not search.offsets:
            self.found[search] = FirstUnread()
        elif search not in self._reached:
            self._reached[search] = search.offsets.start if search.since_ms < 0 else -1
            self.waiting.setdefault(search[:2], []).append(search)

    def sort(self) -> Steps[None]:
        for some in self.waiting.values():
            # The last runs first. If time runs out, large lags remain, which are hardly all markers.
            some.sort(key=lambda one: (one.since_ms, one.offsets.start))
            yield

    def questions(self) -> Iterable[tuple[str, AskedOffset]]:
        for (topic, index), some in self.waiting.items():
            offset = self._reached[some[-1]]
            timestamp = some[-1].since_ms if offset < 0 else LATEST
            yield topic, AskedOffset(partition_index=index, timestamp=timestamp, unread_from=offset)

    def take(self, answers: dict[tuple[str, int], ListedOffset]) -> Steps[None]:
        while answers:
            key, answer = answers.popitem()
            search = self.waiting[key].pop()
            reached = self._reached[search]
            has_record = reached >= 0 and (answer.timestamp >= 0 or answer.offset == reached)
            if not answer.error_code and (answer.offset < 0 or has_record):
                self.found[search] = FirstUnread(answer.offset, answer.timestamp)
            elif not answer.error_code and reached < answer.offset < search.offsets.stop:
                # The leader has found the time, or has given up after many markers and aborted batches.
                self._reached[search] = answer.offset
                self.waiting[key].append(search)
            if not self.waiting[key]:
                del self.waiting[key]
            yield
