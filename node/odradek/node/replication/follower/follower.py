"""The replica fetchers, which send long-polling Fetch requests to each leader and append what it returns.

A fetcher sends a Fetch, passes the records to the logs (`catch_up`), waits until they are on disk, and sends the next
Fetch. So its fetch offset tells the leader what this broker has on disk. Callbacks drive this round, so read them
in this order: `_fetch`, `_on_response`, `_apply_records`, `_on_durable`.

* Each log directory has fetchers of its own, so a slow disk delays only the partitions on it.
* The *main* fetcher has the partitions that keep up. One that lags moves to another fetcher (`fetcher_kinds`), but
  only between two requests. Otherwise its fetch offsets could reach the leader out of order, and the high watermark
  would stand still.
* A partition whose log is truncated, or must wait for a sync before an append, is *set aside*: it leaves the fetch
  session while that work runs in the background, and the other partitions go on.
* When the metadata names another leader, the partition moves at once. Late responses of the old leader are ignored.
* An unreachable leader is retried as long as it leads anything, and `on_leader_unreachable` is called.

Source: Kafka's ReplicaFetcherThread and AbstractFetcherThread, for the rules.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from inspect import GEN_RUNNING, getgeneratorstate
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps, Wait
from odradek.node.net.peer import PeerChannel, Peers
from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.config import ReplicationConfig
from odradek.node.replication.follower.catch_up import ApplyResult, CatchUp
from odradek.node.replication.follower.fetcher_kinds import (
    HAND_OVER_MS,
    NEW_LOGS_MAX,
    FetcherKind,
    LaggingPace,
)
from odradek.node.replication.follower.replica_fetch import (
    FETCH_VERSION,
    LIST_OFFSETS_VERSION,
    FetchResponse,
    ListedOffset,
    ListOffsetsResponse,
    fetch_request,
    list_offsets_request,
    listed_offset,
)
from odradek.node.replication.follower.session_handler import FetchSessionHandler, FetchState
from odradek.node.replication.follower.truncation import TruncationBackoff
from odradek.node.replication.throttle import ReplicationThrottle
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import DecodeError, decoder_of
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.timestamps import EARLIEST_LOCAL, LATEST
from odradek.storage.log.leader_epoch_cache import EpochEndOffset
from odradek.storage.log.purge_point import PurgePoint

log = logging.getLogger(__name__)

_RETRY_MS_MIN: Final = 20
_UNPAUSED_PARTITIONS: Final = 3
_BULK_FROM: Final = 32
"""After this many logs of one response, the fsyncs of the others get a lower priority than small writes."""
_SESSION_ERRORS: Final = frozenset(
    (
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    )
)
_STALE_METADATA_ERRORS: Final = frozenset(
    (
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
    )
)
"""These errors are expected while leader and follower have different metadata."""


@dataclass(frozen=True, slots=True)
class FollowerPorts:
    """The settings, connections and callbacks that all replica fetchers of a broker share."""

    node_id: int
    broker_epoch: Callable[[], int]
    peers: Peers
    memory: MemoryLimit
    config: ReplicationConfig
    catch_up: CatchUp
    throttle: ReplicationThrottle
    monotonic: Callable[[], int]
    on_leader_unreachable: Callable[[int], None]


class LeaderFetchers:
    """The three fetchers, one of each `FetcherKind`, for one leader and one local log directory."""

    def __init__(self, node_id: int, ports: FollowerPorts, wait_ms_max: int | None) -> None:
        self.node_id = node_id
        self.wait_ms_max = wait_ms_max
        """If set, a cap on `max_wait_ms`, so that partitions that are about to be added need not wait long."""
        self.refusals = RateLimitedLog(log)
        self.after_main: dict[ReplicaFetcher, None] | None = None
        """While the main fetcher's request may take long: the other fetchers that wait for its response. Their Fetch
        may add a partition to the ISR, which the main fetcher must then take over soon."""
        self.by_kind = [ReplicaFetcher(self, kind, ports) for kind in FetcherKind]

    def __len__(self) -> int:
        return sum(map(len, self.by_kind))

    def stop(self) -> None:
        self.after_main = None
        while self.by_kind:
            self.by_kind.pop().stop()


class ReplicaFetcher:
    """Fetches a set of partitions from one leader in one fetch session."""

    def __init__(self, source: LeaderFetchers, kind: FetcherKind, ports: FollowerPorts) -> None:
        self.leader_id = source.node_id
        self._source = source
        self._kind = kind
        self._ports = ports
        config = ports.config
        self.session = FetchSessionHandler(config.fetch_wait_ms_max, config.backoff_ms_max)
        self._pace = LaggingPace(config.response_bytes_max) if kind is FetcherKind.LAGGING else None
        self._partitions: dict[FetchState, LocalPartition] = {}
        self._states: dict[LocalPartition, FetchState] = {}
        self._unsynced: dict[LocalPartition, None] = {}  # the next Fetch waits for their syncs
        self._aside: dict[LocalPartition, Steps[ApplyResult]] = {}  # with their background work
        self._unsaved_starts: dict[LocalPartition, int] = {}
        """The log start offsets that are being made durable. Only then is the leader told of them."""
        self._claim = MemoryClaim(ports.memory)
        """Counts responses against the memory limit without waiting, as Produce requests holding it may need them."""
        self._channel = PeerChannel(
            ports.peers, self.leader_id, ApiKey.FETCH, FETCH_VERSION, config.request_timeout_ms, self._claim
        )
        self._is_main = kind is FetcherKind.MAIN
        self._sent_broker_epoch = -1
        self._pause_ms = _RETRY_MS_MIN
        self._is_stopped = False
        self._is_busy = False
        """Whether a request, its response or a pause is under way. Each ends with `_resume`."""
        self._is_unanswered = False
        """Whether the last Fetch has no response yet, or has failed."""
        self._responses = 0
        self._timer: asyncio.Handle | None = None
        self._applying: asyncio.Future[None] | None = None
        self._finding_ranges: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._states)

    @property
    def is_waiting(self) -> bool:
        """Whether the fetcher waits for its leader, and not for this node's disk or a throttle."""
        return self._is_busy and self._is_unanswered

    @property
    def progress(self) -> tuple[int, int]:
        """A value that changes whenever bytes of a response arrive."""
        return self._responses, self._claim.size

    def follow(
        self, partition: LocalPartition, followed: FetchState, first: Steps[ApplyResult] | None = None
    ) -> None:
        """Fetch the partition from its log end offset on, once `first` has run and the log is on disk."""
        self._states[partition] = followed
        self._partitions[followed] = partition
        self.session.add(followed)
        partition.on_durable = self._on_durable
        if first is None:
            self._report_when_durable(partition, followed)
        else:
            self._set_aside(partition, followed, first)
        self._fetch_soon()

    def unfollow(self, partition: LocalPartition) -> None:
        followed = self._states.pop(partition, None)
        if followed is not None:
            del self._partitions[followed]
            self.session.remove(followed)
            partition.on_durable = None
            self._unsaved_starts.pop(partition, None)
            self._abandon(partition)
            self._unsynced.pop(partition, None)
            self._fetch_soon()

    def stop(self) -> None:
        self._is_stopped = True
        self._is_busy = True
        for pending in self._timer, self._applying, self._finding_ranges:
            if pending is not None:
                pending.cancel()
        # They refer to this object.
        self._timer = None
        self._applying = None
        self._finding_ranges = None
        self._channel.reset()
        self._claim.release()
        self._unsynced.clear()
        for partition in list(self._aside):
            self._abandon(partition)

    def end_delay(self, partition: LocalPartition) -> None:
        followed = self._states.get(partition)
        if followed is not None and followed.is_delayed:
            self._report_when_durable(partition, followed)
            self._fetch_soon()

    # -- durability

    def _on_durable(self, partition: LocalPartition) -> None:
        """Ask for more of the partition, if all of its log is on disk now."""
        offsets = partition.log.offsets
        if partition in self._unsynced and offsets.log_end <= offsets.acknowledgeable_end:
            del self._unsynced[partition]
            self._report(partition, self._states[partition])
            self._fetch()

    def _report_when_durable(self, partition: LocalPartition, followed: FetchState) -> None:
        """Report the log's end if it is on disk. Otherwise hold the next Fetch until `_on_durable` reports it."""
        if partition.log.log_end_offset <= partition.log.offsets.acknowledgeable_end:
            self._report(partition, followed)
        else:
            self.session.hold(followed)
            self._unsynced[partition] = None

    def _report(self, partition: LocalPartition, followed: FetchState) -> None:
        """Put the log's end into the next Fetch, which tells the leader that the records below it are safe here."""
        if followed.kind is not self._kind:
            self.unfollow(partition)
            self._source.by_kind[followed.kind].follow(partition, followed)
            return
        store = partition.log
        end = store.log_end_offset  # 0 if the log cannot be loaded, when its `offsets` are stale
        start = store.durable_start_offset if store.offsets.log_start else 0
        if start < store.offsets.log_start and partition not in self._unsaved_starts:
            self._unsaved_starts[partition] = store.offsets.log_start
            slices.later(store.save_start_offset())
        self.session.set_position(followed, partition.replica.leader_epoch, end, store.latest_epoch, start)
        until_ms = followed.held_until_ms
        if self._ports.throttle.is_set:
            until_ms = max(until_ms, self._ports.throttle.ask_at_ms(partition))
        if until_ms and until_ms > self._ports.monotonic():
            self.session.delay(followed, until_ms)

    def _report_saved_starts(self) -> None:
        """Report the log start offsets that have become durable.

        It runs between two requests, because a new position makes the fetcher ignore the pending response."""
        for partition in [unsaved for unsaved in self._unsaved_starts if unsaved not in self._aside]:
            start = min(self._unsaved_starts[partition], partition.log.log_start_offset)
            if partition.log.durable_start_offset >= start:
                del self._unsaved_starts[partition]
                self._report(partition, self._states[partition])

    # -- the round

    def _fetch(self) -> None:
        """Send the next Fetch, unless it has to wait. Whatever it waits for calls this again."""
        source = self._source
        ports = self._ports

        # Wait for the last round and its syncs, and for a long poll of the main fetcher.
        if self._is_busy or self._unsynced:
            return
        if source.after_main is not None:
            source.after_main[self] = None
            return

        self._is_busy = True
        try:
            if self._unsaved_starts:
                self._report_saved_starts()

            # Ask for a short wait if a partition may soon join the session, or get a new log start offset.
            wait_ms_max = source.wait_ms_max
            _main, lagging, new_logs = source.by_kind
            may_take_over = self._is_main and (lagging._states or new_logs._states)
            if self._aside or self._unsaved_starts or may_take_over:
                wait_ms_max = wait_ms_max or HAND_OVER_MS

            # Ask the session for the partitions whose position has changed.
            broker_epoch = ports.broker_epoch()
            if broker_epoch != self._sent_broker_epoch:
                self.session.start_over()  # the leader stores the broker epoch per partition
                self._sent_broker_epoch = broker_epoch
            wanted = self.session.next_request(ports.monotonic, wait_ms_max)
            if wanted is None:
                self._is_busy = False
                if (due_ms := self.session.next_deadline_ms()) is not None:
                    self._call_later(max(1, due_ms - ports.monotonic()), self._fetch)
                return

            # Send the request.
            max_bytes = ports.config.response_bytes_max if self._pace is None else self._pace.next_bytes()
            request = fetch_request(wanted, ports.node_id, broker_epoch, ports.config, max_bytes)
            self._is_unanswered = True
            self._channel.send(request, self._on_response)
            if self._is_main and wanted.max_wait_ms > HAND_OVER_MS:
                source.after_main = {}
        except Exception as error:
            self._on_failure(error)

    def _fetch_soon(self) -> None:
        """Fetch in the next turn of the loop, so that the changes of this turn share a request."""
        if not self._is_busy:
            self._is_busy = True
            asyncio.get_running_loop().call_soon(self._resume)

    def _resume(self) -> None:
        self._is_busy = self._is_stopped
        if not self._unsynced:
            self._fetch()

    def _call_later(self, delay_ms: int, action: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if not self._is_stopped:
            self._timer = asyncio.get_running_loop().call_later(delay_ms / 1000, action)

    def _on_failure(self, error: Exception) -> None:
        """Begin a new fetch session after a pause. Not even a bug may end replication for good."""
        self.session.start_over()
        self._pause()
        if isinstance(error, (ConnectionError, TimeoutError, DecodeError)):
            text = "replication from node %d is interrupted: %s"
            self._source.refusals.warn("", text, self.leader_id, str(error) or "no answer in time")
            self._ports.on_leader_unreachable(self.leader_id)
        else:
            log.error("replication from node %d failed", self.leader_id, exc_info=error)

    def _pause(self) -> None:
        """Fetch again after a pause, which doubles with each failure in a row."""
        self._claim.release()
        self._call_later(self._pause_ms, self._resume)
        self._pause_ms = min(2 * self._pause_ms, max(self._ports.config.backoff_ms_max, _RETRY_MS_MIN))

    def _on_response(self, answer: memoryview | Exception) -> None:
        """Begin to apply a Fetch response, and release the fetchers that have waited for it."""
        if self._is_main:
            waiting = self._source.after_main
            self._source.after_main = None
            for other in waiting or ():
                other._fetch()
        if isinstance(answer, Exception):
            self._on_failure(answer)
            return
        self._is_unanswered = False
        self._responses += 1
        rest = slices.begin(self._take_response(answer), 0)
        if rest and not rest.done():  # a large response goes on in later turns of the loop
            self._applying = rest
            self._claim.hold(len(answer))

    def _take_response(self, body: memoryview) -> Steps[None]:
        """Decode a response and apply it. Then fetch again, as soon as the logs are on disk."""
        try:
            response: FetchResponse
            response, _ = yield from decoder_of(FetchResponse, FETCH_VERSION, True)(body, 0)
            code = response.error_code
            self.session.on_answer(response.session_id, is_session_lost=code in _SESSION_ERRORS)
            if code and code not in _SESSION_ERRORS:
                log.warning("node %d rejected a replica fetch: %s", self.leader_id, ErrorCode(code).name)
                self._pause()
                return
            out_of_range = yield from self._apply_response(response)
        except Exception as error:
            self._on_failure(error)
            return
        if self._claim.size:
            self._claim.release()
        if out_of_range:
            self._finding_ranges = asyncio.get_running_loop().create_task(self._find_ranges(out_of_range))
        else:
            self._pause_ms = _RETRY_MS_MIN
            self._resume()

    def _apply_response(self, response: FetchResponse) -> Steps[list[FetchState]]:
        """Apply a response to all its partitions. Return those whose fetch offset is out of range."""
        out_of_range = []
        seen = 0
        written = 0
        new_logs = 0
        for topic in response.responses:
            for answer in topic.partitions:
                seen += 1
                if seen > _UNPAUSED_PARTITIONS:
                    yield
                followed = self.session.sent.get((topic.topic_id, answer.partition_index))
                if followed is None:
                    continue  # the response is for an earlier position or leader epoch
                partition = self._partitions[followed]
                is_new_log = not followed.fetch_offset and bool(answer.records) and partition.log.is_blank
                if is_new_log:
                    new_logs += 1
                if answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    out_of_range.append(followed)
                elif answer.error_code:
                    self._on_error(partition, followed, ErrorCode(answer.error_code))
                elif answer.diverging_epoch.epoch >= 0:
                    diverging = EpochEndOffset(
                        answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset
                    )
                    work = self._ports.catch_up.truncate(partition, diverging, answer.log_start_offset)
                    self._truncate(partition, followed, work)
                elif is_new_log and new_logs > NEW_LOGS_MAX and self._is_main:
                    followed.kind = FetcherKind.NEW_LOGS  # which fetches these records again
                    self._report_when_durable(partition, followed)
                else:
                    if answer.records:
                        written += 1
                    is_bulk = written > _BULK_FROM or not self._is_main
                    yield from self._apply_records(partition, followed, answer, is_bulk)
        return out_of_range

    def _apply_records(
        self,
        partition: LocalPartition,
        followed: FetchState,
        answer: FetchResponse.PartitionData,
        is_bulk: bool,
    ) -> Steps[None]:
        """Append the records of one partition, and choose the fetcher for its next Fetch.

        An append that waits for the disk is set aside. One whose partition leaves or moves in a pause is given up."""
        records = answer.records
        high_watermark = answer.high_watermark
        if records and self._ports.throttle.is_set:
            self._ports.throttle.on_received(partition, len(records))
        start = answer.log_start_offset
        purged = PurgePoint(*answer.purge_point) if answer.purge_point else None
        bulk = self if is_bulk else None
        work = self._ports.catch_up.apply(partition, records, high_watermark, start, bulk, purged)

        # Run the work here until it ends. If it waits for the disk, it goes on in the background.
        try:
            # A truncation must be closed as soon as the partition leaves, and not at its next step.
            while (wait := next(work)) is None and not partition.log.is_truncating:
                yield
                if self.session.sent.get(followed.key) is not followed:
                    return
            self._set_aside(partition, followed, work, wait)
            return
        except StopIteration as done:
            result: ApplyResult = done.value
        finally:
            if self._aside.get(partition) is not work:
                work.close()

        # Choose the fetcher by the lag, and report a new position once it is on disk.
        if result is ApplyResult.MOVED or result is ApplyResult.STAYED:
            end = partition.log.offsets.log_end
            if self._pace is not None and followed.high_watermark >= 0:
                self._pace.note(end - followed.fetch_offset, high_watermark - followed.high_watermark)
            followed.high_watermark = high_watermark
            followed.kind = FetcherKind.LAGGING if end < high_watermark else FetcherKind.MAIN
            # The follower's own retention may have moved its log start, which DeleteRecords waits for.
            has_moved = result is ApplyResult.MOVED or followed.log_start_offset < start <= end
            if has_moved or followed.kind is not self._kind:
                self._report_when_durable(partition, followed)
        elif result is ApplyResult.RETRY and partition.log.log_end_offset != followed.fetch_offset:
            self._report_when_durable(partition, followed)  # the log could not be loaded at the last report
        else:
            self._go_on_after(partition, followed, result)

    def _set_aside(
        self,
        partition: LocalPartition,
        followed: FetchState,
        work: Steps[ApplyResult],
        wait: Wait | None = None,
    ) -> None:
        """Run `work`, which may have yielded `wait`, in the background, and fetch the partition again after it."""

        def is_current() -> bool:
            return self._aside.get(partition) is work

        def steps() -> Steps[None]:
            try:
                result = yield from slices.as_long_as(is_current, slices.after(wait, work))
            except Exception:  # a bug must not end replication for good
                log.exception("replication of %s failed", partition)
                result = ApplyResult.RETRY
            if is_current():
                del self._aside[partition]
                backoff_ms = followed.backoff_ms
                is_failed = result is ApplyResult.FAILED
                self._go_on_after(partition, followed, ApplyResult.FAILED if is_failed else ApplyResult.MOVED)
                if result is ApplyResult.RETRY and partition not in self._unsynced:
                    # The retry begins at the new position, but keeps its back-off.
                    followed.backoff_ms = backoff_ms
                    self._go_on_after(partition, followed, result)
                self._fetch_soon()

        self.session.hold(followed)
        self._aside[partition] = work
        slices.later(steps())

    def _abandon(self, partition: LocalPartition) -> None:
        # Work that is running has taken the log directory offline, and ends by itself.
        work = self._aside.pop(partition, None)
        if work is not None and getgeneratorstate(work) != GEN_RUNNING:
            work.close()

    def _on_error(self, partition: LocalPartition, followed: FetchState, error: ErrorCode) -> None:
        if error in _STALE_METADATA_ERRORS:
            log.debug("%s: node %d: %s", partition, self.leader_id, error.name)
        else:
            text = "%s is not replicated from node %d: %s"
            self._source.refusals.warn(error.name, text, partition, self.leader_id, error.name)
        self._go_on_after(partition, followed, ApplyResult.RETRY)

    def _go_on_after(self, partition: LocalPartition, followed: FetchState, result: ApplyResult) -> None:
        """Continue after work on a partition: fetch from its new position, retry later, or give it up."""
        if result is ApplyResult.MOVED:
            self._report_when_durable(partition, followed)
        elif result is ApplyResult.RETRY:
            self.session.back_off(followed, self._ports.monotonic())
        elif result is ApplyResult.FAILED:
            self.unfollow(partition)

    def _truncate(self, partition: LocalPartition, followed: FetchState, work: Steps[ApplyResult]) -> None:
        """Run a truncation in the background, and delay the next Fetch if truncations repeat."""

        def steps() -> Steps[ApplyResult]:
            before = partition.log.log_end_offset
            result = yield from work
            if result is ApplyResult.MOVED:
                if followed.truncations is None:
                    followed.truncations = TruncationBackoff(self._ports.config.backoff_ms_max)
                pause_ms = followed.truncations.on_truncated(before, partition.log.log_end_offset)
                followed.held_until_ms = self._ports.monotonic() + pause_ms
            return result

        self._set_aside(partition, followed, steps())

    async def _find_ranges(self, out_of_range: list[FetchState]) -> None:
        try:
            for followed in out_of_range:
                await self._find_range(followed)
        except Exception as error:
            self._on_failure(error)
        else:
            self._resume()

    async def _find_range(self, followed: FetchState) -> None:
        """Handle OFFSET_OUT_OF_RANGE: get the leader's log start and end, then truncate or empty the local log."""
        partition = self._partitions.get(followed)
        if partition is None:
            return
        end = await self._list_offset(partition, LATEST)
        start = await self._list_offset(partition, EARLIEST_LOCAL)
        if self._states.get(partition) is not followed:
            return  # the partition has another leader by now
        own_end = partition.log.log_end_offset
        if isinstance(end, ErrorCode) or isinstance(start, ErrorCode):
            self._go_on_after(partition, followed, ApplyResult.RETRY)
        elif end.offset < own_end:
            text = "%s: the leader's log ends at offset %d, and the log of this replica at %d"
            log.warning(text, partition, end.offset, own_end)
            self._truncate(partition, followed, self._ports.catch_up.truncate_to(partition, end.offset))
        elif start.offset > own_end:
            work = self._ports.catch_up.start_at(partition, start.offset, start.producers)
            self._set_aside(partition, followed, work)
        else:
            self._set_aside(partition, followed, self._ports.catch_up.repair_epochs(partition))

    async def _list_offset(self, partition: LocalPartition, position: int) -> ListedOffset | ErrorCode:
        ports = self._ports
        request = list_offsets_request(partition, ports.node_id, position)
        timeout_ms = ports.config.request_timeout_ms
        response = await ports.peers.request(self.leader_id, request, LIST_OFFSETS_VERSION, timeout_ms)
        assert isinstance(response, ListOffsetsResponse), f"{response!r} to a ListOffsets"
        return listed_offset(response)
