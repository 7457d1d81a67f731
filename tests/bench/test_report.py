"""The verdicts of the tables, the page and its chart, and the README's copy of their figures."""

import json
import re
import shutil
import sys
from xml.etree import ElementTree

import pytest
from tests.bench import machine, readme, report, run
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
    return {suite: results_of(run.SUITES[suite][0]) for suite in report.MAIN_SUITES}


@pytest.fixture
def write_page(results, tmp_path, monkeypatch):
    """Moves the page and the README to copies, and returns what `make bench SUITE=page` does with `results`."""
    for name in "PAGE", "README":
        shutil.copy(getattr(report, name), tmp_path / name)
        monkeypatch.setattr(report, name, tmp_path / name)
    monkeypatch.setattr(report, "results_file", lambda suite: tmp_path / suite)

    def write():
        for suite, saved in results.items():
            (tmp_path / suite).write_text(json.dumps(saved))
        report.main()

    return write


def test_the_page_has_the_result_then_one_table_for_each_subject_and_no_targets(results):
    results["queues"] = results_of(run.SUITES["queues"][0], rounds=3) | {"facts": {"NATS": "2"}}
    text, picture = report.page(results)
    result, logs, queues, alone, facts = text.split("\n## ")
    assert re.findall(r"writes (\S+) times", result) == ["3", "0.5"]
    assert re.search(r"medians of\s3 to 5", result)
    assert "| What | unit | Syncing Kafka | Kafka | Odradek | × syncing Kafka | × Kafka |\n" in logs
    assert "| One-record requests, 1 partition | requests/s | 1 | 6 | 3 | 3 | 0.5 |\n" in logs
    assert "| OffsetCommit, p50 | ms | 1 | 6 | 3 | 0.333 | 2 |\n" in logs
    assert "| NATS | RabbitMQ | Syncing Kafka | Kafka | Odradek | × syncing Kafka | × Kafka |\n" in queues
    assert "| `WorkQueue`, concurrency 1 | messages/s | 3 |\n" in alone
    assert "* Machine: 2 cores\n* NATS: 2\n" in facts
    titles = [scenario.title for own in report.MAIN_SUITES.values() for scenario in own]
    assert sorted(re.findall(r"### (.*)", text)) == sorted(titles)
    assert not re.search("target|reached|77", text)
    words = [element.text for element in ElementTree.fromstring(picture) if element.text]
    assert words[words.index("End to end at 1,000 records/s, p50") + 1 :][:2] == ["0.33", "2.00"]


def test_the_result_compares_with_rabbitmq_only_where_both_have_the_same_client(results):
    samples = results["queues"]["samples"]
    samples["poll500-10"][ODRADEK] = [[50]] * 5
    samples["amqp-flow-100"][ODRADEK] = [[4]] * 5
    samples["amqp-classic-publish-1"][ODRADEK] = [[0.2]] * 5
    text, _ = report.page(results)
    assert re.findall(r"has (\S+ to \S+) times", text) == ["3 to 4", "0.2 to 3"]
    del samples["amqp-classic-flow-1"]
    with pytest.raises(SystemExit, match='SUITE=queues ARGS="--amend --only amqp-classic-flow-1"'):
        report.page(results)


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


def test_the_sections_and_the_rest_of_the_page_leave_each_other_alone(results, write_page):
    def write(suite, value, rounds=5):
        report.write_section(suite, results_of(report.OWN_SECTIONS[suite][2], value, rounds))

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

    write_page()
    page = report.PAGE.read_text()
    assert page.startswith(report.page(results)[0])
    assert page.endswith(section.replace("* Machine: 2 cores\n\n", ""))


def test_a_section_that_is_not_measured_again_keeps_its_machine(results, write_page):
    report.PAGE.write_text("The rest\n\n* Machine: 8 cores\n")
    report.write_tables("fifo", {"Machine": "8 cores"}, 3, "| What |\n| --- |\n")
    assert report.PAGE.read_text().count("8 cores") == 1
    write_page()
    assert report.PAGE.read_text().endswith("rounds.\n\n* Machine: 8 cores\n\n| What |\n| --- |\n")


def test_only_a_run_for_the_page_needs_pgo(monkeypatch):
    monkeypatch.setattr(machine, "HAS_PGO", False)
    assert not run.arguments("queues", ["--only", "worker"]).is_for_page
    with pytest.raises(SystemExit, match="enable-optimizations"):
        run.arguments("queues", [])


@pytest.mark.ci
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


def test_the_readme_has_the_figures_of_the_page():
    text = report.README.read_text(encoding="utf-8")
    assert text == readme.with_figures(text, report.PAGE.read_text(encoding="utf-8"))
    assert len(re.findall(r"^\|.* \| [\d.,]+ \| [\d.,]+ \|$", text, re.MULTILINE)) == len(readme.COPIES)


def test_a_whole_run_fills_each_row_of_the_readme_and_marks_where_odradek_is_slower(results, write_page):
    results["queues"]["samples"]["amqp-classic-flow-100"][RABBITMQ] = [[12_000]] * 5
    before = report.README.read_text(encoding="utf-8")
    write_page()
    after = report.README.read_text(encoding="utf-8")
    rows = re.findall(r"^\|.* \| [\d.,]+ \| [\d.,]+ \|$", after, re.MULTILINE)
    assert len(rows) == len(readme.COPIES)
    assert "messages/s (**slower**) | RabbitMQ, classic queue | 12,000 | 3 |" in after
    assert "messages/s | RabbitMQ, quorum queue | 1 | 3 |" in after
    assert "ms (**slower**) | RabbitMQ, quorum queue | 1 | 3 |" in after
    assert "ms | Kafka | 6 | 3 |" in after
    assert set(before.splitlines()) - set(after.splitlines()) <= set(re.findall(r".*\d \|", before))
