import asyncio
import gc
import time
from contextlib import asynccontextmanager

import grpc
import pytest
from tests.unit.client.fake_node import FakeNode
from tests.unit.client.fake_stream import Streams
from tests.unit.client.responses import assigned, committed, records, revoking, seeked

from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import (
    CallTimeoutError,
    ClosedError,
    CommitFailedError,
    DeserializationError,
    FencedError,
    InvalidRequestError,
    OffsetOutOfRangeError,
)
from odradek.client.records import Position, TopicPartition

T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)


@asynccontextmanager
async def reading(**settings):
    """A consumer, and the node's end of its stream. At the end the node ends the stream that is open then."""
    async with FakeNode() as node:
        streams = Streams(node)
        settings.setdefault("topics", ["t"])
        consumer = Consumer(node.address, **settings)
        consumer.start()
        end = await streams.opened()
        yield consumer, end, streams
        if not end.over.done():
            end.end()
        await consumer.close()


async def offsets_of(consumer, count):
    found = []
    while len(found) < count:
        found += [record.offset for record in await consumer.poll(count - len(found), timeout_ms=10_000)]
    return found


async def test_records_come_one_by_one():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 7)), records(0, [7, 8]))
        record = await anext(consumer)
        assert (record.topic, record.partition, record.offset, record.value) == ("t", 0, 7, b"7")
        assert (await anext(consumer)).offset == 8
        assert consumer.assignment == {T0}
        assert consumer.position(T0) == 9
        assert consumer.high_watermark(T0) == 1000


async def test_a_record_is_acknowledged_when_the_next_is_asked_for():
    async with reading(group_id="g", credit=1000) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0, 1]))
        await anext(consumer)
        await anext(consumer)
        assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 0


async def test_records_of_a_poll_are_acknowledged_by_the_next():
    async with reading(group_id="g") as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0, 1, 2]))
        assert await offsets_of(consumer, 2) == [0, 1]
        assert await offsets_of(consumer, 1) == [2]
        assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 1


async def test_a_poll_does_not_wait_for_more_than_it_must():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0, 1, 2]))
        assert len(await consumer.poll(500, timeout_ms=60_000)) == 3
        assert await consumer.poll(timeout_ms=0) == []
        with pytest.raises(ValueError, match="max_records"):
            await consumer.poll(0)


@pytest.mark.parametrize(("error", "is_acknowledged"), [(None, True), (KeyError("k"), False)])
async def test_leaving_the_block_acknowledges_what_was_dealt_with(error, is_acknowledged):
    async with FakeNode() as node:
        streams = Streams(node)

        async def read():
            async with Consumer(node.address, topics=["t"], group_id="g") as consumer:
                await anext(consumer)
                if error is not None:
                    raise error

        reader = asyncio.create_task(read())
        end = await streams.opened()
        await end.hears("subscribe")
        await end.say(assigned((0, 0)), records(0, [0]))
        last = await end.heard()
        assert (last is not None) is is_acknowledged
        end.end()
        await asyncio.wait([reader])
        assert reader.exception() is error


async def test_by_hand():
    async with reading(group_id="g", auto_commit=False) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0, 1, 2]))
        first, *_ = await consumer.poll()
        consumer.acknowledge(first)
        assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 0
        commit = asyncio.create_task(consumer.commit())
        request = (await end.hears("commit")).commit
        assert [(one.partition, one.offset) for one in request.offsets] == [(0, 1)]
        await end.say(committed(request.request_id, (0, "")))
        await commit


async def test_without_a_group_nothing_is_committed():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        record = await anext(consumer)
        with pytest.raises(InvalidRequestError):
            consumer.acknowledge(record)
        with pytest.raises(InvalidRequestError):
            await consumer.commit()


async def test_seeking():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        await anext(consumer)
        seek = asyncio.create_task(consumer.seek(T0, Position.latest()))
        request = (await end.hears("seek")).seek
        await end.say(records(0, [1]), seeked(request.request_id, 0, 90), records(0, [90]))
        assert await seek == 90
        assert (await anext(consumer)).offset == 90


async def test_pausing_and_resuming():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0), (1, 0)), records(0, [0]), records(1, [0]))
        assert len(await offsets_of(consumer, 2)) == 2
        consumer.pause(T0)
        await end.hears("pause")
        await end.say(records(0, [1]), records(1, [1]))
        assert (await anext(consumer)).partition == 1
        consumer.resume(T0)
        request = (await end.hears("seek")).seek
        await end.hears("resume")
        await end.say(seeked(request.request_id, 0, 1), records(0, [1]))
        assert (await anext(consumer)).offset == 1


async def test_another_stream_goes_on_behind_the_last_record():
    async with reading() as (consumer, end, streams):
        await end.say(assigned((0, 0)), records(0, [0, 1, 2]))
        assert await offsets_of(consumer, 2) == [0, 1]
        end.end(grpc.StatusCode.UNAVAILABLE)
        end = await streams.opened()
        await end.say(assigned((0, 0)), records(0, [0, 1, 2]))
        seek = (await end.hears("seek")).seek
        await end.say(seeked(seek.request_id, 0, 2), records(0, [2, 3]))
        assert await offsets_of(consumer, 2) == [2, 3]
        end.end()
        await consumer.close()


async def test_the_place_in_the_group_is_the_same_for_every_stream(deaf):
    async with reading(group_id="g") as (consumer, end, streams):
        first = (await end.hears("subscribe")).subscribe.instance_id
        await end.say(assigned((0, 0)))
        end.end(grpc.StatusCode.UNAVAILABLE)
        end = await streams.opened()
        assert (await end.hears("subscribe")).subscribe.instance_id == first != ""
        assert Consumer(deaf, topics=["t"])._config.instance_id != first
        await end.say(assigned((0, 0)))
        end.end()
        await consumer.close()


async def test_callbacks_come_before_the_records_of_their_assignment():
    told = []
    gate = asyncio.Event()

    async def on_assigned(partitions):
        await gate.wait()
        told.append(("assigned", [tp.partition for tp in partitions]))

    def on_revoked(partitions):
        told.append(("revoked", [tp.partition for tp in partitions]))

    async with reading(group_id="g", on_assigned=on_assigned, on_revoked=on_revoked) as (consumer, end, _):
        await end.say(assigned((0, 0), (1, 0)), records(0, [0]))
        assert await consumer.poll(timeout_ms=50) == []
        gate.set()
        assert (await anext(consumer)).offset == 0
        assert told == [("assigned", [0, 1])]
        await end.say(revoking(), assigned((1, 0), generation=2), records(1, [0]))
        assert (await anext(consumer)).partition == 1
        assert told[1:] == [("revoked", [0, 1]), ("assigned", [1])]


async def test_a_callback_that_fails_is_heard_of():
    def on_assigned(partitions):
        raise KeyError("mine")

    async with reading(on_assigned=on_assigned) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        with pytest.raises(KeyError, match="mine"):
            await anext(consumer)
        assert (await anext(consumer)).offset == 0


@pytest.mark.ci
@pytest.mark.parametrize(
    ("status", "reason", "cls"),
    [
        (grpc.StatusCode.ABORTED, "FENCED_INSTANCE_ID", FencedError),
        (grpc.StatusCode.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", OffsetOutOfRangeError),
        (grpc.StatusCode.INVALID_ARGUMENT, "INVALID_REGULAR_EXPRESSION", InvalidRequestError),
    ],
)
async def test_what_is_final_ends_everything(status, reason, cls):
    async with reading(group_id="g", instance_id="fixed") as (consumer, end, _):
        await end.say(assigned((0, 0)))
        commit = asyncio.create_task(consumer.commit({T0: 3}))
        await end.hears("commit")
        end.end(status, reason)
        with pytest.raises(cls):
            await anext(consumer)
        with pytest.raises(cls):
            await consumer.poll()
        with pytest.raises(cls):
            await commit
        unheard = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: unheard.append(context))
    del commit, consumer, end
    gc.collect()
    assert unheard == []


async def test_a_consumer_with_a_random_instance_id_joins_again_when_it_is_fenced():
    async with reading(group_id="g") as (_, end, streams):
        end.end(grpc.StatusCode.ABORTED, "FENCED_INSTANCE_ID")
        await (await streams.opened()).hears("subscribe")


@pytest.mark.ci
async def test_such_a_fence_only_aborts_the_transaction_of_an_exactly_once_consumer():
    async with reading(group_id="g", exactly_once=True) as (consumer, end, _):
        await end.say(assigned((0, 0)))
        await end.say(records(0, [0]))
        await anext(consumer)
        transaction = asyncio.create_task(consumer.transact([]))
        await end.hears("transact")
        end.end(grpc.StatusCode.ABORTED, "FENCED_INSTANCE_ID")
        assert await transaction is False


async def test_closing_ends_the_iteration():
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0)))
        found = [record async for record in _closing(consumer, end)]
        assert found == []
        with pytest.raises(ClosedError):
            await consumer.poll()
        with pytest.raises(ClosedError):
            await consumer.seek(T0, 0)
        await consumer.close()


async def _closing(consumer, end):
    asyncio.get_running_loop().call_later(0.02, end.end)
    closing = asyncio.create_task(consumer.close())
    async for record in consumer:
        yield record
    await closing


@pytest.mark.parametrize("settings", [{}, {"topics": "t"}, {"topics": ["t"], "offset_reset": "x"}])
def test_settings_that_cannot_be(deaf, settings):
    with pytest.raises(ValueError):
        Consumer(deaf, **settings)


def test_a_setting_that_is_none(deaf):
    settings = {"topic": "t"}
    with pytest.raises(TypeError, match="topic"):
        Consumer(deaf, topics=["t"], **settings)


async def test_before_the_start_nothing_is_read(deaf):
    with pytest.raises(ClosedError, match="not started"):
        await anext(Consumer(deaf, topics=["t"]))


async def until_revoking(consumer, end):
    await end.say(revoking())
    while not consumer._state._is_revoking:
        await consumer._wait(None)


async def test_a_rebalance_waits_for_the_record_in_progress_and_not_for_the_buffer():
    async with reading(group_id="g") as (consumer, end, _):
        await end.say(assigned((0, 0), generation=4), records(0, [0, 1, 2]))
        await anext(consumer)
        await until_revoking(consumer, end)
        assert consumer._state.owes_release
        assert await consumer.poll(timeout_ms=0) == []
        assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 0
        assert (await end.heard()).release.generation == 4
        await end.say(assigned((0, 3), generation=5))
        assert await offsets_of(consumer, 2) == [1, 2]


@pytest.mark.parametrize("finish", [Consumer.acknowledge, lambda consumer, _: consumer.release()])
async def test_a_rebalance_waits_for_work_in_the_background(finish, monkeypatch, caplog):
    monkeypatch.setattr("odradek.client.consumer.consumer.SLOW_REBALANCE_S", 0)
    async with reading(group_id="g", auto_commit=False) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        record = await anext(consumer)
        await until_revoking(consumer, end)
        await consumer.poll(timeout_ms=0)
        await asyncio.sleep(0.01)
        assert consumer._state.owes_release and "group g waits" in caplog.text
        finish(consumer, record)
        await end.hears("release")


async def test_a_program_that_commits_from_time_to_time_releases_at_its_next_poll():
    async with reading(group_id="g", auto_commit=False) as (consumer, end, _):
        await consumer.commit()
        await end.say(assigned((0, 0)), records(0, [0]))
        await anext(consumer)
        await until_revoking(consumer, end)
        assert consumer._state.owes_release
        await consumer.poll(timeout_ms=0)
        assert not consumer._state.owes_release


async def test_a_rebalance_waits_for_on_revoked_even_if_that_ends_cancelled():
    gate = asyncio.get_running_loop().create_future()
    async with reading(group_id="g", on_revoked=lambda _: gate) as (consumer, end, _):
        await end.say(assigned((0, 0)))
        await until_revoking(consumer, end)
        assert consumer._state.owes_release
        gate.cancel()
        await end.hears("release")
        with pytest.raises(RuntimeError, match="on_revoked ended with CancelledError"):
            await consumer.poll()


async def test_bytes_are_granted_again_when_they_have_left_the_buffer():
    async with reading(max_buffered_bytes=100) as (consumer, end, _):
        assert (await end.heard()).credit_bytes == 100
        response = records(0, [0, 1])
        response.MergeFrom(records(1, [0]))
        response.records.partitions[0].size_bytes, response.records.partitions[1].size_bytes = 60, 70
        await end.say(assigned((0, 0), (1, 0)), response)
        await offsets_of(consumer, 2)
        assert (await end.heard()).credit_bytes == 60
        consumer.pause(T1)
        assert (await end.heard()).credit_bytes == 70


@pytest.mark.parametrize("read", [anext, lambda consumer: consumer.poll(1)])
async def test_other_tasks_run_between_buffered_records(read):
    async with reading() as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, range(3)))
        await anext(consumer)
        other = asyncio.create_task(asyncio.sleep(0))
        time.sleep(0.02)  # noqa: ASYNC251
        await read(consumer)
        assert other.done()


async def test_a_record_that_cannot_be_deserialized_costs_no_other():
    async with reading(value_deserializer={b"0": "a", b"2": "c"}.__getitem__) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, range(3)))
        assert [record.value for record in await consumer.poll(timeout_ms=10_000)] == ["a"]
        with pytest.raises(DeserializationError, match="record 1 of t-0"):
            await consumer.poll()
        assert (await anext(consumer)).value == "c"


async def test_commit_and_seek_have_timeouts():
    async with reading(group_id="g") as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        await anext(consumer)
        with pytest.raises(CallTimeoutError, match="commit was not confirmed within 20 ms"):
            await consumer.commit({T0: 1}, timeout_ms=20)
        with pytest.raises(CallTimeoutError, match="seek was not confirmed within 20 ms"):
            await consumer.seek(T0, 7, timeout_ms=20)
        await end.say(seeked((await end.hears("seek")).seek.request_id, 0, 7), records(0, [7]))
        assert (await anext(consumer)).offset == 7


async def test_a_commit_is_repeated_while_the_coordinator_moves_and_undoes_no_later_one():
    async with reading(group_id="g") as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0]))
        await anext(consumer)
        commits = [asyncio.create_task(consumer.commit({T0: offset})) for offset in (1, 2)]
        first, second = [(await end.hears("commit")).commit.request_id for _ in commits]
        await end.say(committed(first, (0, "NOT_COORDINATOR")), committed(second, (0, "")))
        again = (await end.hears("commit")).commit
        assert again.offsets[0].offset == 2
        await end.say(committed(again.request_id, (0, "ILLEGAL_GENERATION")))
        with pytest.raises(CommitFailedError, match="ILLEGAL_GENERATION"):
            await commits[0]
        await commits[1]


async def test_another_event_loop_gets_no_record():
    async with reading() as (consumer, _, _):
        with pytest.raises(RuntimeError, match="another event loop"):
            await asyncio.to_thread(asyncio.run, consumer.poll())


@pytest.mark.parametrize("sign", ["none", "timeout", "task"])
async def test_a_program_that_asks_for_more_is_released_unless_it_works_in_the_background(sign, monkeypatch):
    monkeypatch.setattr("odradek.client.consumer.consumer.IDLE_RELEASE_S", 0)
    settings = {"rebalance_timeout_ms": 60_000} if sign == "timeout" else {}
    async with reading(group_id="g", auto_commit=False, **settings) as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, [0, 1]))
        first, _ = await consumer.poll(timeout_ms=10_000)

        async def finish():
            consumer.acknowledge(first)

        await (asyncio.create_task(finish()) if sign == "task" else finish())
        await until_revoking(consumer, end)
        await consumer.poll(timeout_ms=0)
        await asyncio.sleep(0.01)
        assert consumer._state.owes_release is (sign != "none")


async def test_a_refused_seek_or_commit_changes_nothing_and_stop_ends_the_iteration():
    async with reading(group_id="g") as (consumer, end, _):
        await end.say(assigned((0, 0)), records(0, range(3)))
        await anext(consumer)
        for call in (consumer.seek(T0, 2.0), consumer.commit({T0: 2.0})):
            with pytest.raises(TypeError, match="offset must be an int"):
                await call
        assert [consumer.stop() or record.offset async for record in consumer] == [1]


async def test_a_seek_waits_for_the_first_assignment():
    async with reading() as (consumer, end, _):
        with pytest.raises(CallTimeoutError, match="no partition was assigned within 1 ms"):
            await consumer.seek(T0, 3, timeout_ms=1)
        with pytest.raises(InvalidRequestError, match="no assignment yet"):
            consumer.pause(T0)
        mine, other = (asyncio.create_task(consumer.seek(tp, 3)) for tp in (T0, T1))
        await asyncio.sleep(0)
        await end.say(assigned((0, 0)))
        await end.say(seeked((await end.hears("seek")).seek.request_id, 0, 3))
        assert await mine == 3
        with pytest.raises(InvalidRequestError, match="t-1 is not assigned"):
            await other


async def test_a_consumer_that_names_its_partitions_has_them_before_the_node_answers():
    async with reading(topics=(), partitions={T0: 0}) as (consumer, end, _):
        with pytest.raises(InvalidRequestError, match="t-1 is not assigned"):
            await consumer.seek(T1, 0)
        assert consumer.position(T0) == consumer.high_watermark(T0) == -1
        consumer.pause(T0)
        await end.say(assigned((0, 0)))
        assert [one.partition for one in (await end.hears("pause")).pause.partitions] == [0]
