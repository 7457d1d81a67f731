"""Transactions through librdkafka: the history agrees with what is read in the end."""

import threading

from tests.unit.jepsen.workloads.bench import at_least, polled

from odradek.jepsen import history
from odradek.jepsen.checkers.analysis import Analysis
from odradek.jepsen.checkers.observed import acknowledged_sends, asked_offsets
from odradek.jepsen.run.checking import check_history
from odradek.jepsen.workloads import kafka_transactor
from odradek.jepsen.workloads.generator import Transaction
from odradek.jepsen.workloads.kafka_transactor import Transactor
from odradek.jepsen.workloads.recorder import Recorder


def test_only_what_was_committed_is_read_and_the_checkers_agree(bench):
    topics = bench.topic("transacted")

    def enough(events):
        txns = [one for one in history.pair(events) if one.invoke.f == "txn"]
        has_offsets = any(list(asked_offsets(one)) for one in txns if one.type == "ok")
        return has_offsets and at_least(1, "txn", "fail")(events)

    events = bench.run(bench.spec("kafka-txn-send", topics, 5_000.0, transactional_id="x"), enough)
    assert (events[-1].type, events[-1].error) == ("fail", "abandon")
    sent = {(key, offset, value) for _, key, offset, value in acknowledged_sends(history.pair(events))}
    ends = {key: 2 + max(offset for where, offset, _ in sent if where == key) for key, _, _ in sent}
    final = bench.run(bench.spec("kafka-final", topics, until=ends, limit_s=20), lambda events: False)
    assert set(polled(final)) == sent
    assert not any(check_history(Analysis.of(events + final), {}).values())


def test_a_commit_without_an_answer_is_unknown_and_no_abort_follows(bench, tmp_path, monkeypatch):
    spec = bench.spec("kafka-txn-send", bench.topic("unanswered"), transactional_id="y")
    transactor = Transactor(spec, Recorder(history.Writer(tmp_path / "history"), "a"))
    transactor.carry_out(Transaction([["send", "unanswered/0", 1]], "commit"))
    bench.broker.faults.delay("EndTxn", seconds=5, when="after")
    monkeypatch.setattr(kafka_transactor, "_CALL_S", 1.0)
    monkeypatch.setattr(Transactor, "_abort", None)
    transactor.carry_out(Transaction([["send", "unanswered/0", 2]], "commit"))
    last = list(history.read(tmp_path / "history"))[-1]
    assert (last.type, last.error, transactor.producer) == ("info", "_TIMED_OUT", None)


def test_the_transaction_after_a_failure_writes_to_every_key_and_commits(bench, tmp_path, monkeypatch):
    spec = bench.spec("kafka-txn-send", {"probed": 9}, 5_000.0, transactional_id="z")
    errors, planned, stopping = ["_TIMED_OUT", "_FENCED", None], [], threading.Event()

    def carry_out(self, transaction):
        planned.append(transaction)
        if len(planned) >= len(errors):
            stopping.set()
            return None
        return errors[len(planned) - 1]

    monkeypatch.setattr(Transactor, "carry_out", carry_out)
    monkeypatch.setattr(kafka_transactor, "_PAUSE_S", (0, 0))
    kafka_transactor.run(spec, history.Writer(tmp_path / "history"), stopping)
    sends = [[step for step in one.steps if step[0] == "send"] for one in planned]
    assert [len({key for _, key, _ in some}) == 9 for some in sends] == [False, True, False, False]
    assert planned[1].ending == "commit"
    values = [value for some in sends for _, _, value in some]
    assert len(set(values)) == len(values)


def test_a_fence_that_comes_with_a_delivery_report_is_named(bench, tmp_path):
    spec = bench.spec("kafka-txn-send", bench.topic("fenced"), transactional_id="shared")
    old, new = (Transactor(spec, Recorder(history.Writer(tmp_path / name), name)) for name in "ab")
    assert old.carry_out(Transaction([["send", "fenced/0", 1]], "commit")) is None
    assert new.carry_out(Transaction([["send", "fenced/0", 2]], "commit")) is None
    assert old.carry_out(Transaction([["send", "fenced/0", 3]], "commit")) == "_FENCED"
