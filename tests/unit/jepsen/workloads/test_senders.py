"""Sending through both APIs: a sender's history agrees with the log."""

from tests.unit.jepsen.workloads.bench import BOTH_APIS, at_least, sent

from odradek.jepsen import history
from odradek.jepsen.payload import decode


def _in_the_log(bench, topic):
    return [
        (key, record.offset, decode(record.key, record.value, record.headers, key))
        for record in bench.broker.records(topic)
        for key in [f"{record.topic}/{record.partition}"]
    ]


@BOTH_APIS
def test_what_is_acknowledged_is_in_the_log_where_it_was_told(bench, api):
    topics = bench.topic(f"{api}-sent")
    spec = bench.spec(f"{api}-send", topics, 2_000.0)
    operations = history.pair(bench.run(spec, at_least(300, "send")))
    assert {operation.type for operation in operations} == {"ok"}
    assert sent(operations) == set(_in_the_log(bench, f"{api}-sent"))
    values = [operation.invoke.value[0][2] for operation in operations]
    assert values == list(range(spec.first_value, spec.first_value + len(values)))
    for key in spec.keys:
        stored = [value for where, _, value in _in_the_log(bench, f"{api}-sent") if where == key]
        assert stored == sorted(stored)


def test_answers_that_are_lost_double_nothing(bench):
    topics = bench.topic("kafka-retried")
    bench.broker.faults.drop_connection("Produce", when="after", times=3)
    operations = history.pair(bench.run(bench.spec("kafka-send", topics, 500.0), at_least(200, "send")))
    assert bench.broker.faults.fired["Produce"] >= 3
    log = [value for _, _, value in _in_the_log(bench, "kafka-retried")]
    assert sorted(log) == sorted(operation.invoke.value[0][2] for operation in operations)


def test_what_is_refused_for_good_is_a_fail(bench):
    topics = bench.topic("kafka-refused")
    bench.broker.faults.fail("Produce", error="INVALID_RECORD", times=1)
    operations = history.pair(bench.run(bench.spec("kafka-send", topics, 500.0), at_least(100, "send")))
    failed = [operation for operation in operations if operation.type == "fail"]
    assert failed and {operation.completion.error for operation in failed} == {"INVALID_RECORD"}
    unwritten = {operation.invoke.value[0][2] for operation in failed}
    assert not unwritten & {value for _, _, value in _in_the_log(bench, "kafka-refused")}


@BOTH_APIS
def test_who_was_torn_down_is_followed_by_another_process(bench, api):
    spec = bench.spec(f"{api}-send", bench.topic(f"{api}-torn"), 500.0, crash_mean_s=0.1)
    events = bench.run(spec, at_least(2, "crash", "info"))
    names = dict.fromkeys(event.process for event in events)
    assert list(names)[:2] == [spec.name, f"{spec.name}+1"]
    operations = history.pair(events)
    values = [operation.invoke.value[0][2] for operation in operations if operation.invoke.f == "send"]
    assert len(values) == len(set(values))
    assert {operation.type for operation in operations if operation.invoke.f == "send"} <= {"ok", "info"}
    acknowledged = sent([operation for operation in operations if operation.invoke.f == "send"])
    assert acknowledged <= set(_in_the_log(bench, f"{api}-torn"))
