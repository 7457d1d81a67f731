"""Acquires the messages of a worker from the leaders of all its partitions, within the worker's credit.

What is acquired must be delivered, because no other worker can have it. So an acquisition reserves that much of the
credit, and must not wait long at one leader while another has messages. The partitions of each leader are grouped into
sources, and only a source that may have messages is asked. These ready sources take turns. All others have a watch.

A busy worker with a single source can miss nothing elsewhere. Its acquisition waits a little in place of a watch,
which saves a round trip. That wait gets every message before the watches of other workers do, so it ends `_TURN_MS`
after the worker became busy. The worker then watches behind the others.

An acquisition is never cancelled while its leader may respond.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.node.calls.consuming import RETRY_PAUSE_S, ConsumeError
from odradek.node.queues.consuming.acquisition import Acquisition
from odradek.node.queues.consuming.leader import Demand
from odradek.node.queues.consuming.leaders import MemberLeaders
from odradek.node.queues.consuming.watches import Watch, Watches
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.state.poison import NO_LAST_ATTEMPTS
from odradek.node.requests.router import after
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.errors import ErrorCode

SOURCE_PARTITIONS_MAX: Final = 32
"""A message costs an acquisition and a watch, and both check all partitions of its source."""
_OPEN_S: Final = 0.5
_TURN_MS: Final = 100
_QUIET_WAIT_MS: Final = 10
"""A leader may report a message that it has yet to read from disk. Without a wait, its watch would wake in a loop."""
_SHARE_MIN: Final = 32
"""Ready leaders get parts of at least this size, or a freed part would be split again, down to a fetch per message.
A small credit is still halved, so that one leader that hangs does not stop the worker."""


@dataclass(slots=True, eq=False)
class PartitionSource:
    """Partitions of one leader that are acquired from and watched together."""

    leader: int
    partitions: tuple[PartitionId, ...]
    is_ready: bool = True
    """Whether it may have messages. It stays so during an acquisition."""
    is_busy: bool = False
    """Whether its last acquisition has brought messages."""
    busy_since_s: float = 0.0
    watch: Watch | None = None

    def cancel_watch(self) -> None:
        if self.watch is not None:
            self.watch.cancel()
            self.watch = None


class WorkerFetcher:
    """Keeps at most one acquisition at each leader. It calls `wake` when the worker should call it again."""

    __slots__ = (
        "_acquisitions",
        "_failure",
        "_leaders",
        "_memory",
        "_pauses",
        "_sources",
        "_wake",
        "_watches",
        "reserved",
    )

    def __init__(
        self,
        leaders: MemberLeaders,
        watches: Watches,
        memory: MemoryLimit,
        wake: Callable[[], None],
    ) -> None:
        self._leaders = leaders
        self._watches = watches
        self._memory = memory
        self._wake = wake
        self._sources: list[PartitionSource] = []
        """In the order of their turns."""
        self._acquisitions: dict[PartitionSource, Acquisition] = {}
        """Those that the worker has not taken."""
        self.reserved = 0
        """The credit of `_acquisitions`."""
        self._pauses: dict[int, asyncio.TimerHandle] = {}
        """The leaders that have just responded with an error."""
        self._failure: ErrorCode | None = None
        """The lasting error of a watch."""

    async def open_sessions(self, leaders: Iterable[int]) -> None:
        """Open the sessions at the leaders that respond at once. Raises ConsumeError if one has no room."""
        for leader in leaders:
            opening = self._leaders.at(leader).open()
            try:
                result = await asyncio.wait_for(opening.wait(), _OPEN_S)
            except TimeoutError:
                continue
            finally:
                opening.abandon()
            if result.error is ErrorCode.SHARE_SESSION_LIMIT_REACHED:
                raise ConsumeError(*result)

    def follow(self, by_leader: dict[int, list[PartitionId]]) -> None:
        """Fetch these partitions from now on."""
        wanted = dict.fromkeys(_split(by_leader))
        kept = []
        for source in self._sources:
            if (source.leader, source.partitions) in wanted:
                del wanted[source.leader, source.partitions]
                kept.append(source)
            else:
                source.cancel_watch()
        self._sources = kept + [PartitionSource(leader, partitions) for leader, partitions in wanted]
        for source, acquisition in self._acquisitions.items():
            if source.leader not in by_leader:
                acquisition.give_up_soon()

    # -- asking

    def fetch(self, room: int, max_bytes: int, credit: int, risk_filter: int) -> None:
        """Acquire up to `room` messages in all from the ready sources, and watch the others."""
        if room < self.reserved:
            self.end_waits()
        if room <= self.reserved:
            return
        occupied = {source.leader for source in self._acquisitions}
        to_ask: dict[int, PartitionSource] = {}
        for source in self._sources:
            if not source.is_ready:
                self._keep_watch(source, risk_filter)
            elif source.leader not in occupied and source.leader not in self._pauses:
                to_ask.setdefault(source.leader, source)
        least = min(_SHARE_MIN, (credit + 1) // 2)
        for served, source in enumerate(to_ask.values()):
            free = room - self.reserved
            share = max(least, free // (len(to_ask) - served))
            if (most := min(free, share)) > 0:
                self._acquire(source, most, max_bytes, self._beside_others(risk_filter))

    def _beside_others(self, risk_filter: int) -> int:
        """Return the risk filter of a further acquisition: only one at a time may bring a suspect's last attempt."""
        for acquisition in self._acquisitions.values():
            if acquisition.demand.risk_filter < NO_LAST_ATTEMPTS:
                return max(risk_filter, NO_LAST_ATTEMPTS)
        return risk_filter

    def _acquire(self, source: PartitionSource, most: int, max_bytes: int, risk_filter: int) -> None:
        demand = Demand(source.partitions, most, max_bytes, self._wait_ms(source), risk_filter)
        acquisition = Acquisition(demand, MemoryClaim(self._memory), self._wake)
        self._acquisitions[source] = acquisition
        self.reserved += most
        self._sources.remove(source)
        self._sources.append(source)
        if self._memory.is_tight:
            acquisition.send_with_room(self._leaders.at(source.leader))
        else:
            acquisition.send(self._leaders.at(source.leader))

    def _wait_ms(self, source: PartitionSource) -> int:
        if not source.is_busy:
            return _QUIET_WAIT_MS
        # An acquisition keeps its reservation of memory while it waits.
        if len(self._sources) > 1 or self._memory.is_tight:
            return 0
        busy_ms = int((after(0) - source.busy_since_s) * 1000)
        return max(0, _TURN_MS - busy_ms)

    def _keep_watch(self, source: PartitionSource, risk_filter: int) -> None:
        """See that a source has a watch which wakes for every message that the worker accepts now."""
        if not source.is_busy:
            # It may have refused a suspect's last attempt. A watch for that would wake again and again.
            risk_filter = self._beside_others(risk_filter)
        if source.watch is None or source.watch.risk_filter > risk_filter:
            source.cancel_watch()
            on_wake = partial(self._on_wake, source)
            source.watch = self._watches.watch(
                self._leaders.member, source.leader, source.partitions, on_wake, risk_filter
            )

    # -- responses

    def _on_wake(self, source: PartitionSource, error: ErrorCode) -> None:
        source.watch = None
        source.is_ready = True
        if _is_lasting(error):
            self._failure = error
        elif error:
            self._pause(source.leader)
        self._wake()

    def take_answered(self) -> Acquisition | None:
        """Remove and return an acquisition that is over. The caller releases its memory. Raises ConsumeError."""
        if self._failure is not None:
            raise ConsumeError(self._failure)
        for source, acquisition in self._acquisitions.items():
            if acquisition.is_over:
                self._learn_from(source, acquisition)
                del self._acquisitions[source]
                self.reserved -= acquisition.demand.most
                return acquisition
        return None

    def _learn_from(self, source: PartitionSource, acquisition: Acquisition) -> None:
        """Decide whether a source is still ready. Raises ConsumeError."""
        result = acquisition.acquired.result
        if not source.is_busy:
            source.busy_since_s = after(0)
        source.is_busy = acquisition.count > 0
        if _is_lasting(result.error):
            raise ConsumeError(*result)
        if result.error and not source.is_busy:
            self._pause(source.leader)
        elif len(self._sources) == 1:
            source.is_ready = source.is_busy
        else:
            source.is_ready = acquisition.count >= acquisition.demand.most

    def _pause(self, leader: int) -> None:
        if leader not in self._pauses:
            self._pauses[leader] = asyncio.get_running_loop().call_later(
                RETRY_PAUSE_S, self._end_pause, leader
            )

    def _end_pause(self, leader: int) -> None:
        del self._pauses[leader]
        self._wake()

    # -- the end

    def stop_watching(self) -> None:
        for source in self._sources:
            source.cancel_watch()

    def end_waits(self) -> None:
        """End the acquisitions that wait for memory or for messages, because the worker wants no more."""
        for source, acquisition in self._acquisitions.items():
            if acquisition.waits_for_memory:
                acquisition.cancel()
            elif acquisition.may_wait:
                acquisition.may_wait = False
                self._leaders.at(source.leader).acquire(Demand(source.partitions, most=0, max_bytes=1))

    async def close(self) -> None:
        """End the member's sessions. What it still holds there counts as not delivered."""
        in_flight = [source for source, acquisition in self._acquisitions.items() if not acquisition.is_over]
        await asyncio.gather(*(leader.close().wait() for leader in self._leaders.used()))
        await asyncio.gather(*map(self._close_again, in_flight))

    async def _close_again(self, source: PartitionSource) -> None:
        """Close a session again. Its end may have overtaken an acquisition, which has then begun another."""
        await self._acquisitions[source].finish()
        await self._leaders.at(source.leader).close().wait()

    def cancel(self) -> None:
        """Give up all acquisitions and watches for good."""
        self.stop_watching()
        self._sources.clear()
        for acquisition in self._acquisitions.values():
            acquisition.cancel()
        self._acquisitions.clear()
        for pause in self._pauses.values():
            pause.cancel()
        self._pauses.clear()


def _split(by_leader: dict[int, list[PartitionId]]) -> Iterator[tuple[int, tuple[PartitionId, ...]]]:
    for leader, partitions in by_leader.items():
        for first in range(0, len(partitions), SOURCE_PARTITIONS_MAX):
            yield leader, tuple(partitions[first : first + SOURCE_PARTITIONS_MAX])


def _is_lasting(error: ErrorCode) -> bool:
    if error is ErrorCode.NONE:
        return False
    return not error.retriable or error is ErrorCode.SHARE_SESSION_LIMIT_REACHED
