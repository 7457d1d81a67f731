"""A worker gets no damaged message. That costs the message no delivery, and holds up no other."""

import asyncio
from unittest.mock import patch

import pytest
from tests.support.in_process.queue_worker import ACCEPT, Queue
from tests.support.in_process.stream_node import on_node, with_remote_leader

from odradek.node.queues.consuming.acquisition import Acquisition
from odradek.node.queues.leader.reader import BatchReader
from odradek.proto.kafka.record_batch import CONTROL, parse_header

LONGER_THAN_A_LOCK_S = 40


def damage(monkeypatch):
    """Damage each batch that has the value `good` when its leader reads it, until `monkeypatch.undo()`."""
    split = BatchReader._split

    def split_damaged(reader, data, on_ready):
        return split(reader, bytes(data).replace(b"good", b"evil"), on_ready)

    monkeypatch.setattr(BatchReader, "_split", split_damaged)


async def queue_of(node, *batches, **fields):
    queue = await Queue(node.services).create(partition_count=1, max_deliveries=1, **fields)
    for values in batches:
        await queue.publish(*values)
    return queue


def deliveries_of(worker):
    return [(one.value, one.deliveries) for one in worker.got]


@on_node
@with_remote_leader
async def test_a_damaged_message_holds_up_no_other_and_keeps_its_deliveries(node, monkeypatch):
    queue = await queue_of(node, [b"first"], [b"good", b"beside"], [b"last"])
    damage(monkeypatch)
    worker = await queue.worker()
    await asyncio.sleep(1)
    assert worker.values == [b"first", b"last"]
    assert await worker.settle(ACCEPT, 1, 2) == ["", ""]
    await asyncio.sleep(3 * LONGER_THAN_A_LOCK_S)

    monkeypatch.undo()
    await asyncio.sleep(LONGER_THAN_A_LOCK_S)
    assert deliveries_of(worker)[2:] == [(b"good", 1), (b"beside", 1)]


@pytest.mark.ci
@pytest.mark.parametrize("lock_ms", [15_000, 600_000])
@pytest.mark.parametrize("end", ["close", "resume"])
@on_node
async def test_the_end_of_a_stream_costs_a_damaged_message_no_delivery(node, monkeypatch, lock_ms, end):
    queue = await queue_of(node, [b"first"], [b"good"], lock_duration_ms=lock_ms)
    damage(monkeypatch)
    worker = await queue.stream(1)
    await asyncio.sleep(1)
    if end == "close":
        await worker.close()
    successor = await queue.stream(2)
    await asyncio.sleep(2 * LONGER_THAN_A_LOCK_S)

    monkeypatch.undo()
    await asyncio.sleep(LONGER_THAN_A_LOCK_S)
    await successor.close()
    assert (b"good", 1) in deliveries_of(successor)


@on_node
async def test_damaged_messages_use_no_credit_and_are_rarely_read_and_logged(node, monkeypatch, caplog):
    queue = await queue_of(node, [b"good"] * 5, [b"last"])
    damage(monkeypatch)
    worker = await queue.worker(credit=1)
    await asyncio.sleep(1)
    assert worker.values == [b"last"]
    assert await worker.settle(ACCEPT, 1) == [""]

    with patch.object(Acquisition, "send", autospec=True, side_effect=Acquisition.send) as send:
        await asyncio.sleep(25)
    assert send.call_count < 30
    assert caplog.text.count("the batch at offset 0 has a wrong checksum") == 1


@on_node
async def test_a_damaged_batch_with_more_messages_than_locks_holds_up_no_other(node, monkeypatch):
    queue = await queue_of(node, [b"good"] * 2101, [b"last"])
    damage(monkeypatch)
    worker = await queue.worker()
    await asyncio.sleep(5)
    assert worker.values == [b"last"]


@pytest.mark.parametrize(("position", "value"), [(22, CONTROL), (60, 0)], ids=["control bit", "record count"])
@on_node
async def test_a_batch_that_damage_makes_look_like_a_marker_holds_up_no_other(
    node, monkeypatch, position, value
):
    queue = await queue_of(node, [b"good"], [b"last"])
    split = BatchReader._split

    def split_damaged(reader, data, on_ready):
        damaged = bytearray(data)
        if parse_header(data).base_offset == 0:
            damaged[position] = value
        return split(reader, bytes(damaged), on_ready)

    monkeypatch.setattr(BatchReader, "_split", split_damaged)
    worker = await queue.worker()
    await asyncio.sleep(1)
    assert worker.values == [b"last"]

    monkeypatch.undo()
    await asyncio.sleep(LONGER_THAN_A_LOCK_S)
    assert deliveries_of(worker) == [(b"last", 1), (b"good", 1)]
