"""The loads of the suite run on both sides at a tiny size, and the suite writes its section of the page."""

import shutil

import pytest
from tests.bench import report
from tests.bench.definitions import ODRADEK, RABBITMQ
from tests.bench.interfaces import loads, suite
from tests.bench.interfaces.loads import COMPARISONS
from tests.bench.interfaces.side import expect_same
from tests.support.places import ROOT

_OF_EACH_KIND = "loop-json,queue-nowait,send,produce-csv,encode-protobuf,consume-json,http,amqp"


@pytest.mark.parametrize(
    ("only", "left_out"),
    [
        pytest.param(_OF_EACH_KIND, {RABBITMQ}, marks=pytest.mark.ci, id="without-go-and-rabbitmq"),
        pytest.param(",".join(COMPARISONS), set(), marks=pytest.mark.long, id="all"),
    ],
)
@pytest.mark.timeout(600)
def test_each_side_of_a_load_gives_a_figure(only, left_out, tmp_path):
    options = suite.arguments(["--only", only, "--rounds", "1", "--scale", "0.01"])
    options.systems -= left_out
    for scenario in options.scenarios:
        chosen = [COMPARISONS[load.name] for load in scenario.loads]
        small = [one._replace(sizes=one.sizes[:1]).load(options.scale) for one in chosen]
        turns = suite.measure(scenario._replace(loads=small), options, tmp_path / "nodes")
        assert not turns.failures
        for one in chosen:
            samples = turns.samples[one.name]
            assert samples.keys() == {ODRADEK, one.column} - left_out
            assert all(value > 0 for ((value,),) in samples.values())


@pytest.mark.parametrize("found", [[1], [1, 2, 2], [1, 3]])
def test_a_lost_repeated_or_changed_record_fails_a_turn(found):
    expect_same([2, 1], [1, 2])
    with pytest.raises(AssertionError, match="are missing"):
        expect_same(found, [1, 2])


def _samples(ours, theirs):
    return {name: {ODRADEK: [ours] * 3, one.column: [theirs] * 3} for name, one in COMPARISONS.items()}


def test_a_target_limits_the_cost_at_each_size():
    text = suite.tables(loads.scenarios(1), _samples([8, 8.4], [4, 4]), is_judged=True)
    verdicts = [line.split("|")[-2].strip() for line in text.splitlines() if "`accept_nowait`" in line]
    assert verdicts == ["cost ≤ 2: yes", "cost ≤ 2: NO"]


def test_the_section_has_each_size_beside_its_peer_and_leaves_the_rest_of_the_page(tmp_path, monkeypatch):
    for name in "PAGE", "README":
        shutil.copy(getattr(report, name), tmp_path / name)
        monkeypatch.setattr(report, name, tmp_path / name)
    heading = report.OWN_SECTIONS["interfaces"][0]
    before = report.PAGE.read_text(encoding="utf-8").partition(heading)[0]

    results = {"facts": {}, "samples": _samples([8, 2], [4, 4])}
    suite.write_section(results)
    rest, section = report.PAGE.read_text(encoding="utf-8").split(heading)
    assert rest == before
    assert "| What | unit | Peer | Its figure | Odradek | × peer |\n" in section
    assert "| `produce`, 20,000 lines | µs | kcat | 4 | 8 | 0.5 |\n" in section
    assert "| Bind and publish, 1,000 bindings | µs | RabbitMQ | 4 | 2 | 2 |\n" in section
    assert section.count(" | 4 | ") == 2 * len(COMPARISONS)

    del results["samples"]["definitions"][RABBITMQ]
    with pytest.raises(SystemExit, match="Figures are missing"):
        suite.write_section(results)


def test_the_method_explains_every_load():
    method = (ROOT / "docs/benchmark-method.md").read_text(encoding="utf-8")
    section = method.partition("### The client, the command and the APIs")[2]
    assert [name for name in COMPARISONS if f"`{name}`" not in section] == []
