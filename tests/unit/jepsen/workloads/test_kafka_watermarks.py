"""From where to where partitions can be read."""

from unittest.mock import Mock

from confluent_kafka import Consumer, KafkaError, KafkaException
from tests.unit.jepsen.workloads.bench import at_least, sent

from odradek.jepsen import history
from odradek.jepsen.workloads import kafka_watermarks


def test_the_end_is_behind_the_last_record(bench):
    topics = bench.topic("marked")
    known = sent(bench.send(topics, 100))
    spec = bench.spec("kafka-watermarks", topics, 100.0)
    operations = history.pair(bench.run(spec, at_least(4, "watermarks")))
    ends = {key: sum(where == key for where, _, _ in known) for key in spec.keys}
    for operation in operations:
        (key,) = operation.invoke.value
        assert operation.completion.value == {key: [0, ends[key]]}


def test_no_answer_is_a_fail(bench):
    spec = bench.spec("kafka-watermarks", {"there-is-no-such-topic": 1}, 100.0)
    operations = history.pair(bench.run(spec, at_least(1, "watermarks", "fail")))
    assert operations[0].completion.error is not None


def test_a_consumer_that_has_forgotten_a_partition_is_replaced(bench, monkeypatch):
    forgetful = Mock()
    forgetful.get_watermark_offsets.side_effect = KafkaException(KafkaError(KafkaError._UNKNOWN_PARTITION))
    first = [forgetful]
    monkeypatch.setattr(
        kafka_watermarks, "Consumer", lambda settings: first.pop() if first else Consumer(settings)
    )
    spec = bench.spec("kafka-watermarks", bench.topic("forgotten", 1), 100.0)
    operations = history.pair(bench.run(spec, lambda events: len(events) >= 4))
    assert [(one.type, one.completion.error) for one in operations[:2]] == [
        ("fail", "_UNKNOWN_PARTITION"),
        ("ok", None),
    ]
    forgetful.close.assert_called_once()
