"""ReadRecords against a list of all records: random logs, requests and limits, and made-up tokens."""

import base64
import random
from collections import defaultdict
from typing import NamedTuple

import pytest
import pytest_asyncio
from tests.support.security.grpc_permissions import call

from odradek.node.api.grpc import paging
from odradek.node.api.grpc.records import record_pages
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.gateway.browse import leaders, matching, reader, runs, scan
from odradek.proto.kafka.record_batch import (
    LOG_APPEND_TIME,
    TRANSACTIONAL,
    build_batch,
    build_end_txn_marker,
    gap_batch,
)
from odradek.proto.kafka.records import Record
from odradek.testing import Broker
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.backup_service_pb2 import RestoreRecordsRequest

pytestmark = pytest.mark.asyncio(loop_scope="module")

OPEN, COMMITTED, ABORTED = pb.RECORD_OUTCOME_OPEN, pb.RECORD_OUTCOME_COMMITTED, pb.RECORD_OUTCOME_ABORTED
FIELDS = [None, b"", b"a", b"A.c", b"abc", "GRÜN".encode(), b"\xff\x00", b"x" * 90 + b"Needle" + b"y" * 60]
NAMES = ["", "h", "needle", "\udcffh"]
FILTERS = [
    *[{}] * 8,
    *({"text": text} for text in ("needle", "a.C", "grün", "a", "absent")),
    *({"key": key} for key in (b"", b"a", FIELDS[-1])),
    {"header_key": "h"},
    {"header_value": b""},
    {"header_key": "h", "header_value": b"a"},
    {"key": b"abc", "text": "NEEDLE"},
]
LIMITS = {
    (reader, "WORK_S"): [0, 10],
    (reader, "SEARCH_BYTES"): [100, 1000, 1 << 20],
    (reader, "PENDING_BYTES_MAX"): [0, 1 << 20],
    (reader, "INFLATED_BYTES_MAX"): [200, 1 << 20],
    (reader, "PAGE_BYTES_MAX"): [500, 1 << 20, 1 << 20],
    (leaders, "FETCH_BYTES_MAX"): [1500, 1 << 20],
    (matching, "STEP_BYTES"): [7, 1 << 20],
    (matching, "FIRST_STEP_BYTES"): [3, 4096],
    (runs, "RUN_BYTES_MAX"): [100, 400, 1 << 20],
    (scan, "DECODED_RECORDS_MAX"): [3, 1000],
}


class Stored(NamedTuple):
    record: Record
    producer_id: int = -1
    transaction: tuple = ()  # a list with the outcome, which the marker sets
    kind: int = pb.RECORD_KIND_DATA


class Log:
    """One partition, with gaps, all codecs, and transactions that overlap."""

    def __init__(self, dice, is_in_order):
        self.stored, self.batches, self.start, self.end = [], bytearray(), 0, 0
        self._dice, self._is_in_order, self._ms, self._open = dice, is_in_order, 1000, {}
        for _ in range(dice.choice([0, 1, 8, 25])):
            dice.choice([self._data, self._data, self._data, self._gap, self._marker])()

    def _time(self):
        self._ms += self._dice.randrange(4)
        return (
            self._ms if self._is_in_order else self._dice.choice([-1, self._ms, self._dice.randrange(2000)])
        )

    def _gap(self):
        start, self.end = self.end, self.end + self._dice.choice([1, 7, 100_000])
        self.batches += gap_batch(start, self.end, 0)

    def _data(self):
        dice, base, records = self._dice, self.end, []
        for _ in range(dice.choice([1, 1, 3, 12])):
            self.end += dice.choice([1, 1, 1, 4])
            headers = [(dice.choice(NAMES), dice.choice(FIELDS)) for _ in range(dice.choice([0, 0, 1, 3]))]
            records.append(
                Record(self.end - 1, self._time(), dice.choice(FIELDS), dice.choice(FIELDS), headers)
            )
        producer_id, attributes = dice.choice([-1, -1, 1, 2]), dice.choice([0, 0, 0, LOG_APPEND_TIME])
        transaction = ()
        if producer_id > 0:
            attributes |= TRANSACTIONAL
            transaction = self._open.setdefault(producer_id, (base, [OPEN]))[1]
        producer = (
            {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0} if transaction else {}
        )
        self.batches += build_batch(
            records,
            codec=dice.choice([0, 0, 0, 1, 2, 3, 4]),
            base_offset=base,
            attributes=attributes,
            **producer,
        )
        if attributes & LOG_APPEND_TIME:
            records = [one._replace(timestamp=max(one.timestamp for one in records)) for one in records]
        self.stored += [Stored(one, producer_id, transaction) for one in records]

    def _marker(self):
        if not self._open:
            return
        producer_id, is_commit, ms = (
            self._dice.choice(list(self._open)),
            self._dice.random() < 0.5,
            self._time(),
        )
        transaction = self._open.pop(producer_id)[1]
        transaction[0] = COMMITTED if is_commit else ABORTED
        kind = pb.RECORD_KIND_COMMIT_MARKER if is_commit else pb.RECORD_KIND_ABORT_MARKER
        self.stored.append(Stored(Record(self.end, ms, None, None), producer_id, transaction, kind))
        producer = {"producer_id": producer_id, "producer_epoch": 0, "coordinator_epoch": 0}
        self.batches += build_end_txn_marker(
            is_commit=is_commit, timestamp=ms, base_offset=self.end, **producer
        )
        self.end += 1

    def end_for(self, request):
        firsts = [first for first, _ in self._open.values()] if request.isolation_level != 1 else []
        return max(self.start, min([self.end, *firsts]))

    def position(self, request):
        end, start = self.end_for(request), request.start
        if start.HasField("offset"):
            return max(self.start, min(start.offset, end))
        if start.HasField("timestamp_ms"):
            later = (one.record.offset for one in self.stored if one.record.timestamp >= start.timestamp_ms)
            return min([end, *(offset for offset in later if offset >= self.start)])
        return end if (start.edge == 2 if start.HasField("edge") else request.backward) else self.start

    def expected(self, index, request, position):
        low, high = (self.start, position) if request.backward else (position, self.end_for(request))
        found = [one for one in self.stored if low <= one.record.offset < high and is_wanted(one, request)]
        return [as_found(index, one, request.max_field_bytes) for one in found][
            :: -1 if request.backward else 1
        ]


def is_wanted(stored, request):
    asked, record = request.filter, stored.record
    if stored.kind != pb.RECORD_KIND_DATA:
        return request.include_markers and not asked.ListFields()
    headers = [(name.encode("utf-8", "surrogateescape"), value) for name, value in record.headers]
    texts = [(one or b"").decode("utf-8", "replace") for one in (record.key, record.value, *sum(headers, ()))]
    values = [value for name, value in headers if asked.header_key.encode() in (b"", name)]
    return (
        (request.isolation_level == 1 or stored.transaction != [ABORTED])
        and (not asked.HasField("key") or record.key == asked.key)
        and any(asked.text.lower() in text.lower() for text in texts)
        and (not asked.header_key or values)
        and (not asked.HasField("header_value") or asked.header_value in values)
    )


def as_found(index, stored, bytes_max):
    offset, timestamp, key, value, headers = stored.record
    headers = [(name.encode("utf-8", "surrogateescape"), content) for name, content in headers]

    def cut(field):
        return field and field[: bytes_max or None]

    shown = [
        {"key": cut(name).decode("utf-8", "replace"), "value": cut(content)} for name, content in headers
    ]
    return pb.FoundRecord(
        partition=index,
        record={
            "offset": offset,
            "timestamp_ms": timestamp,
            "key": cut(key),
            "value": cut(value),
            "headers": shown,
        },
        kind=stored.kind,
        key_bytes=len(key or b""),
        value_bytes=len(value or b""),
        is_cut=any(cut(field) != field for field in (key, value, *sum(headers, ()))),
        producer_id=stored.producer_id,
        transaction=stored.transaction[0] if stored.transaction else 0,
    )


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with Broker(grpc=False, settings={"log.retention.ms": "-1"}) as broker:
        yield broker._server._node


async def ask(node, name, request):
    response = await call(node, {}, name, request)
    assert not isinstance(response, StatusError), response
    return response


async def write(node, topic, dice, is_in_order):
    logs = [Log(dice, is_in_order) for _ in range(dice.choice([1, 3, 7]))]
    configs = {"internal.restore.id": "r", "internal.segment.bytes": dice.choice(["5000", "1000000"])}
    await ask(node, "CreateTopic", {"name": topic, "partition_count": len(logs), "configs": configs})
    for index, log in enumerate(logs):
        written = RestoreRecordsRequest(
            topic=topic, partition=index, restore_id="r", record_batches=bytes(log.batches)
        )
        assert (await ask(node, "RestoreRecords", written)).log_end_offset == log.end
    return logs


def some_request(dice, topic, logs):
    offsets = [-5, 0, 2**63 - 1, *(one.record.offset for one in logs[0].stored)]
    starts = [{"offset": dice.choice(offsets)}, {"timestamp_ms": dice.randrange(990, 1100)}]
    return pb.ReadRecordsRequest(
        topic=topic,
        partitions=dice.choices(range(len(logs)), k=dice.choice([0, 0, 0, 2])),
        start=dice.choice([None, None, None, {"edge": 1}, {"edge": 2}, *starts]),
        backward=dice.random() < 0.6,
        filter=dice.choice(FILTERS),
        max_field_bytes=dice.choice([0, 0, 2]),
        isolation_level=dice.choice([1, 0]),
        include_markers=dice.random() < 0.5,
    )


async def read_all(node, dice, request, between=None):
    """Return all records, and the first page."""
    records, first, before = [], None, None
    for _ in range(5000):
        request.limit = dice.choice([1, 5, 20, 1000])
        page = await ask(node, "ReadRecords", request)
        assert not page.unread and len(page.records) <= request.limit
        assert before is None or before - page.scanned_offsets == page.remaining_offsets
        records += page.records
        first, before, request.page_token = first or page, page.remaining_offsets, page.next_page_token
        if not page.remaining_offsets:
            return records, first
        if between and await between(records):
            before = None
    raise AssertionError("the pages do not end")


def by_partition(records):
    grouped = defaultdict(list)
    for one in records:
        grouped[one.partition].append(one)
    return grouped


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(one, marks=pytest.mark.long) for one in range(4, 100))]
)
async def test_the_pages_in_both_directions_have_each_wanted_record_once(node, monkeypatch, seed):
    dice, topic, is_in_order = random.Random(seed), f"pages-{seed}", seed % 2 == 0
    logs = await write(node, topic, dice, is_in_order)
    for _ in range(4):
        for (module, name), values in LIMITS.items():
            monkeypatch.setattr(module, name, dice.choice(values))
        request = some_request(dice, topic, logs)
        positions = {index: logs[index].position(request) for index in request.partitions or range(len(logs))}
        for _ in "this way", "the other way":
            records, first = await read_all(node, dice, request)
            found = by_partition(records)
            for index, position in positions.items():
                assert found.pop(index, []) == logs[index].expected(index, request, position), (
                    index,
                    request,
                )
            assert not found
            times = [one.record.timestamp_ms for one in records]
            assert not is_in_order or times == sorted(times, reverse=request.backward), request
            request.backward, request.page_token = not request.backward, first.reverse_page_token
    await ask(node, "DeleteTopic", {"name": topic})


@pytest.mark.parametrize("seed", range(6))
async def test_records_that_are_deleted_under_a_token_are_all_that_is_missing(node, monkeypatch, seed):
    dice, topic = random.Random(seed), f"deleted-{seed}"
    logs = await write(node, topic, dice, is_in_order=False)
    monkeypatch.setattr(reader, "SEARCH_BYTES", 1000)
    request = pb.ReadRecordsRequest(topic=topic, backward=seed % 2 == 0)
    expected = [log.expected(index, request, log.position(request)) for index, log in enumerate(logs)]

    async def delete(records):
        log = logs[index := dice.randrange(len(logs))]
        log.start = max(
            log.start, dice.choice([0, *(one.record.offset for one in log.stored)]) * dice.randrange(2)
        )
        await ask(
            node, "DeleteRecords", {"before": [{"topic": topic, "partition": index, "offset": log.start}]}
        )
        expected[index] = [one for one in expected[index] if one.record.offset >= log.start or one in records]
        return True

    found = by_partition((await read_all(node, dice, request, delete))[0])
    assert [found[index] for index in range(len(logs))] == expected


@pytest.mark.ci
async def test_a_made_up_token_is_refused_or_is_some_place_in_the_topic(node, monkeypatch):
    dice, outcomes = random.Random(5), set()
    logs = await write(node, "forged", dice, is_in_order=True)
    for _ in range(100):
        request = pb.ReadRecordsRequest(topic="forged", backward=dice.random() < 0.5, limit=3)
        token = (await ask(node, "ReadRecords", request)).next_page_token
        scope = record_pages._scope_of(request, is_backward=request.backward)
        body = bytearray(paging.opened(scope, token))
        at = dice.randint(17, len(body))  # another topic id would be that of a deleted topic
        body[at : at + dice.choice([0, 1, 1, 99])] = dice.choice(
            [b"", b"\xff" * 9 + b"\1", b"\xfe" * 8 + b"\x7f", b"\7", b"\1"]
        )
        if is_sealed := dice.random() < 0.9:
            request.page_token = paging.sealed(scope, bytes(body))
        else:
            request.page_token = dice.choice(
                [token[:-4], "ü", base64.urlsafe_b64encode(body).decode() + "AAAA"]
            )
        page = await call(node, {}, "ReadRecords", request)
        if isinstance(page, StatusError):
            assert page.status.name == "INVALID_ARGUMENT" and "page_token" in page.message
        else:
            assert is_sealed and not page.unread
            for one in page.records:
                assert one in [as_found(one.partition, stored, 0) for stored in logs[one.partition].stored]
        outcomes.add(type(page))
    assert len(outcomes) == 2
