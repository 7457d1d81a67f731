import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from odradek.client import ClosedError
from odradek.client.sync.background import BackgroundLoop


@pytest.fixture(autouse=True)
def jobs(broker):
    with broker.producer() as producer:
        producer.send_many(broker.create_queue("jobs"), [b"%d" % number for number in range(100)])


def remaining(broker, count):
    with broker.queue_consumer("jobs", credit=100) as consumer:
        return {int(one.value): one.delivery_count for one in itertools.islice(consumer, count)}


def test_a_loop_that_does_not_wait_settles_exactly_what_it_has_reached(broker, monkeypatch):
    run, calls = BackgroundLoop.run, []
    monkeypatch.setattr(BackgroundLoop, "run", lambda *given: calls.append(None) or run(*given))
    with broker.queue_consumer("jobs", credit=100) as consumer:
        for message in itertools.islice(consumer, 60):
            consumer.accept_nowait(message)
        assert len(calls) < 10
        with pytest.raises(ValueError, match="settled already"):
            consumer.accept_nowait(message)
        unfinished = next(consumer)
    with pytest.raises(ClosedError):
        consumer.accept_nowait(unfinished)
    assert remaining(broker, 40) == {60: 2} | dict.fromkeys(range(61, 100), 1)


def test_flush_waits_until_accepts_and_rejections_are_stored(broker, caplog):
    def deserialize(data):
        return 1 / (int(data) - 5)

    with broker.queue_consumer("jobs", credit=30, value_deserializer=deserialize) as consumer:
        for message in itertools.islice(consumer, 99):
            consumer.accept_nowait(message)
        consumer.flush()
        assert not consumer._client._state.has_locks
    assert "ZeroDivisionError" in caplog.text
    with broker.admin() as admin:
        assert [one.record.value for one in admin.peek_queue("jobs", state="dead")] == [b"5"]


def test_a_signal_handler_that_raises_in_a_deserializer_makes_no_dead_letter(broker):
    pending, reused, values = set(range(0, 100, 7)), [], []

    def deserialize(data):
        if int(data) in pending:
            pending.remove(int(data))
            raise TimeoutError
        reused[:] = [int(data)]
        return reused

    with broker.queue_consumer("jobs", credit=100, value_deserializer=deserialize) as consumer:
        while 99 not in values:
            with suppress(TimeoutError):
                values += next(consumer).value
    assert values == list(range(100))


@pytest.mark.parametrize("credit", [1, 100])
def test_the_message_of_an_interrupted_call_comes_next(broker, monkeypatch, credit):
    def interrupted(background, function):
        monkeypatch.undo()
        background.run(function)
        raise KeyboardInterrupt

    with broker.queue_consumer("jobs", credit=credit) as consumer:
        monkeypatch.setattr(BackgroundLoop, "run", interrupted)
        with pytest.raises(KeyboardInterrupt):
            next(consumer)
        message = consumer.receive(timeout_ms=5000)
        assert message is not None and (message.value, message.delivery_count) == (b"0", 1)


@pytest.mark.ci
def test_threads_get_each_message_once_and_stop_ends_them(broker):
    def work(_):
        for message in consumer:
            consumer.accept_nowait(message)
            found.append(int(message.value))
            if len(found) == 100:
                consumer.stop()

    found = []
    with broker.queue_consumer("jobs", credit=20) as consumer, ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))
    assert sorted(found) == list(range(100))


@pytest.mark.ci
def test_leaving_the_block_stores_accepts_across_a_restart(broker):
    with broker.queue_consumer("jobs", credit=100) as consumer:
        messages = list(itertools.islice(consumer, 99))
        broker.restart()
        for message in messages:
            consumer.accept_nowait(message)
    assert list(remaining(broker, 1)) == [99]
