"""The verdicts of the tables, the page and its chart, and the README's copy of their figures."""

import json
import re
import sys
from xml.etree import ElementTree

import pytest
from tests.bench import machine, report, run
from tests.bench.definitions import FLUSHING, KAFKA, ODRADEK, OTHER, RABBITMQ, Line, Load, Runs
from tests.support.places import ROOT


@pytest.mark.parametrize(
    ("line", "kafka", "shown"),
    [
        (Line("", "requests/s", times=2), 10, "2 × Kafka: yes"),
        (Line("", "requests/s", times=2), 10.1, "2 × Kafka: NO"),
        (Line("", "ms", times=0.75), 16, "0.75 × Kafka: yes"),
        (Line("", "ms", times=0.75), 14, "0.75 × Kafka: NO"),
        (Line("", "MB/s", bound=21), 1, "≥ 21: NO"),
        (Line("", "s", bound=21), 1, "≤ 21: yes"),
        (Line("", "s", bound=21, summary=max), 1, "≤ 21: NO"),
        (Line("", "ms", times_other=2, times_rabbitmq=1), 1, "2 × other: yes; 1 × RabbitMQ: NO"),
    ],
)
def test_a_median_is_judged_in_the_direction_of_its_unit(line, kafka, shown):
    rounds = {ODRADEK: [[900], [20], [1]], KAFKA: [[kafka]], OTHER: [[40]], RABBITMQ: [[19]]}
    cells = report.Row(Load("", None, [line]), 0, rounds).judged_cells()
    assert cells["targets reached"] == shown
    assert cells["× other"] == ("0.5" if line.more_is_better else "0.0444" if line.summary is max else "2")


def results_of(scenarios, ours=3, rounds=5):
    """Of a whole run beside another checkout. Kafka's defaults have 6 everywhere, and the other rivals 1."""

    def samples(load):
        values = {ODRADEK: ours, OTHER: 77} | {rival: 6 if rival == KAFKA else 1 for rival in load.rivals}
        count = 1 if load.runs is Runs.ONCE else rounds
        return {column: [[value] * len(load.lines)] * count for column, value in values.items()}

    loads = {load.name: samples(load) for scenario in scenarios for load in scenario.loads}
    return {"began": 0, "facts": {"Machine": "2 cores"}, "samples": loads}


@pytest.fixture
def results():
    return {suite: results_of(scenarios) for suite, scenarios in report.MAIN_SUITES.items()}


def test_the_page_has_the_result_then_equal_durability_then_the_defaults_and_no_targets(results):
    results["queues"] = results_of(report.MAIN_SUITES["queues"], rounds=3) | {"facts": {"NATS": "2"}}
    text, picture = report.page(results)
    result, durable, defaults, alone, facts = text.split("\n## ")
    assert re.findall(r"writes (\S+) times", result) == ["3", "0.5"]
    assert "medians of 3 to 5" in result
    assert "| One-record requests, 1 partition | requests/s | 1 | 3 | 3 |\n" in durable
    assert "| OffsetCommit, p50 | ms | 6 | 3 | 2 |\n" in defaults
    assert "| `WorkQueue`, concurrency 1 | messages/s | 3 |\n" in alone
    assert "* Machine: 2 cores\n* NATS: 2\n" in facts
    assert not re.search("target|reached|77", text)
    words = [element.text for element in ElementTree.fromstring(picture) if element.text]
    assert words[words.index("End to end at 1,000 records/s, p50") + 1 :][:2] == ["0.33", "2.00"]


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda one: one["facts"].update(Machine="4 cores"), "different machines"),
        (lambda one: one.update(began=90_000), "more than a day apart"),
        (lambda one: one["samples"]["commit"].pop(FLUSHING), 'SUITE=cluster ARGS="--amend --only commit"'),
    ],
)
def test_the_page_comes_only_from_whole_and_comparable_results(results, spoil, message):
    spoil(results["cluster"])
    with pytest.raises(SystemExit, match=message):
        report.page(results)


def test_the_sections_and_the_rest_of_the_page_leave_each_other_alone(results, tmp_path, monkeypatch):
    def write(suite, value, rounds=5):
        report.write_section(suite, results_of(report.OWN_SECTIONS[suite][2], value, rounds))

    monkeypatch.setattr(report, "PAGE", tmp_path / "page.md")
    monkeypatch.setattr(report, "results_file", lambda suite: tmp_path / suite)
    report.PAGE.write_text("The rest\n")
    write("groups", 7)
    write("pauses", 12)
    write("groups", 3)
    with pytest.raises(SystemExit, match="Figures are missing"):
        write("groups", 9, rounds=2)
    rest, section = report.PAGE.read_text().split("\n", 1)
    assert rest == "The rest"
    assert re.findall(r"One leaves.*|(?<=leader is )frozen.*", section) == [
        "frozen: gap † | s | 6 | 12 | 0.5 |",
        *["One leaves: until settled | s | 6 | 3 | 2 |"] * 2,
    ]

    for suite, saved in results.items():
        (tmp_path / suite).write_text(json.dumps(saved))
    report.main()
    assert report.PAGE.read_text() == report.page(results)[0] + section.replace("* Machine: 2 cores\n\n", "")


def test_only_a_run_for_the_page_needs_pgo(monkeypatch):
    monkeypatch.setattr(machine, "HAS_PGO", False)
    assert not run.arguments("queues", ["--only", "worker"]).is_for_page
    with pytest.raises(SystemExit, match="enable-optimizations"):
        run.arguments("queues", [])


def test_another_checkout_needs_the_same_python_and_has_rivals_only_on_request(tmp_path, monkeypatch, capsys):
    (programs := tmp_path / ".venv/bin").mkdir(parents=True)
    (programs / "odradek").touch()
    (programs / "python").symlink_to(sys.executable)
    beside = ["--beside", str(tmp_path)]
    assert run.arguments("queues", beside).systems == {ODRADEK, OTHER}
    assert run.arguments("queues", [*beside, "--systems", "kafka"]).systems == {ODRADEK, OTHER, KAFKA}
    monkeypatch.setattr(sys, "version", "another build")
    with pytest.raises(SystemExit):
        run.arguments("queues", beside)
    assert "need the same Python" in capsys.readouterr().err


def test_the_method_explains_every_load():
    method = (ROOT / "docs/benchmark-method.md").read_text(encoding="utf-8")
    names = [load.name for whole, _ in run.SUITES.values() for one in whole for load in one.loads]
    assert [name for name in names if f"`{name}`" not in method] == []


def test_the_readme_has_figures_of_the_page() -> None:
    def rows(page):
        return [
            found
            for line in page.read_text().splitlines()
            if (found := re.findall(r"\| ([\d.,]+) (?=\|)", line))
        ]

    measured, repeated = [set(row) for row in rows(report.PAGE)], rows(ROOT / "README.md")
    assert len(repeated) > 3
    assert [row for row in repeated if not any(whole.issuperset(row) for whole in measured)] == []
