"""The model runs each kind of client, and the suite writes its section of the page."""

import shutil
from functools import partial

import pytest
from tests.bench import report
from tests.bench.definitions import ODRADEK, OTHER
from tests.bench.scale import amqp_load, coordinator_loads, core_speed, sqs_load, tables, turns
from tests.bench.scale.rig import Shape
from tests.bench.scale.versions import Version
from tests.bench.scale.write_load import small_writes
from tests.support.places import ROOT

SHORT_TURN = turns.Turn(Version(ROOT), settings={}, scale=0.02, seed=1, speed=core_speed.EvenSpeed)
LOADS = [load for scenario in tables.SCENARIOS for load in scenario.loads]


@pytest.mark.long
@pytest.mark.parametrize(
    "work",
    [
        pytest.param(partial(amqp_load.flow, queues=3, prefetch=1), id="amqp"),
        pytest.param(partial(amqp_load.drain, queues=3, prefetch=1), id="amqp-drain"),
        pytest.param(partial(sqs_load.flow, queues=3), id="sqs"),
        pytest.param(coordinator_loads.commits, marks=pytest.mark.ci),
        coordinator_loads.transactions,
        coordinator_loads.acknowledgements,
    ],
)
def test_the_model_runs_a_load_on_hosts_with_several_processes(work):
    span = turns.in_model(Shape(hosts=3, processes=2), work, SHORT_TURN)
    assert span.rate() > 0
    assert {1, 2, 3} & span.cpu_s.keys()


@pytest.mark.ci
def test_the_model_knows_hosts_and_charges_each_process():
    writes = turns.in_model(
        Shape(hosts=3, processes=2), partial(small_writes, connections=2), SHORT_TURN._replace(scale=0.1)
    )
    hosts = [sorted(broker % 1000 for broker in one.replicas) for one in writes.placement.partitions]
    assert hosts == [[1, 2, 3]] * 180
    assert writes.span.cpu_s.keys() == {1, 2, 3, 1001, 1002, 1003}
    assert writes.span.node_messages > 0


@pytest.mark.ci
def test_a_metadata_entry_is_timed():
    assert turns.metadata_entry_ms(SHORT_TURN) > 0


def test_work_takes_as_long_in_the_model_when_the_machine_slows_down(monkeypatch):
    monkeypatch.setattr(core_speed, "_time_reference", lambda: 0.0001)
    speed = core_speed.CoreSpeed()
    before_s = speed.convert(0.01)
    monkeypatch.setattr(core_speed, "_time_reference", lambda: 0.0003)
    *_, after_s = (speed.convert(0.03) for _ in range(10))
    assert after_s == pytest.approx(before_s)


def test_the_section_marks_the_model_and_leaves_the_rest_of_the_page(tmp_path, monkeypatch):
    for name in "PAGE", "README":
        shutil.copy(getattr(report, name), tmp_path / name)
        monkeypatch.setattr(report, name, tmp_path / name)
    heading = report.OWN_SECTIONS["scale"][0]
    before = report.PAGE.read_text(encoding="utf-8").partition(heading)[0]

    def samples(load):
        values = {ODRADEK: 6, OTHER: 2} | dict.fromkeys(load.rivals, 4)
        return {column: [[value] * len(load.lines)] * 3 for column, value in values.items()}

    results = {"facts": {}, "model_core": "slow", "samples": {load.name: samples(load) for load in LOADS}}
    tables.write_section(results)
    rest, section = report.PAGE.read_text(encoding="utf-8").split(heading)
    assert rest == before
    assert "| Model: offset commits | commits/s | 2 | 6 | 3 |\n" in section
    assert "| AMQP, 24 quorum queues, prefetch 100 | messages/s | 4 |  |  | 2 | 6 | 1.5 |  |\n" in section
    for load in LOADS:
        assert {line.words.startswith("Model: ") for line in load.lines} == {load.name.startswith("model-")}

    results["samples"]["model-acks"] = {}
    with pytest.raises(SystemExit, match='SUITE=scale ARGS="--amend --only model-acks"'):
        tables.write_section(results)


def test_the_method_explains_every_load():
    method = (ROOT / "docs/benchmark-method.md").read_text(encoding="utf-8")
    assert [load.name for load in LOADS if f"`{load.name}`" not in method] == []
