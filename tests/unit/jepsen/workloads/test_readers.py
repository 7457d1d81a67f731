"""Reading through both APIs: a reader's history has every record, at its offset."""

import pytest
from confluent_kafka import Producer
from tests.unit.jepsen.workloads.bench import BOTH_APIS, at_least, polled, records_at_least, sent

from odradek.client.records import ConsumerRecord
from odradek.jepsen import history
from odradek.jepsen.payload import encode
from odradek.jepsen.workloads.grpc_reader import collect


@pytest.mark.parametrize("mode", ["assign", "subscribe"])
@BOTH_APIS
def test_everything_is_read_in_order(bench, api, mode):
    topics = bench.topic(f"{api}-read-{mode}")
    known = sent(bench.send(topics, 200))
    spec = bench.spec(f"{api}-read", topics, 100.0, mode=mode, group=f"{api}-{mode}")
    events = bench.run(spec, records_at_least(len(known)))
    assert set(polled(events)) == known
    assert {event.f for event in events} == {mode, "poll"}
    if (api, mode) == ("kafka", "subscribe"):
        moved = [event for event in events if event.more and "rebalanced" in event.more]
        assert sorted(key for event in moved for key in event.more["rebalanced"]) == spec.keys
    for key in spec.keys:
        offsets = [offset for where, offset, _ in polled(events) if where == key]
        assert offsets == sorted(offsets)


def test_a_reader_that_takes_a_place_reads_what_is_new(bench):
    topics = bench.topic("kafka-read-end")
    bench.send(topics, 50)
    spec = bench.spec("kafka-read", topics, 50.0).again()
    events = bench.run(spec, at_least(3, "poll"))
    assert events[0].process == spec.name and polled(events) == []


@BOTH_APIS
def test_who_was_torn_down_is_followed_by_another_process(bench, api):
    topics = bench.topic(f"{api}-read-torn")
    spec = bench.spec(f"{api}-read", topics, 50.0, crash_mean_s=0.1)
    events = bench.run(spec, at_least(2, "assign"))
    assert {operation.type for operation in history.pair(events) if operation.invoke.f == "crash"} == {"info"}
    assert len({event.process for event in events}) >= 2


def test_records_that_nobody_sent_are_told_apart(bench):
    topics = bench.topic("kafka-read-corrupt", 1)
    producer = Producer({"bootstrap.servers": bench.broker.bootstrap_servers})
    name, data, headers = encode(5, "elsewhere/0")
    told = headers
    producer.produce("kafka-read-corrupt", data, name, headers=told)
    producer.produce("kafka-read-corrupt", b"noise")
    producer.flush()
    bench.send(topics, 10)
    events = bench.run(bench.spec("kafka-read", topics, 50.0), records_at_least(10))
    corrupt = [one for event in events if event.more for one in event.more.get("corrupt", ())]
    assert [(one["key"], one["offset"]) for one in corrupt] == [
        ("kafka-read-corrupt/0", 0),
        ("kafka-read-corrupt/0", 1),
    ]
    assert "elsewhere" in corrupt[0]["reason"] and "noise" in corrupt[1]["reason"]
    assert min(offset for _, offset, _ in polled(events)) == 2


def test_a_stream_that_is_refused_is_a_poll_that_failed_and_another_beginning(bench):
    spec = bench.spec("grpc-read", {"there-is-no-such-topic": 1}, 50.0)
    events = bench.run(spec, at_least(2, "assign"))
    failed = [operation for operation in history.pair(events) if operation.type == "fail"]
    assert failed and failed[0].invoke.f == "poll"
    assert failed[0].completion.error == "UNKNOWN_TOPIC_OR_PARTITION"


def test_grpc_records_that_nobody_sent_are_told_apart():
    name, data, headers = encode(5, "t/0")
    good = ConsumerRecord("t", 0, 7, 0, name, data, tuple(headers))
    polled_ = collect([good, good._replace(partition=1), good._replace(offset=8, value=b"noise")])
    assert polled_.value() == [["poll", {"t/0": [[7, 5]]}]]
    assert [(one["key"], one["offset"]) for one in polled_.corrupt] == [("t/1", 7), ("t/0", 8)]
