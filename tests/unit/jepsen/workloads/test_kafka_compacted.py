"""Puts and scans through librdkafka, on a topic that is not compacted."""

from tests.unit.jepsen.workloads.bench import at_least

from odradek.jepsen.checkers.analysis import Analysis
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.run.checking import check_compaction


def test_a_scan_returns_all_puts_which_proves_nothing_about_compaction(bench):
    events = bench.run(bench.spec("kafka-compacted", bench.topic("scanned", 1)), at_least(1, "scan"))
    puts = [event.value for event in events if event.f == "put" and event.type == "ok"]
    assert {put["value"] is None for put in puts} == {False, True}
    assert events[-1].value["records"] == [[put["offset"], put["name"], put["value"]] for put in puts]
    assert [anomaly.kind for anomaly in check_compaction(Analysis.of(events))] == [GAVE_UP]
