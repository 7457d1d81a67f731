"""The clients of tiered topics. They compare each response with the partition's twin."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from tests.sim.client import Address, Client, Unanswered
from tests.sim.clocks import EPOCH_MS
from tests.sim.history import TopicPartition
from tests.sim.tiers.twin import WholeBatch, batches_in
from tests.sim.tiers.watch import PASSING, UNCLEAN, TierWatch
from tests.sim.transacting import TIMEOUT_MS, Broken, Requests, visible
from tests.sim.verdict import Verdict
from tests.support.clients.kafka_messages import build

from odradek.node.metadata.tiers import TierKey
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch, parse_header
from odradek.proto.kafka.timestamps import EARLIEST, LATEST

_MAX_TIMESTAMP: Final = -3
_RETRIABLE: Final = {
    E.FENCED_LEADER_EPOCH,
    E.INCONSISTENT_TOPIC_ID,
    E.KAFKA_STORAGE_ERROR,
    E.NOT_ENOUGH_REPLICAS,
    E.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    E.NOT_LEADER_OR_FOLLOWER,
    E.OFFSET_NOT_AVAILABLE,
    E.REQUEST_TIMED_OUT,
    E.UNKNOWN_LEADER_EPOCH,
    E.UNKNOWN_TOPIC_ID,
    E.UNKNOWN_TOPIC_OR_PARTITION,
}


class TierClient:
    """One process, which works on one partition. Its methods raise Unanswered where a client would try again."""

    def __init__(self, client: Client, watch: TierWatch, verdict: Verdict, tp: TopicPartition) -> None:
        self.client = client
        self.tp = tp
        self._random = client.random
        self._watch = watch
        self._verdict = verdict
        self._asked: Address | None = None
        """The node that has got the latest request."""
        self.value_bytes = 0
        """If set, each batch is one record of this size."""

    async def _ask(self, api: str, version: int, **fields: Any) -> Any:
        try:
            address = await self.client.leader(*self.tp)
            self._asked = address
            request = build(request_class(ApiKey[api]), fields)
            return await self.client.ask(address, request, version, response_class(ApiKey[api]))
        except Unanswered:
            self.client.forget_leader(*self.tp)
            raise

    def _retry_after(self, api: str, error_code: int) -> None:
        if not error_code:
            return
        error = E(error_code)
        self._verdict.count(f"tiers {api} {error.name}")
        self._verdict.check(
            error in _RETRIABLE, "X3 an error that nobody asked for", api, self.tp, error.name
        )
        self.client.forget_leader(*self.tp)
        raise Unanswered(error.name)

    def _new_batch(self, **producer: int) -> bytes:
        """Return a small batch, whose timestamps are a little out of order."""
        random = self._random
        now_ms = EPOCH_MS + self.client.loop.scheduler.now_ms
        records = [
            Record(at, now_ms - random.randrange(500), None, random.randbytes(random.choice([8, 60])))
            for at in range(random.choice([1, 1, 2, 4]))
        ]
        if self.value_bytes:
            records = [Record(0, now_ms, None, bytes(self.value_bytes))]
        return bytes(build_batch(records, **producer))


def _topic_data(tp: TopicPartition, batch: bytes) -> list[dict[str, Any]]:
    return [{"name": tp[0], "partition_data": [{"index": tp[1], "records": batch}]}]


class Writer(TierClient):
    """Writes outside transactions. It is idempotent where no record may be lost."""

    def __init__(self, client: Client, watch: TierWatch, verdict: Verdict, tp: TopicPartition) -> None:
        super().__init__(client, watch, verdict, tp)
        self._is_idempotent = tp[0] not in (UNCLEAN, PASSING)
        self._producer: dict[str, int] = {}
        self._unacknowledged: bytes | None = None
        self._last: tuple[bytes, int] | None = None
        """The last acknowledged batch, and its offset."""

    async def write(self) -> int:
        """Send a new batch, or again the one that has no acknowledgement. Return its offset."""
        if self._is_idempotent and not self._producer:
            response = await Requests(self.client, self._verdict).call(
                self.tp, "INIT_PRODUCER_ID", 4, transactional_id=None, transaction_timeout_ms=TIMEOUT_MS
            )
            self._producer = {"producer_id": response.producer_id, "producer_epoch": 0, "base_sequence": 0}
        batch = self._unacknowledged = self._unacknowledged or self._new_batch(**self._producer)
        offset = await self._produce(batch)
        self._unacknowledged = None
        self._last = batch, offset
        if self._is_idempotent:
            self._producer["base_sequence"] += parse_header(batch).record_count
            found = self._watch.twins[self._watch.key_of(self.tp)].between(offset, offset + 1)
            is_there = [one.header.crc for one in found] == [parse_header(batch).crc]
            self._verdict.check(is_there, "I1 a record is where it was acknowledged", self.tp, offset, found)
        return offset

    async def repeat(self) -> None:
        """Send the last batch again, as after a lost response. By then it may have left all disks."""
        if self._last is None or self._unacknowledged or self._random.random() < 0.03:
            await self.write()
            return
        batch, offset = self._last
        again = await self._produce(batch)
        self._verdict.check(again == offset, "I3 a retry is recognised", self.tp, offset, again)
        if offset < self._watch.row(self._watch.key_of(self.tp)).end_offset:
            self._verdict.count("retries of stored batches")

    async def _produce(self, batch: bytes) -> int:
        fields = {"acks": -1, "timeout_ms": 2_000, "topic_data": _topic_data(self.tp, batch)}
        response = await self._ask("PRODUCE", 11, transactional_id=None, **fields)
        result = response.responses[0].partition_responses[0]
        self._retry_after("produce", result.error_code)
        key = self._watch.key_of(self.tp)
        if self.tp[0] != PASSING:
            _check_told_start(self._watch, self._verdict, self.tp, key, result.log_start_offset)
        return result.base_offset


class Aborter(TierClient):
    """Writes transactions that last for several segments, and aborts half of them."""

    def __init__(self, client: Client, watch: TierWatch, verdict: Verdict, tp: TopicPartition) -> None:
        super().__init__(client, watch, verdict, tp)
        self._requests = Requests(client, verdict)
        self._id = client.loop.name
        self._producer: dict[str, int] = {}

    async def transact(self) -> None:
        if not self._producer:
            await self._adopt("INIT_PRODUCER_ID", 4, transaction_timeout_ms=TIMEOUT_MS)
        try:
            await self._write_and_end()
        except Broken:
            self._producer = {}

    async def _write_and_end(self) -> None:
        sequence = 0
        for _ in range(self._random.randint(1, 3)):
            batch = self._new_batch(attributes=TRANSACTIONAL, base_sequence=sequence, **self._producer)
            fields = {"acks": -1, "timeout_ms": 2_000, "topic_data": _topic_data(self.tp, batch)}
            await self._requests.call(self.tp, "PRODUCE", 12, transactional_id=self._id, **fields)
            sequence += parse_header(batch).record_count
            await self.client.pause(0, 400)
        await self._adopt("END_TXN", 5, committed=self._random.random() < 0.5, **self._producer)

    async def _adopt(self, api: str, version: int, **fields: int) -> None:
        response = await self._requests.call(self._id, api, version, transactional_id=self._id, **fields)
        self._producer = {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}


class Consumer(TierClient):
    """Reads from the leader with either isolation level, and seeks."""

    def __init__(self, client: Client, watch: TierWatch, verdict: Verdict, tp: TopicPartition) -> None:
        super().__init__(client, watch, verdict, tp)
        self.position = 0
        self.is_committed = client.random.random() < 0.7
        self._key: TierKey | None = None

    async def step(self) -> None:
        choice = self._random.random()
        if choice < 0.85:
            await self.fetch(self._random.choice([100, 1_000, 1 << 20]))
        elif self.tp[0] in (UNCLEAN, PASSING):
            self.position = 0
        elif choice < 0.9:
            self.position = await self.first_offset()
        elif choice < 0.92:
            await self.seek(_MAX_TIMESTAMP)
        else:
            await self.seek_any_time()

    async def seek_any_time(self) -> None:
        await self.seek(EPOCH_MS + self._random.randint(0, self.client.loop.scheduler.now_ms))

    async def read_to_the_end(self) -> None:
        end = (await self._list(LATEST)).offset
        while self.position < end:
            await self.fetch(1 << 20)

    async def fetch(self, size: int) -> None:
        await self.client.leader(*self.tp)
        key = self.client.topic_ids[self.tp[0]], self.tp[1]
        if key != self._key:
            self.position = 0 if self._key else self.position
            self._key = key
        epoch = self.client.leader_epochs[self.tp]
        known_end = self._watch.twins[key].end_offset
        wanted = {
            "partition": self.tp[1],
            "current_leader_epoch": epoch,
            "fetch_offset": self.position,
            "partition_max_bytes": size,
        }
        response = await self._ask(
            "FETCH",
            13,
            isolation_level=int(self.is_committed),
            max_wait_ms=300,
            min_bytes=1,
            max_bytes=1 << 20,
            topics=[{"topic_id": key[0], "partitions": [wanted]}],
        )
        found = response.responses[0].partitions[0]
        if not self._watch.exists(key) or self._may_differ(epoch):
            self.client.forget_leader(*self.tp)
            raise Unanswered("the leader is outdated")
        if found.error_code in (E.OFFSET_OUT_OF_RANGE, E.CORRUPT_MESSAGE):
            self._reset(key, E(found.error_code), known_end)
            return
        self._retry_after("fetch", found.error_code)
        _check_told_start(self._watch, self._verdict, self.tp, key, found.log_start_offset)
        self._take(key, found)

    def _may_differ(self, leader_epoch: int) -> bool:
        """Whether an unclean election may have replaced the records of this leader."""
        return self.tp[0] == UNCLEAN and leader_epoch != self._watch.image.partition(*self.tp).leader_epoch

    def _reset(self, key: TierKey, error: E, known_end: int) -> None:
        """A leader with older metadata may still ask the store for an object that is deleted: CORRUPT_MESSAGE."""
        first = self._watch.row(key).first_offset
        is_lost = self.tp[0] == UNCLEAN and error is E.OFFSET_OUT_OF_RANGE and self.position > known_end
        name = "T3 a consumer is reset only below the first offset"
        self._verdict.check(self.position < first or is_lost, name, self.tp, error.name, self.position, first)
        self.position = first

    def _take(self, key: TierKey, found: Any) -> None:
        check, twin, start = self._verdict.check, self._watch.twins[key], self.position
        batches = batches_in(bytes(found.records or b""))
        if not batches:
            return
        end = self.position = batches[-1].header.last_offset + 1
        expected = twin.between(start, end)
        known: list[WholeBatch] = batches[: len(expected)] if self.tp[0] == UNCLEAN else batches
        check(known == expected, "T2 a consumer reads what it would without tiers", self.tp, start, batches)
        if self.is_committed and self.tp[0] != UNCLEAN:
            entries, _, _ = visible(self._verdict, found, start)
            name = "T2 read_committed gives what it would without tiers (I4)"
            check(entries == twin.committed(start, end), name, self.tp, start, end)
        if end <= self._watch.row(key).end_offset:
            self._verdict.count("stored batches read", len(batches))

    async def first_offset(self) -> int:
        offset = (await self._list(EARLIEST)).offset
        _check_told_start(self._watch, self._verdict, self.tp, self._watch.key_of(self.tp), offset)
        return offset

    async def seek(self, timestamp: int) -> None:
        """Go to the first record at or after a time, or to the newest one."""
        key = self._watch.key_of(self.tp)
        twin = self._watch.twins[key]
        committed_end = twin.end_offset
        known_ends = self._watch.ends_known_to_nodes(self.tp)
        found = await self._list(timestamp)
        known_end = known_ends.get(self._asked, committed_end)
        first = self._watch.row(key).first_offset
        name = "T7 a seek by time finds what it would without tiers"
        facts = self.tp, timestamp, found
        if found.offset >= 0:
            there = [record.timestamp for record in twin.records(found.offset, found.offset + 1)]
            self._verdict.check(
                there == [found.timestamp] and found.timestamp >= timestamp, name, *facts, there
            )
            self.position = found.offset
        if timestamp == _MAX_TIMESTAMP:
            better = [one for one in twin.records(first, known_end) if one.timestamp > found.timestamp]
        else:
            passed = twin.records(first, found.offset if found.offset >= 0 else known_end)
            better = [one for one in passed if one.timestamp >= timestamp]
        self._verdict.check(not better, name, *facts, better[:1])
        self._verdict.count("seeks by time")

    async def _list(self, timestamp: int) -> Any:
        topics = [
            {"name": self.tp[0], "partitions": [{"partition_index": self.tp[1], "timestamp": timestamp}]}
        ]
        found = (await self._ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics)).topics[0].partitions[0]
        has_deletions = self._watch.row(self._watch.key_of(self.tp)).first_offset > 0
        if found.error_code == E.CORRUPT_MESSAGE and has_deletions:  # as in `_reset`
            raise Unanswered("the object is deleted")
        self._retry_after("list offsets", found.error_code)
        return found


class Trimmer(TierClient):
    """Sends DeleteRecords."""

    async def trim(self) -> None:
        watch = self._watch
        key = watch.key_of(self.tp)
        first, end = watch.row(key).first_offset, watch.twins[key].end_offset
        offset = self._random.randint(first, self._random.choice([end, (first + end) // 2]))
        watch.deletion_asked = max(watch.deletion_asked, offset)
        topics = [{"name": self.tp[0], "partitions": [{"partition_index": self.tp[1], "offset": offset}]}]
        response = await self._ask("DELETE_RECORDS", 2, topics=topics, timeout_ms=2_000)
        result = response.topics[0].partitions[0]
        if result.error_code == E.OFFSET_OUT_OF_RANGE:  # the leader's high watermark lags
            return
        self._retry_after("delete records", result.error_code)
        _check_told_start(watch, self._verdict, self.tp, key, result.low_watermark)
        first = watch.row(key).first_offset
        self._verdict.check(first >= offset, "T4 DeleteRecords raises the first offset", offset, first)
        self._verdict.count("deletions of tiered records")


async def delete_topic(client: Client, watch: TierWatch, name: str) -> None:
    """Ask once. The request names the topic's id, so that a late one spares its successor."""
    if (key := watch.key_of((name, 0))) is not None:
        api = ApiKey.DELETE_TOPICS
        request = build(request_class(api), {"topics": [{"topic_id": key[0]}], "timeout_ms": 2_000})
        with suppress(Unanswered):
            await client.ask(client.any_address(), request, 6, response_class(api))


def _check_told_start(
    watch: TierWatch, verdict: Verdict, tp: TopicPartition, key: TierKey, told: int
) -> None:
    first = watch.row(key).first_offset
    verdict.check(told <= first, "T3 no client is told a start above the first offset", tp, told, first)
