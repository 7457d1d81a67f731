import itertools
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from tests.support.waiting import wait_until

from odradek.client import DeserializationError, OutputRecord, json_deserializer
from odradek.client.sync.background import BackgroundLoop


@pytest.fixture(autouse=True)
def numbers(broker):
    with broker.producer() as producer:
        for number in range(100):
            producer.send("t", b"%d" % number)


def test_a_group_continues_behind_the_last_finished_record(broker):
    def consumer():
        return broker.consumer("t", group_id="g", value_deserializer=json_deserializer, max_buffered_bytes=1)

    with consumer() as first:
        assert [record.value for record in itertools.islice(first, 3)] == [0, 1, 2]
    with pytest.raises(KeyError, match="3"), consumer() as second:
        raise KeyError(next(second).value)
    with consumer() as third:
        assert next(third).value == 3


def test_a_loop_over_a_poll_that_is_left_early_commits_only_what_it_has_reached(broker):
    for first in 0, 10:
        with broker.consumer("t", group_id="g") as consumer:
            reached = itertools.islice(consumer.poll(timeout_ms=10_000), 10)
            assert [record.offset for record in reached] == list(range(first, first + 10))


def test_a_second_thread_cannot_commit_the_records_of_the_first(broker):
    with broker.consumer("t", group_id="g") as consumer, ThreadPoolExecutor(1) as pool:
        next(consumer)
        with pytest.raises(RuntimeError, match="give each thread its own Consumer"):
            pool.submit(consumer.poll).result()
        assert next(consumer).offset == 1


def test_threads_get_each_record_once_and_close_ends_them(broker):
    def read(_):
        found = []
        for record in consumer:
            found.append(record.offset)
            if record.offset == 99:
                consumer.close()
        return found

    consumer = broker.consumer("t")
    with ThreadPoolExecutor(4) as pool:
        assert sorted(itertools.chain(*pool.map(read, range(4)))) == list(range(100))


@pytest.mark.ci
def test_callbacks_run_in_the_polling_thread_and_can_call_the_consumer(broker):
    threads = []

    def on_assigned(partitions):
        threads.append(threading.current_thread())
        for partition in partitions:
            consumer.seek(partition, 99)

    settings = {"group_id": "g", "auto_commit": False, "session_timeout_ms": 1500}
    callbacks = {"on_assigned": on_assigned, "on_revoked": lambda _: consumer.commit()}
    with broker.consumer("t", instance_id="b", **callbacks, **settings) as consumer:
        assert next(consumer).offset == 99
        with broker.consumer("t", instance_id="a", **settings) as other:
            while not other.assignment:
                consumer.poll(timeout_ms=10)
            assert other.position(("t", 0)) == 100
    assert set(threads) == {threading.current_thread()}


@pytest.mark.ci
def test_records_of_an_interrupted_call_are_neither_skipped_nor_committed(broker, monkeypatch):
    def interrupted(background, function):
        monkeypatch.undo()
        background.run(function)
        raise KeyboardInterrupt

    with broker.consumer("t", group_id="g") as consumer:
        for offset in range(2):
            assert next(consumer).offset == offset
            monkeypatch.setattr(BackgroundLoop, "run", interrupted)
            with pytest.raises(KeyboardInterrupt):
                consumer.poll(5)
    with broker.consumer("t", group_id="g") as consumer:
        assert next(consumer).offset == 2


def test_stop_ends_a_busy_and_an_idle_iteration_without_a_repeated_record(broker):
    with broker.consumer("t", group_id="g") as consumer:
        assert [consumer.stop() or record.offset for record in consumer] == [0]
    with broker.consumer("t", group_id="g") as consumer:
        assert [record.offset for record in itertools.islice(consumer, 99)] == list(range(1, 100))
        threading.Timer(0.05, consumer.stop).start()
        assert list(consumer) == []


def test_the_end_of_a_stopped_iteration_acknowledges_its_last_record(broker):
    for offset in range(2):
        consumer = broker.consumer("t", group_id="g")
        offsets = [consumer.stop() or record.offset for record in consumer]
        consumer.close()  # unlike the end of a `with` block, this acknowledges nothing
        assert offsets == [offset]


def test_a_loop_does_not_switch_threads_for_each_record(broker, monkeypatch):
    run, calls = BackgroundLoop.run, []
    monkeypatch.setattr(BackgroundLoop, "run", lambda *given: calls.append(None) or run(*given))
    monkeypatch.setattr("odradek.client.consumer.consumer.ACKNOWLEDGE_DELAY_MS", 60_000)
    with broker.consumer("t", group_id="g", auto_commit=False) as consumer:
        for record in itertools.islice(consumer, 60):
            consumer.acknowledge(record)
        assert len(calls) < 10
        assert consumer.position(("t", 0)) == 60
    with broker.consumer("t", group_id="g") as consumer:
        assert next(consumer).offset == 60


def test_finished_records_are_committed_while_the_loop_is_stuck_at_the_next(broker):
    with broker.consumer("t", group_id="g") as consumer, broker.admin() as admin:
        assert [record.offset for record in itertools.islice(consumer, 8)] == list(range(8))
        wait_until(lambda: [one.offset for one in admin.list_group_offsets("g")] == [7])
        assert next(consumer).offset == 8


def test_a_loop_deserializes_a_record_only_when_it_gets_there(broker):
    reused = []

    def deserialize(data):
        reused[:] = [60 // (int(data) - 3)]
        return reused

    with broker.consumer("t", group_id="g", value_deserializer=deserialize) as consumer:
        assert [next(consumer).value[0] for _ in range(3)] == [-20, -30, -60]
        with pytest.raises(DeserializationError, match=r"record 3 .* ZeroDivisionError"):
            next(consumer)
        assert [next(consumer).value[0] for _ in range(2)] == [60, 30]


@pytest.mark.parametrize("interrupt", [KeyboardInterrupt, TimeoutError])
def test_a_signal_handler_that_raises_in_a_deserializer_costs_no_record(broker, interrupt):
    pending, values = set(range(0, 100, 7)), []

    def deserialize(data):
        if int(data) in pending:
            pending.remove(int(data))
            raise interrupt
        return int(data)

    with broker.consumer("t", group_id="g", value_deserializer=deserialize) as consumer:
        while 99 not in values:
            with suppress(interrupt):
                values.append(next(consumer).value)
    assert values == list(range(100))


def test_an_interrupted_deserializer_does_not_spoil_the_transaction_of_earlier_records(broker):
    pending = {b"3"}

    def deserialize(data):
        if data in pending:
            pending.remove(data)
            raise KeyboardInterrupt
        return int(data)

    with broker.consumer("t", group_id="g", exactly_once=True, value_deserializer=deserialize) as consumer:
        with pytest.raises(KeyboardInterrupt):
            list(consumer)
        assert consumer.transact([OutputRecord("t", b"100")])
        assert next(consumer).value == 3


def test_a_bad_record_is_reported_with_the_error_of_the_loops_thread(broker):
    with closing(sqlite3.connect(":memory:")) as database:  # no other thread may use it

        def deserialize(data):
            return database.execute("select 1").fetchone()[0] / int(data)

        with broker.consumer("t", value_deserializer=deserialize) as consumer:
            with pytest.raises(DeserializationError, match="ZeroDivisionError") as raised:
                next(consumer)
            assert isinstance(raised.value.__cause__, ZeroDivisionError)
            assert next(consumer).value == 1


def test_a_loop_gets_the_record_of_an_interrupted_read_before_those_that_were_lent(broker, monkeypatch):
    def interrupted(background, function):
        monkeypatch.undo()
        background.run(function)
        raise KeyboardInterrupt

    with broker.consumer("t", group_id="g") as consumer:
        for offset in range(5):
            assert next(consumer).offset == offset
            consumer.commit()
            monkeypatch.setattr(BackgroundLoop, "run", interrupted)
            with pytest.raises(KeyboardInterrupt):
                next(consumer)
