"""Publish under producer names: answers that are lost double nothing."""

from tests.unit.jepsen.workloads.bench import at_least, sent

from odradek.jepsen import history
from odradek.jepsen.payload import decode
from odradek.jepsen.workloads import grpc_named_sender


def test_answers_that_are_lost_double_nothing(bench, monkeypatch):
    monkeypatch.setattr(grpc_named_sender, "_DELIVERY_S", 60.0)  # on a busy machine, too, nothing is given up
    topics = bench.topic("named")
    bench.broker.faults.drop_connection("RecordService/Publish", when="after", times=5)
    bench.broker.faults.drop_connection("RecordService/Publish", when="before", times=2)
    spec = bench.spec("grpc-named-send", topics, 1_000.0, answer_timeout_ms=2_000)
    events = bench.run(spec, at_least(120, "send"))
    operations = history.pair(events)
    assert bench.broker.faults.fired["RecordService/Publish"] == 7
    assert {operation.completion.error for operation in operations} == {None}
    log = [
        (f"named/{record.partition}", record.offset, decode(record.key, record.value, record.headers))
        for record in bench.broker.records("named")
    ]
    assert len(log) == len(set(log)) and set(log) == sent(operations)
    assert len({event.process for event in events}) == 4


def test_a_node_that_is_slower_than_the_first_timeout_takes_records(bench, monkeypatch):
    monkeypatch.setattr(grpc_named_sender, "_DELIVERY_S", 30.0)
    bench.broker.faults.delay("RecordService/Publish", seconds=0.1)
    spec = bench.spec("grpc-named-send", bench.topic("slow"), 1_000.0, answer_timeout_ms=50)
    events = bench.run(spec, lambda events: any(event.type != "invoke" for event in events))
    assert next(event.type for event in events if event.type != "invoke") == "ok"
