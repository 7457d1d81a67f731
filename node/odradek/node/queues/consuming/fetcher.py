"""Acquires the messages of a Receive stream from the partitions' leaders, within the stream's credit.

What is acquired must be delivered, because no other worker can have it. So each ShareFetch that may acquire records
reserves that much of the credit, and a credit of 1 cannot wait at two leaders. It waits at one, the *home*. Each other
leader has a *watch*: a ShareFetch for no records, which is answered when some are ready. While another leader than the
home is ready, no acquisition waits, and the ready leaders take turns.

An acquisition is never cancelled while its leader may answer. A watch takes it back, because a member's next ShareFetch
displaces the one that waits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, Final

from odradek.node.gateway.consume.fetcher import RECORD_COPIES, TIMEOUT_S, WAIT_MS
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S, RETRY_PAUSE_S, ConsumeError
from odradek.node.queues.consuming.held import PartitionId
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.state.suspects import HARMLESS, NO_TRIALS, TAKES_ALL
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareFetchRequest, ShareFetchResponse

ANY_EPOCH: Final = 1
"""An unordered request may have any session epoch above 0."""
CLOSE: Final = -1
RECORD_LIMIT: Final = 1
_BRIEF_WAIT_MS: Final = 500
_SHARE_MIN: Final = 32
"""Ready leaders get parts of at least this size, or a freed part would be split again, down to a fetch per message.
A small credit is still halved, so that one leader that hangs does not stop the worker."""
_LATE_S: Final = 1.0
"""How long a closing stream waits for an acquisition that the end of its session has not ended."""


@dataclass(slots=True, eq=False)
class Acquisition:
    """A ShareFetch that reserves `most` of the credit, with the memory claim for its response."""

    leader: int
    most: int
    waits: bool
    claim: MemoryClaim
    caution: int
    task: asyncio.Task[ShareFetchResponse] = field(init=False)
    answered_s: float = 0.0
    give_up: asyncio.TimerHandle | None = None
    """Set once it is being taken back."""
    parts: list[tuple[PartitionId, ShareFetchResponse.PartitionData]] = field(default_factory=list)
    """What the response has acquired. `count` is the number of these offsets, and `risk` the highest among them."""
    count: int = 0
    risk: int = HARMLESS

    def on_response(self, response: ShareFetchResponse) -> None:
        self.answered_s, size = after(0), 0
        for topic in response.responses:
            for one in topic.partitions:
                if one.acquired_records:
                    self.parts.append(((topic.topic_id, one.partition_index), one))
                    self.risk, size = max(self.risk, one.risk), size + len(one.records or b"")
                for acquired in one.acquired_records:
                    self.count += acquired.last_offset + 1 - acquired.first_offset
        self.claim.hold(RECORD_COPIES * size)


@dataclass(slots=True, eq=False)
class _LeaderSession:
    """What a stream does at one leader."""

    node_id: int
    partitions: list[PartitionId] = field(default_factory=list)
    topics: list[ShareFetchRequest.FetchTopic] = field(default_factory=list)
    """The partitions in the form of a ShareFetch, built once for all requests."""
    is_ready: bool = False
    """The leader has said that it has records, or has filled the last acquisition."""
    retry_at_s: float = 0.0
    acquisition: Acquisition | None = None
    watch: asyncio.Task[ShareFetchResponse] | None = None


class ShareFetcher:
    """Keeps at most one acquisition and one watch at each leader. The worker says when to send them."""

    def __init__(self, member: ShareMember, memory: MemoryLimit, wake: Callable[[], None]) -> None:
        self._member = member
        self._memory = memory
        self._wake = wake
        self._loop = asyncio.get_running_loop()
        self._sessions: dict[int, _LeaderSession] = {}
        """In the order of their turns. One stays after it has lost its partitions, so that it is closed."""
        self._home: _LeaderSession | None = None
        self._caution = TAKES_ALL
        self.reserved = 0
        """The credit of the acquisitions that the worker has not taken."""

    def follow(self, by_leader: dict[int, list[PartitionId]]) -> None:
        """Fetch these partitions from now on. The first leader is the home."""
        for node_id in by_leader.keys() - self._sessions.keys():
            self._sessions[node_id] = _LeaderSession(node_id)
        self._home = next((self._sessions[node_id] for node_id in by_leader), None)
        for session in self._sessions.values():
            if (partitions := by_leader.get(session.node_id, [])) != session.partitions:
                session.partitions, session.is_ready = partitions, False
                session.topics = fetch_topics(partitions)
                self._ask_anew(session)

    def set_caution(self, caution: int) -> None:
        if caution != self._caution:
            self._caution = caution
            for session in self._sessions.values():
                self._ask_anew(session)

    def _ask_anew(self, session: _LeaderSession) -> None:
        if session.watch is not None:
            session.watch.cancel()
            session.watch = None
        if session.acquisition is not None:
            self._take_back(session.acquisition, REQUEST_TIMEOUT_S if session.partitions else _LATE_S)

    def take_answered(self) -> Acquisition | None:
        """Remove and return an acquisition that has ended. The caller releases its claim. Raises ConsumeError."""
        for session in self._sessions.values():
            if session.watch is not None and session.watch.done():
                response, session.watch = session.watch.result(), None
                session.is_ready |= any(one.has_records for one in _parts(response))
                self._check(session, response, is_useful=session.is_ready)
            if (acquisition := session.acquisition) is not None and acquisition.task.done():
                if not acquisition.task.cancelled():
                    self._check(session, acquisition.task.result(), is_useful=acquisition.count > 0)
                session.acquisition, session.is_ready = None, acquisition.count >= acquisition.most
                self.reserved -= acquisition.most
                if acquisition.give_up is not None:
                    acquisition.give_up.cancel()
                return acquisition
        return None

    def _check(self, session: _LeaderSession, response: ShareFetchResponse, *, is_useful: bool) -> None:
        """Raise for an error that lasts. After another, pause unless the response has brought something."""
        parts: list[Any] = [response, *_parts(response)]
        for part in parts:
            if part.error_code:
                error = ErrorCode(part.error_code)
                if not error.retriable or error is ErrorCode.SHARE_SESSION_LIMIT_REACHED:
                    raise ConsumeError(error, part.error_message)
                if not is_useful:
                    session.retry_at_s = after(RETRY_PAUSE_S)
        if session.retry_at_s:
            self._loop.call_at(session.retry_at_s, self._end_pause, session)

    def _end_pause(self, session: _LeaderSession) -> None:
        session.retry_at_s = 0.0
        self._wake()

    def send_fetches(self, room: int, max_bytes: int, credit: int = 0) -> None:
        """Acquire up to `room` messages in all, and take back what is reserved beyond that."""
        if not (room or self.reserved):
            return
        usable = [
            one
            for one in self._sessions.values()
            if (one.partitions or one.acquisition) and not one.retry_at_s
        ]
        # An acquisition that waits cannot reserve memory first.
        may_wait = not self._memory.is_tight and not any(
            one.is_ready and one is not self._home for one in usable
        )
        for session in usable:
            if (acquisition := session.acquisition) is None:
                needs_watch = room > 0 and not session.is_ready and not (may_wait and session is self._home)
            else:
                if self.reserved > room or not may_wait:
                    self._take_back(acquisition, REQUEST_TIMEOUT_S)
                needs_watch = acquisition.waits and acquisition.give_up is not None
            if needs_watch and session.watch is None:
                session.watch = self._start(
                    self._fetch(session.node_id, self._request(session, 0, WAIT_MS, 1))
                )
        takers = [
            one
            for one in usable
            if one.acquisition is None and (one is self._home if may_wait else one.is_ready)
        ]
        for position, session in enumerate(takers):
            free, least = room - self.reserved, min(_SHARE_MIN, (credit + 1) // 2)
            if (most := min(free, max(least, free // (len(takers) - position)))) > 0:
                # Only one at a time may bring a trial. The others wait briefly, or they would overlook one.
                is_second = any(one.acquisition and one.acquisition.caution < NO_TRIALS for one in usable)
                caution = max(self._caution, NO_TRIALS if is_second else TAKES_ALL)
                acquisition = Acquisition(session.node_id, most, may_wait, MemoryClaim(self._memory), caution)
                wait_ms = 0 if not may_wait else _BRIEF_WAIT_MS if is_second else WAIT_MS
                request = self._request(session, most, wait_ms, max_bytes)
                request.caution = caution
                acquisition.task = self._start(self._acquire(acquisition, request))
                session.acquisition = acquisition
                self.reserved += most
                self._sessions[session.node_id] = self._sessions.pop(session.node_id)

    def _take_back(self, acquisition: Acquisition, timeout_s: float) -> None:
        """Have the next `send_fetches` displace an acquisition, and do without its leader's answer after a time."""
        if acquisition.give_up is None:
            acquisition.give_up = self._loop.call_later(timeout_s, acquisition.task.cancel)

    def _start(self, work: Coroutine[Any, Any, ShareFetchResponse]) -> asyncio.Task[ShareFetchResponse]:
        task = self._loop.create_task(work)
        task.add_done_callback(lambda _: self._wake())
        return task

    def _request(self, session: _LeaderSession, most: int, wait_ms: int, max_bytes: int) -> ShareFetchRequest:
        return ShareFetchRequest(
            share_session_epoch=ANY_EPOCH,
            caution=self._caution,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=max_bytes,
            max_records=most,
            batch_size=most,
            share_acquire_mode=RECORD_LIMIT,
            topics=session.topics,
        )

    async def _acquire(self, acquisition: Acquisition, request: ShareFetchRequest) -> ShareFetchResponse:
        if self._memory.is_tight:
            await acquisition.claim.reserved(RECORD_COPIES * request.max_bytes, "own share fetch")
        response = await self._fetch(acquisition.leader, request)
        acquisition.on_response(response)
        return response

    async def _fetch(self, leader: int, request: ShareFetchRequest) -> ShareFetchResponse:
        try:
            timeout_s = TIMEOUT_S if request.max_wait_ms else REQUEST_TIMEOUT_S
            response: ShareFetchResponse = await self._member.ask(leader, request, timeout_s)
        except NoAnswerError as failure:
            return ShareFetchResponse(error_code=failure.error, error_message=str(failure))
        return response

    async def close(self) -> None:
        """End the member's sessions. What it still holds there counts as not delivered."""
        await asyncio.gather(*map(self._close, sorted(self._member.asked)))

    async def _close(self, leader: int) -> None:
        await self._member.touch(leader, CLOSE)
        acquisition = self._sessions[leader].acquisition if leader in self._sessions else None
        if acquisition is not None and not acquisition.task.done():
            # The end of the session may have overtaken it, and it has then begun another one.
            await asyncio.wait([acquisition.task], timeout=_LATE_S)
            await self._member.touch(leader, CLOSE)

    def cancel(self) -> None:
        """Give up all requests for good."""
        sessions, self._sessions, self._home = self._sessions, {}, None
        for session in sessions.values():
            if session.watch is not None:
                session.watch.cancel()
            if session.acquisition is not None:
                session.acquisition.task.cancel()
                session.acquisition.claim.release()


def fetch_topics(partitions: list[PartitionId]) -> list[ShareFetchRequest.FetchTopic]:
    topics = {topic_id: ShareFetchRequest.FetchTopic(topic_id=topic_id) for topic_id in dict(partitions)}
    for topic_id, index in partitions:
        topics[topic_id].partitions.append(ShareFetchRequest.FetchPartition(partition_index=index))
    return list(topics.values())


def _parts(response: ShareFetchResponse) -> list[ShareFetchResponse.PartitionData]:
    return [one for topic in response.responses for one in topic.partitions]
