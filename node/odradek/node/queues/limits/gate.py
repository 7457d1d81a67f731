"""Decides on each batch for a limited topic, on the partition's leader, right before the batch is appended.

The batches of all protocols come here, because such a topic has no fast path of Produce. A queue that is not loaded is
loaded first. A batch is appended or refused as a whole, so that a repeated one is still recognised. The refusal names
the records without room, and `publishing/writer` or the Python producer sends the others again.

So a refused message costs no disk, and can never be delivered after a crash. Partitions do not share their counts,
which would need a request between leaders for each batch.
"""

from __future__ import annotations

import asyncio
from array import array
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps, Wait
from odradek.node.dataplane.produce import ProduceService, Records
from odradek.node.metadata import guards
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.errors import QueueError
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.limits.length import NAMED_MAX, Overflows, QueueLength
from odradek.node.queues.limits.limited_topics import LimitedTopics
from odradek.node.queues.limits.rule import EXCEEDING_HEADER, NO_LIMIT, UNCOUNTED
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.settings import share_settings
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import BatchHeader, Header, InvalidBatchError, parse_header, record_runs
from odradek.proto.queue_configs import QUEUE_FULL
from odradek.proto.queue_headers import QueueHeaders, valid_queue_headers
from odradek.storage.partition.append_result import AppendResult
from odradek.storage.producers.producer_entry import DEAD_LETTER_PRODUCER_BITS, FIRST_SPARSE_PRODUCER_ID
from odradek.storage.validation.batch_validator import RecordFault

_LOAD_S: Final = 3.0
"""How long a batch waits for the state of a queue."""


class _StateLoad(Wait):
    """The wait for the state of one queue in one partition."""

    error = ErrorCode.COORDINATOR_NOT_AVAILABLE


class _Measured(NamedTuple):
    """What a batch would add to one queue: the size of each record's value, or UNCOUNTED."""

    group_id: str
    sizes: Sequence[int]


class _UndecidedError(Exception):
    """A queue cannot tell yet whether it has room."""


class LimitGate:
    """The length limits of the partitions that one node leads, which handlers get as `node.queues.limits`."""

    def __init__(self, shares: ShareService, catalog: QueueCatalog, produce: ProduceService) -> None:
        self.overflows = Overflows()
        self.topics = LimitedTopics(produce.limiting_queues)
        self._shares = shares
        self._ports = shares.ports
        self._catalog = catalog
        self._produce = produce
        self._loads: dict[tuple[str, PartitionId], _StateLoad] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    # -- the lengths of the queues

    def add_length(self, group_id: str, key: PartitionId, awaits_consumers: bool) -> None:
        """Begin to count the messages of a share partition that is loaded, and has a limit."""
        share = self._shares.groups[group_id].partitions[key]
        limit = share.settings.length_limit
        assert limit is not None and share.length is None, share
        sessions = self._shares.sessions
        share.length = QueueLength(share, limit, sessions, self.overflows, awaits_consumers=awaits_consumers)
        share.length.check_soon()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self.topics.follow(delta, image)
        changed = [name for name in delta.reconfigured_queues if name in self.topics.queues_of]
        if changed:
            self._spawn(asyncio.create_task(self._load_all(changed)))

    async def _load_all(self, names: Iterable[str]) -> None:
        """Load the declared queues that are led here and have records, so that a lower limit applies at once."""
        replicas = self._ports.replicas
        for name in names:
            placement = self._ports.image().partition(name, 0)
            if placement is not None and placement.leader == replicas.node_id:
                await slices.run(self._load_unless_empty(name))
            await asyncio.sleep(0)

    def _load_unless_empty(self, name: str) -> Steps[None]:
        found = self._ports.replicas.find_log(name, 0)
        if found is None or found.is_blank:
            return
        partition = yield from self._produce.find(name, 0)
        if isinstance(partition, LocalPartition) and not partition.log.config.restore_id:
            with suppress(_UndecidedError):
                yield from self._length_of(name, partition)

    def _length_of(self, group_id: str, partition: LocalPartition) -> Steps[QueueLength | None]:
        """Return the length of a queue, or None if it does not limit the partition. Raises _UndecidedError."""
        key = partition.topic_id, partition.index
        share = self._shares.loaded(group_id, key)
        if share is None or share.queue is None:
            if guards.share_subscription(self._ports.image(), group_id, partition.topic):
                return None
            load = self._loads.get((group_id, key)) or self._begin_load(group_id, key)
            while not load.is_over:
                yield load
            if load.error is ErrorCode.GROUP_ID_NOT_FOUND:  # configs can outlast their group
                return None
            share = self._shares.loaded(group_id, key)
        if share is None or share.queue is None:
            self._check_needs_no_state(group_id)
            return None
        share.used_ms = share.timer.monotonic_ms()
        assert share.length is None or isinstance(share.length, QueueLength), share
        return share.length

    def _check_needs_no_state(self, group_id: str) -> None:
        """Raise _UndecidedError, unless the queue accepts every message anyway."""
        limit = share_settings(self._ports.config(), self._ports.image(), group_id).length_limit
        if limit is not None and not limit.drops_head:
            raise _UndecidedError(group_id)

    def _begin_load(self, group_id: str, key: PartitionId) -> _StateLoad:
        load = _StateLoad()
        self._loads[group_id, key] = load
        self._spawn(asyncio.create_task(self._load(group_id, key, load)))
        return load

    async def _load(self, group_id: str, key: PartitionId, load: _StateLoad) -> None:
        try:
            with suppress(TimeoutError, ShareError, QueueError):
                async with asyncio.timeout(_LOAD_S):
                    load.error = await self._load_state(group_id, key)
        finally:
            del self._loads[group_id, key]
            load.end()

    async def _load_state(self, group_id: str, key: PartitionId) -> ErrorCode:
        share = await slices.run(self._shares.find(group_id, key))
        error = await share.stored().wait()
        declared = self._ports.image().declared_queue_of(group_id)
        if error is ErrorCode.GROUP_ID_NOT_FOUND and declared is not None:
            await self._catalog.count(declared)  # which creates the group, and loads it
            return ErrorCode.NONE
        return error

    def _spawn(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # -- batches

    def refusal(
        self, partition: LocalPartition, records: Records, *, can_divide: bool
    ) -> Steps[AppendResult | None]:
        """Return why a batch must not be appended. Otherwise the caller appends it without a pause.

        `can_divide` says that the sender has promised to send fewer records if only these fit."""
        if partition.log.config.restore_id:
            return None
        try:
            measured = yield from self._measure(partition, records)
            for length in measured:
                yield from length.checked()
            yield from self._produce.find(partition.topic, partition.index)  # waits for a large batch
            return self._decide(partition, records, measured, can_divide)
        except InvalidBatchError:
            return None  # the log says what is wrong with it
        except _UndecidedError as undecided:
            partition.sequence_gaps.on_refused(records)
            # All producers retry after this error, and none looks for another leader.
            message = f"the queue '{undecided}' has a length limit, and is still counting its messages"
            return AppendResult.failed(ErrorCode.NOT_ENOUGH_REPLICAS, message)

    def _measure(self, partition: LocalPartition, records: Records) -> Steps[dict[QueueLength, _Measured]]:
        """Return the sizes of a batch's messages for each queue that might refuse them."""
        measured = {}
        for group_id in [*self.topics.queues_of.get(partition.topic, ())]:
            length = yield from self._length_of(group_id, partition)
            if length is None:
                continue
            if length.limit.drops_head:
                yield from length.checked()  # so that publishers cannot outrun the dropping
            else:
                sizes = yield from _sizes(records, partition, length, self._ports.wall_ms())
                measured[length] = _Measured(group_id, sizes)
        return measured

    def _decide(
        self,
        partition: LocalPartition,
        records: Records,
        measured: dict[QueueLength, _Measured],
        can_divide: bool,
    ) -> AppendResult | None:
        replica = partition.replica
        if not measured or partition.is_closed or not replica.is_leader:
            return None
        header = parse_header(records)
        producer = partition.log.producer(header.producer_id)
        if producer is not None and producer.has_batch(header):
            return None
        can_divide = can_divide or _is_of_node(header)
        # Such a batch would get an error about its sequence, even if it fits.
        is_of_failed_txn = partition.sequence_gaps.is_of_failed_txn(header, producer)
        is_catching_up = replica.high_watermark < replica.epoch_start_offset
        for length, (group_id, sizes) in measured.items():
            if is_catching_up or not length.is_open:
                raise _UndecidedError(group_id)
            refused = range(len(sizes)) if is_of_failed_txn else length.refused(sizes, can_divide=can_divide)
            if refused:
                if length.awaits_consumers:
                    raise _UndecidedError(group_id)
                if not _is_of_dead_letters(header):  # those wait, and come again
                    length.on_refused(len(refused))
                partition.sequence_gaps.on_given_up(header, partition.log.offsets.log_end)
                return _full(group_id, partition, length, refused if len(refused) < len(sizes) else ())
        for length, (_, sizes) in measured.items():
            length.on_admitted(sizes)
        return None


def _is_of_node(header: BatchHeader) -> bool:
    """Whether a node has made the batch, of AMQP messages or of a Publish request, whose caller chooses its size."""
    return FIRST_SPARSE_PRODUCER_ID <= header.producer_id < DEAD_LETTER_PRODUCER_BITS


def _is_of_dead_letters(header: BatchHeader) -> bool:
    return header.producer_id >= DEAD_LETTER_PRODUCER_BITS


def _sizes(
    records: Records, partition: LocalPartition, length: QueueLength, now_ms: int
) -> Steps[Sequence[int]]:
    """Return the size of each record's value, or UNCOUNTED. Raises InvalidBatchError."""
    has_index = partition.log.config.queue_enable
    bindings = length.queue.settings.bindings.get(partition.topic)
    has_dead_letters = _is_of_dead_letters(parse_header(records))

    def would_be_ready(headers: QueueHeaders) -> bool:
        is_bound = bindings is None or bindings.matches(headers.route or b"")
        return not has_index or (is_bound and headers.due_ms(now_ms) <= now_ms)

    sizes = array("i")
    last_headers: Sequence[Header] | None = None
    is_counted = True
    for run in record_runs(records):
        for record in run:
            if record.headers != last_headers:
                last_headers = record.headers
                may_exceed = has_dead_letters and EXCEEDING_HEADER in record.headers
                is_counted = not may_exceed and would_be_ready(valid_queue_headers(record.headers))
            sizes.append(len(record.value or b"") if is_counted else UNCOUNTED)
        yield
    return sizes


def _full(
    group_id: str, partition: LocalPartition, length: QueueLength, positions: Sequence[int]
) -> AppendResult:
    """Return the refusal of a batch. It has `positions` only if the other records have room."""
    most = length.limit.most
    limits = [
        f"{value} {unit}" if value == 1 else f"{value} {unit}s"
        for value, unit in zip(most, ("message", "byte"), strict=True)
        if value < NO_LIMIT
    ]
    message = f"{QUEUE_FULL.format(group_id)}: its limit is {' or '.join(limits)}"
    if length.most != most:
        message += f", and {partition} has its part of that"
    faults = tuple(RecordFault(position, message) for position in positions[:NAMED_MAX])
    return AppendResult.failed(ErrorCode.POLICY_VIOLATION, message, faults)
