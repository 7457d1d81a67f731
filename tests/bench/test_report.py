"""The verdicts of the tables, the page and its chart, and the README's copy of their figures."""

import json
import re
from xml.etree import ElementTree

import pytest
from tests.bench import report
from tests.bench.definitions import FLUSHING, KAFKA, NATS, ODRADEK, RABBITMQ, Line, Load, Runs
from tests.support.places import ROOT


@pytest.mark.parametrize(
    ("line", "kafka", "shown"),
    [
        (Line("", "requests/s", times=2), 10, "| 10 | 20 | 2 | 2 × | yes"),
        (Line("", "requests/s", times=2), 10.1, "| 10.1 | 20 | 1.98 | 2 × | **no**"),
        (Line("", "ms", times=0.75), 16, "| 16 | 20 | 0.8 | 0.75 × | yes"),
        (Line("", "ms", times=0.75), 14, "| 14 | 20 | 0.7 | 0.75 × | **no**"),
        (Line("", "MB/s", bound=21), 1, "| 1 | 20 | 20 | ≥ 21 | **no**"),
        (Line("", "s", bound=21), 1, "| 1 | 20 | 0.05 | ≤ 21 | yes"),
        (Line("", "s", bound=21, summary=max), 1, "| 1 | 900 | 0.00111 | ≤ 21 | **no**"),
    ],
)
def test_a_median_is_judged_against_kafkas_defaults_in_the_direction_of_its_unit(line, kafka, shown):
    rounds = {ODRADEK: [[900], [20], [1]], KAFKA: [[kafka]], FLUSHING: [[5000]]}
    cells = report.Row(Load("", None, [line]), 0, rounds).cells()
    assert " | ".join(filter(None, cells)) == f"{line.unit} | 5,000 {shown}"


@pytest.mark.parametrize(("rabbitmq", "shown"), [(5, "2 | 4 | 1 × | yes"), (40, "2 | 0.5 | 1 × | **no**")])
def test_a_queue_must_be_ahead_of_rabbitmq_too_but_not_of_nats(rabbitmq, shown):
    rounds = {ODRADEK: [[20]], KAFKA: [[10]], RABBITMQ: [[rabbitmq]], NATS: [[99]]}
    cells = report.Row(Load("", None, [Line("", "messages/s", times=1)]), 0, rounds).cells()
    assert " | ".join(filter(None, cells)) == f"messages/s | 99 | {rabbitmq} | 10 | 20 | {shown}"


@pytest.fixture
def results():
    """Of a whole run, in which each figure of Odradek is 3, and each of Kafka 1."""

    def samples(load):
        rounds = 1 if load.runs is Runs.ONCE else 5
        values = {ODRADEK: 3} | dict.fromkeys(load.rivals, 1)
        return {column: [[value] * len(load.lines)] * rounds for column, value in values.items()}

    return {
        suite: {
            "began": 0,
            "rounds": 5,
            "facts": {"Machine": "2 cores"},
            "samples": {load.name: samples(load) for scenario in scenarios for load in scenario.loads},
        }
        for suite, (_, _, scenarios) in report.SECTIONS.items()
    }


def test_the_page_has_the_machine_and_the_tables_and_its_chart_the_ratios(results):
    text, picture = report.page(results)
    assert "* Machine: 2 cores\n" in text
    assert "| One-record requests, 1 partition | requests/s | 1 | 1 | 3 | 3 | 2 × | yes |\n" in text
    assert "| OffsetCommit, p50 | ms | 1 | 1 | 3 | 0.333 | ≤ 3 | yes |\n" in text
    words = [element.text for element in ElementTree.fromstring(picture)]
    assert words[words.index("End to end at 1,000 records/s, p50") + 1] == "0.33"


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda one: one["facts"].update(Machine="4 cores"), "different machines"),
        (lambda one: one.update(began=86_400), "not from one run"),
        (lambda one: one["samples"]["commit"][FLUSHING].pop(), 'SUITE=cluster ARGS="--amend --only commit"'),
    ],
)
def test_the_page_comes_only_from_one_whole_run(results, spoil, message):
    spoil(results["cluster"])
    with pytest.raises(SystemExit, match=message):
        report.page(results)


def test_the_sections_and_the_rest_of_the_page_leave_each_other_alone(results, tmp_path, monkeypatch):
    def write(suite, value, rounds=5):
        samples = {
            load.name: {
                column: [[value if column == ODRADEK else 6] * 9] * (1 if load.runs is Runs.ONCE else rounds)
                for column in (ODRADEK, *load.rivals)
            }
            for scenario in report.OWN_SECTIONS[suite][2]
            for load in scenario.loads
        }
        report.write_section(suite, {"rounds": 5, "facts": {"Machine": "4 cores"}, "samples": samples})

    monkeypatch.setattr(report, "PAGE", tmp_path / "page.md")
    monkeypatch.setattr(report, "results_file", lambda suite: tmp_path / suite)
    report.PAGE.write_text("The rest\n")
    write("queues", 1)
    write("groups", 7)
    write("queues", 12)
    write("groups", 3)
    with pytest.raises(SystemExit, match="Figures are missing"):
        write("groups", 9, rounds=4)
    rest, section = report.PAGE.read_text().split("\n", 1)
    assert rest == "The rest"
    assert re.findall(r"One leaves.*|1 a poll, 1 consumer .*", section) == [
        *["One leaves: until settled | s | 6 | 3 | 2 | 1 × | yes |"] * 2,
        "1 a poll, 1 consumer | messages/s | 6 | 6 | 6 | 6 | 12 | 2 | 2 | 1 × | yes |",
    ]

    for suite, saved in results.items():
        (tmp_path / suite).write_text(json.dumps(saved))
    report.main()
    assert report.PAGE.read_text() == report.page(results)[0] + section


def test_the_method_explains_every_load():
    method = (ROOT / "docs/benchmark-method.md").read_text(encoding="utf-8")
    names = [load.name for _, _, chosen in report.SECTIONS.values() for one in chosen for load in one.loads]
    names += [
        load.name for *_, chosen in report.OWN_SECTIONS.values() for one in chosen for load in one.loads
    ]
    assert [name for name in names if f"`{name}`" not in method] == []


def test_the_readme_has_figures_of_the_page() -> None:
    readme = (ROOT / "README.md").read_text()
    figures = re.findall(r"\| ([\d.,]+ \| [\d.,]+) \|\n", readme)
    assert len(figures) > 3
    assert [pair for pair in figures if f"| {pair} |" not in report.PAGE.read_text()] == []
