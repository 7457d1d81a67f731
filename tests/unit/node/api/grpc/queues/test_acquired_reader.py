"""The reader gives each acquired offset once, as a record or a gap, and no other record."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.common.slices import finish
from odradek.node.api.grpc.queues.acquired_reader import AcquiredReader
from odradek.node.queues.consuming.leader import AcquiredPart, AcquiredRange
from odradek.node.queues.state.poison import HARMLESS
from odradek.proto.kafka.record_batch import build_batch
from odradek.proto.kafka.records import Record
from odradek.v1.queue_service_pb2 import Delivery

offsets = st.sets(st.integers(0, 24))


@pytest.mark.ci
@settings(max_examples=150)
@given(offsets, offsets, offsets, st.sampled_from([0, 25, 10_000]))
def test_acquired_offsets_come_as_runs_of_records_and_gaps(missing, batch_starts, free, room):
    batches, ranges = [[]], []
    for offset in range(25):
        if offset in batch_starts:
            batches.append([])
        if offset not in missing:
            batches[-1].append(Record(offset, 0, None, b"%d" % offset, ()))
        if offset not in free and ranges and ranges[-1].end == offset and offset % 9:
            ranges[-1] = ranges[-1]._replace(end=offset + 1)
        elif offset not in free:
            ranges.append(AcquiredRange(offset, offset + 1, delivery_count=3))
    records = b"".join(build_batch(one) for one in batches if one)
    part = AcquiredPart((bytes(16), 0), records, ranges, lock_epoch=-1, risk=HARMLESS, maybe_delivered_end=0)
    reader = AcquiredReader(part)
    found = []
    while not reader.is_done:
        run = finish(reader.read(room, needs_one=False)) or finish(reader.read(room, needs_one=True))
        data = b"".join(run.pieces)
        values = [one.value for one in Delivery.FromString(data).records] or [None] * run.length
        assert (
            run.delivery_count == 3 and len(values) == run.length and (len(data) <= room or run.length == 1)
        )
        found += enumerate(values, run.first_offset)
    assert found == [(one, None if one in missing else b"%d" % one) for one in range(25) if one not in free]
