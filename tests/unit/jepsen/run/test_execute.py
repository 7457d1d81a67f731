"""Which workers a run has; the phases themselves are run on real clusters (tests/jepsen)."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.db.node import Ended
from odradek.jepsen.db.requests import Seen
from odradek.jepsen.history import read
from odradek.jepsen.run import execute
from odradek.jepsen.run.execute import Run, quiet_end
from odradek.jepsen.run.journal import Journal
from odradek.jepsen.run.options import Options


def _run(**more):
    return Run(Options(seed=5, folder=Path("results"), **more), [], lambda line: None)


def test_workers_of_several_workloads_have_names_values_and_files_of_their_own():
    run = _run(workloads=("queue", "idempotent", "groups", "metadata"))
    specs = run.workers_on(SimpleNamespace(bootstrap="n1:9092", grpc="n1:50051", ca=""))
    assert len({spec.process for spec in specs}) == len({spec.history for spec in specs}) == len(specs)
    assert len({spec.first_value for spec in specs}) == len(specs)
    assert {spec.workload for spec in specs} == {"queue", "idempotent", "groups", "metadata"}


def test_the_rate_is_shared_by_the_workloads_that_send():
    nodes = SimpleNamespace(bootstrap="n1:9092", grpc="n1:50051", ca="")

    def rate(*workloads):
        specs = _run(workloads=workloads, rate=1200).workers_on(nodes)
        return sum(spec.rate for spec in specs if spec.role.endswith("-send"))

    assert round(rate("queue")) == 1200
    assert round(rate("queue", "metadata")) == 1200
    assert round(rate("queue", "groups")) == 1200


def test_nodes_that_ended_by_themselves_are_told_unless_their_disk_was_struck():
    run = _run()
    ends = (Ended(2, 3, "no more room"),)
    nodes = {
        node: SimpleNamespace(id=node, ended_by_itself=ended, deaf=deaf)
        for node, ended, deaf in [(1, ends, []), (2, ends, [1]), (3, (), [4])]
    }
    run._damaged = {2}
    run._report_ends(SimpleNamespace(nodes=nodes))
    assert [one.kind for one in run.recorded.troubles] == ["server-ended"] * 2
    assert "node 1" in run.recorded.troubles[0].detail and "no more room" in run.recorded.troubles[0].detail
    assert "node 3" in run.recorded.troubles[1].detail


def test_the_nodes_in_sync_are_those_of_the_newest_view():
    run = _run(workloads=("queue",))
    run.recorded.topics = {"queue": {"q": 2}}
    old, new = Seen(1, 4, (1, 2, 3), (1, 2, 3)), Seen(2, 5, (1, 2, 3), (3, 2))
    run._record_in_sync(SimpleNamespace(view=lambda topics: {1: {"q/0": old}, 2: {"q/0": new}}))
    assert run.recorded.in_sync == {"q/0": [2, 3]}
    (trouble,) = run.recorded.troubles
    assert trouble.kind == GAVE_UP and "q/1" in trouble.detail


def test_a_last_stable_offset_below_the_high_watermark_is_a_hanging_transaction(monkeypatch):
    monkeypatch.setattr(execute, "await_stable", lambda *_: ({"t/0": 9, "t/1": 3}, {"t/0": 9, "t/1": 8}))
    run = _run()
    run.recorded.topics = {}
    nodes = SimpleNamespace(clients=SimpleNamespace(namespace="none"))
    run._read_everything(nodes, SimpleNamespace(phase=lambda name: None))
    assert [(one.kind, one.detail[:3]) for one in run.recorded.troubles] == [("hanging-transaction", "t/1")]


def test_a_node_that_cannot_be_read_is_told(tmp_path):
    def node(mounted, data):
        return SimpleNamespace(image=SimpleNamespace(mounted=mounted), data=data)

    class Failing:
        def __truediv__(self, other):
            raise OSError(5, "Input/output error")

    run = _run(workloads=("queue",))
    run._read_replicas({1: node(True, tmp_path), 2: node(False, tmp_path), 3: node(True, Failing())})
    assert run.recorded.replicas == {1: {}}
    assert [trouble.kind for trouble in run.recorded.troubles] == [GAVE_UP, GAVE_UP]
    assert ["node 2" in run.recorded.troubles[0].detail, "node 3" in run.recorded.troubles[1].detail] == [
        True,
        True,
    ]


def test_the_replicas_of_every_process_are_read(tmp_path):
    (tmp_path / "q-0").mkdir()
    (tmp_path / "node1001" / "q-1").mkdir(parents=True)
    run = _run(nodes=1, processes=2)
    run.recorded.topics = {"queue": {"q": 2}}
    run._read_replicas({1: SimpleNamespace(image=SimpleNamespace(mounted=True), data=tmp_path)})
    assert {process: list(held) for process, held in run.recorded.replicas.items()} == {
        1: ["q/0"],
        1001: ["q/1"],
    }


def test_the_load_goes_on_for_a_while_after_the_last_heal():
    assert quiet_end(60, 61.0, 100, None) == 60
    healed_ns = 70_000_000_000
    assert quiet_end(60, 40.0, healed_ns + 10_000_000_000, healed_ns) == 60
    assert quiet_end(60, 65.0, healed_ns + 5_000_000_000, healed_ns) == 72


@pytest.mark.parametrize(("looks", "phases"), [([[]], []), ([[2], [2], []], ["recovery"])])
def test_recovery_begins_later_only_if_a_node_is_still_starting(tmp_path, looks, phases):
    journal = Journal(tmp_path / "nemesis.jsonl", lambda: 7)
    looks = iter(looks)
    _run()._await_listeners(SimpleNamespace(starting=lambda: next(looks)), journal)
    journal.close()
    assert list(looks) == []
    assert [event.value for event in read(tmp_path / "nemesis.jsonl")] == phases
    assert journal.healed_ns == (7 if phases else None)


def test_a_node_that_cannot_be_started_again_is_told():
    started = []

    def refuse():
        raise OSError(19, "is not mounted")

    run = _run()
    nodes = {
        1: SimpleNamespace(pid=7, spawn=refuse),
        2: SimpleNamespace(pid=None, spawn=lambda: started.append(2)),
        3: SimpleNamespace(pid=None, spawn=refuse),
    }
    run._start_the_rest(nodes)
    assert started == [2]
    assert ["node 3" in trouble.detail for trouble in run.recorded.troubles] == [True]


def test_answers_that_were_lost_are_recorded_and_links_that_do_not_heal_are_told():
    def fail():
        raise ExceptionGroup("healing standing links", [OSError("the proxy is gone")])

    run = _run()
    run._end_losses(lambda: 5)
    assert (run.recorded.answers_lost, run.recorded.troubles) == (5, [])
    run._end_losses(fail)
    assert [trouble.kind for trouble in run.recorded.troubles] == [GAVE_UP]
