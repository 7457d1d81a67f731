import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.client import (
    ClosedError,
    InvalidRecordError,
    SendFailedError,
    UnknownTopicError,
    json_serializer,
)


@pytest.mark.ci
def test_threads_share_a_producer_and_keep_their_order(broker):
    with broker.producer(value_serializer=json_serializer, max_buffered_bytes=5_000) as producer:
        with ThreadPoolExecutor(4) as pool:
            sent = list(pool.map(lambda name: [producer.send("t", [name, n]) for n in range(500)], "abcd"))
        producer.flush()
        assert len({future.result(0).offset for futures in sent for future in futures}) == 2000
    values = [json.loads(record.value) for record in broker.records("t")]
    for name in "abcd":
        assert [n for who, n in values if who == name] == list(range(500))
    with pytest.raises(ClosedError):
        producer.send("t", 1)


def test_a_list_keeps_its_place_among_single_records_and_names_its_failures(broker, caplog):
    with pytest.raises(SendFailedError), broker.producer() as producer:
        producer.send("t", b"a")
        whole = producer.send_many("t", [b"b", b"c"])
        partly = producer.send_many("t", [b"x", b"d"], timestamps_ms=[time.time_ns(), None])
        producer.send("t", b"e")
    assert [one.offset for one in whole.result(0)] == [1, 2]
    assert list(partly.exception(0).failed) == [0] and "1 of 2 records failed" in caplog.text
    assert b"".join(one.value for one in broker.records("t")) == b"abcde"


def test_flush_raises_once_and_only_what_nobody_has_retrieved(broker):
    with broker.producer() as producer:
        assert producer.send("t", b"", timestamp_ms=time.time_ns()).exception()
        with pytest.raises(InvalidRecordError):
            producer.publish("t", b"", timestamp_ms=time.time_ns())
        producer.flush()
        producer.send("t", b"", timestamp_ms=time.time_ns())
        with pytest.raises(InvalidRecordError):
            producer.flush()


def test_a_serializer_runs_in_the_thread_of_the_caller(broker):
    with broker.producer(value_serializer=lambda _: threading.current_thread().name) as producer:
        producer.publish("t", 1)
    assert broker.records("t")[0].value.decode() == threading.current_thread().name


def test_wrong_records_fail_alone_and_are_logged(broker, caplog):
    with pytest.raises((InvalidRecordError, UnknownTopicError)), broker.producer(linger_ms=1000) as producer:
        with pytest.raises(TypeError, match="timestamp_ms"):
            producer.send("t", b"", timestamp_ms=1.5)
        sent = [
            producer.send("t", b"", **more)
            for more in ({}, {"timestamp_ms": time.time_ns()}, {"partition": 9}, {})
        ]
    assert [type(one.exception(0)) for one in sent[1:3]] == [InvalidRecordError, UnknownTopicError]
    assert len(broker.records("t")) == 2
    assert "not delivered: INVALID_TIMESTAMP" in caplog.text


def test_publish_does_not_linger_and_takes_earlier_records_along(broker):
    with broker.producer(linger_ms=3_600_000, delivery_timeout_ms=10_000) as producer:
        for first in 0, 2:  # before and after the topic is known
            earlier = producer.send("t", b"")
            assert producer.publish("t", b"").offset == first + 1
            assert earlier.result(0).offset == first


def test_records_that_are_batched_together_get_their_own_results(broker):
    broker.create_topic("wide", partitions=3)
    with broker.producer(batch_bytes=500) as producer:
        sent = [
            producer.send("wide", b"%d" % n, b"%d" % n if n % 5 else None, timestamp_ms=n) for n in range(200)
        ]
    stored = {int(one.value): tuple(one[:4]) for one in broker.records("wide")}
    assert dict(enumerate(future.result(0) for future in sent)) == stored


def test_records_pass_one_that_is_stuck_in_a_small_buffer(broker):
    with broker.producer(max_buffered_bytes=2_000) as producer:
        producer.publish("t", b"")
        broker.faults.fail("LogService/Metadata", error="LEADER_NOT_AVAILABLE")
        stuck = producer.send("unknown", b"")
        sent = producer._run(lambda _: [producer.send("t", bytes(100)) for _ in range(50)])  # in one drain
        assert sent[-1].result(30).offset == 50 and not stuck.done()
        with pytest.raises(ClosedError):
            producer.close(timeout_ms=1)


def test_a_log_handler_that_raises_does_not_stop_the_producer(broker, monkeypatch):
    monkeypatch.setattr("odradek.client.sync.delivery.log.warning", lambda *_: 1 / 0)
    with broker.producer() as producer:
        assert isinstance(
            producer.send("t", b"", timestamp_ms=time.time_ns()).exception(30), InvalidRecordError
        )
        assert producer.publish("t", b"").offset == 0


def test_a_partitioner_that_raises_fails_only_that_record(broker):
    with broker.producer(partitioner=lambda key, _: 0 // int(key)) as producer:
        sent = [producer.send("t", b"", b"%d" % key) for key in (1, 0, 2)]
        producer._run(lambda client: client._flush())
        assert [type(future.exception(0)) for future in sent] == [type(None), ZeroDivisionError, type(None)]


def test_send_waits_while_the_buffer_is_full_and_close_ends_every_future(broker):
    broker.faults.fail("LogService/Produce", error="NOT_ENOUGH_REPLICAS")
    producer, sent = broker.producer(max_buffered_bytes=100_000), []

    def close():
        with pytest.raises(ClosedError):
            producer.close(timeout_ms=1)

    closing = threading.Timer(0.3, close)
    closing.start()
    with pytest.raises(ClosedError):
        while len(sent) < 100:
            sent.append(producer.send("t", bytes(50_000)))
    closing.join()
    assert all(isinstance(future.exception(10), ClosedError) for future in sent)


def test_a_callback_that_would_block_the_client_is_refused(broker, caplog):
    with broker.producer(linger_ms=60_000) as producer:
        producer.send("t", b"").add_done_callback(lambda _: producer.publish("t", b""))
        producer.flush()
    assert "cannot wait for a client" in caplog.text
    assert len(broker.records("t")) == 1


def test_the_user_of_a_future_cannot_stop_the_loop(broker, caplog):
    with broker.producer(linger_ms=60_000) as producer:
        future = producer.send("t", b"")
        future.add_done_callback(sys.exit)
        with pytest.raises(TimeoutError):
            future.result(0.01)
        producer.flush()
        assert future.result().offset == 0 and "cannot exit the program" in caplog.text
