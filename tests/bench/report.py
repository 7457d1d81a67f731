"""Turns samples into tables, and the saved results of both commands into docs/benchmarks.md and its chart.

`python -m tests.bench.report` writes the page, and keeps its sections on groups and queues, which have their own runs.
"""

import json
import sys

from tests.bench import chart, cluster_scenarios, groups, queues, scenarios
from tests.bench.definitions import FLUSHING, KAFKA, NATS, ODRADEK, OTHER, RABBITMQ, Runs
from tests.support.places import CACHE, ROOT

PAGE = ROOT / "docs" / "benchmarks.md"
SECTIONS = {
    "node": ("One node", "`make bench`.", scenarios.SCENARIOS),
    "cluster": (
        "Three nodes",
        "`make bench SUITE=cluster`. Each partition has three replicas.",
        cluster_scenarios.SCENARIOS,
    ),
}
_COLUMNS = NATS, RABBITMQ, FLUSHING, KAFKA, OTHER, ODRADEK
_HEADER = "What", "unit", *_COLUMNS, "times better", "than RabbitMQ", "target", "reached"
_ONE_RUN_S = 3 * 3600
_INTRODUCTION = """\
# Benchmarks

<!-- `make bench SUITE=page` writes this page and its chart: edit tests/bench/report.py. -->

Odradek beside Apache Kafka, in one run on one machine, which the brokers share with their load. **Odradek syncs each
record to disk before it acknowledges it. Kafka does that only with `flush.messages=1`.** The
[method](benchmark-method.md) explains each line, and how to repeat the run.

![How many times better Odradek is than Kafka with its defaults](benchmarks.svg)

{facts}
Figures are medians of {rounds} alternating rounds, except those marked †, which are from one round. *Times better*
compares Odradek with Kafka's defaults, and a target such as *2 ×* is for that column. Odradek reaches {reached} of its
{targets} targets.
"""
_GROUPS = f"""
`make bench SUITE=groups` writes this section. It is a run of its own on one node, and not in the chart or the count of
targets above. Both brokers have a heartbeat interval of {groups.HEARTBEAT_S} s in place of 5 s,
and a session timeout of {groups.SESSION_S} s in place of 45 s. The time after a kill includes that timeout.
Figures are medians of {{rounds}} alternating rounds.

A group is settled when every member has its new epoch. After a single change, both brokers therefore wait for the
assignment and then for one round of heartbeats. Odradek's assignor is slower, and it syncs each new epoch to disk.

{{facts}}
{{tables}}
"""
_QUEUES = """
`make bench SUITE=queues` writes this section. It is a run of its own on one node of each system, and not in the
chart or the
count of targets above. The systems promise different things:

| System | A message is synced to disk | An acknowledgement is synced | An acknowledgement counts here |
| --- | --- | --- | --- |
| Odradek's share groups | before it is confirmed | before it is confirmed | when it is confirmed |
| Kafka's share groups | when the operating system chooses | when the operating system chooses | when it is confirmed |
| The same with `flush.messages=1` | before it is confirmed | before it is confirmed | when it is confirmed |
| NATS JetStream work queue | within `sync_interval`, 2 minutes | not before it is confirmed | when it is confirmed |
| RabbitMQ quorum queue | before it is confirmed | after it arrives | when it is sent: AMQP 0-9-1 has no confirmation |

{facts}
Figures are medians of {rounds} alternating rounds, except those marked †, which are from one round. *Times better*
compares Odradek with Kafka's defaults, and the next column with RabbitMQ. A target of *1 ×* is for both.

{tables}
"""
_CONSOLE = """
`make bench SUITE=console` writes this section. Kafka has no console, so there is nothing to compare. The loads are
pages in
Chromium, which shares the cores with one node. Meanwhile another process sends small requests: *others wait* is its
longest ApiVersions, with a target of 50 ms. A list of 10,000 rows should open within a second. Figures are medians of
{rounds} rounds. The [method](benchmark-method.md#large-requests-and-large-nodes) explains the columns.

{facts}
{tables}
"""
OWN_SECTIONS = {
    "groups": ("\n## Consumer groups\n", _GROUPS, groups.SCENARIOS),
    "queues": ("\n## Queues\n", _QUEUES, queues.SCENARIOS),
    "console": ("\n## The console\n", _CONSOLE, ()),
}
"""By suite, in the order of the page: the heading, the text and the scenarios."""


def say(text):
    sys.stdout.write(text)
    sys.stdout.flush()


def results_file(name):
    return CACHE / "bench" / f"{name}.json"


def figure(value):
    """Three significant digits, with thousands separated."""
    if value is None:
        return ""
    rounded = float(f"{value:.3g}")
    return f"{rounded:g}" if abs(rounded) < 1000 else f"{rounded:,.0f}"


class Row:
    """A line with what was measured of it. `rounds` has the values of its load, by column."""

    def __init__(self, load, index, rounds):
        self.line = load.lines[index]
        self.is_single = load.runs is Runs.ONCE
        self.values = {
            column: self.line.summary(found)
            for column, turns in rounds.items()
            if (found := [turn[index] for turn in turns if index < len(turn) and turn[index] is not None])
        }
        self.times = self._times_better(KAFKA if KAFKA in self.values else OTHER)
        self.times_rabbitmq = self._times_better(RABBITMQ)

    def _times_better(self, column):
        ours, theirs = self.values.get(ODRADEK, 0), self.values.get(column, 0)
        if ours > 0 and theirs > 0:
            return ours / theirs if self.line.more_is_better else theirs / ours
        return None

    @property
    def is_reached(self):
        """None without a target, or without the figures to judge it."""
        line, ours = self.line, self.values.get(ODRADEK)
        if line.times and self.times and KAFKA in self.values:
            return min(self.times, self.times_rabbitmq or self.times) >= line.times
        if line.times and ours is not None and KAFKA in self.values:  # one of them is 0
            return ours >= self.values[KAFKA] if line.more_is_better else ours <= self.values[KAFKA]
        if line.bound and ours is not None:
            return ours >= line.bound if line.more_is_better else ours <= line.bound
        return None

    def cells(self):
        line, target = self.line, ""
        if line.times and KAFKA in self.values:
            target = f"{line.times:g} ×"
        elif line.bound:
            target = f"{'≥' if line.more_is_better else '≤'} {figure(line.bound)}"
        values = [figure(self.values.get(column)) for column in _COLUMNS]
        verdict = {True: "yes", False: "**no**", None: ""}[self.is_reached]
        ratios = figure(self.times), figure(self.times_rabbitmq)
        return [line.words + " †" * self.is_single, line.unit, *values, *ratios, target, verdict]


def rows_of(loads, samples):
    rows = (Row(load, at, samples.get(load.name, {})) for load in loads for at in range(len(load.lines)))
    return [row for row in rows if row.values]


def table(header, rows, aligned=True):
    """Markdown without the columns that are empty. Figures stand on the right."""
    columns = []
    for name, *cells in zip(header, *rows):
        if any(cells):
            is_text = name in ("What", "unit", "reached")
            width = max(4, *map(len, (name, *cells))) if aligned else 0
            rule = "-" * max(width, 3) if is_text else "-" * max(width - 1, 3) + ":"
            columns.append([(cell.ljust if is_text else cell.rjust)(width) for cell in (name, rule, *cells)])
    return "".join(f"| {' | '.join(row)} |\n" for row in zip(*columns))


def tables(chosen, samples, aligned=False):
    return "".join(
        f"### {scenario.title}\n\n{table(_HEADER, [row.cells() for row in rows], aligned)}\n"
        for scenario in chosen
        if (rows := rows_of(scenario.loads, samples))
    )


def refuse_unless_one_run(results):
    first, second = results
    if first["facts"] != second["facts"]:
        sys.exit(f"The results are from different machines or versions: {first['facts']}, {second['facts']}")
    if abs(first["began"] - second["began"]) > _ONE_RUN_S:
        sys.exit(f"The results are more than {_ONE_RUN_S // 3600} hours apart, so they are not from one run.")


def _refuse_unless_whole(suite, results, loads):
    missing = [
        load.name
        for load in loads
        for wanted in [1 if load.runs is Runs.ONCE else results["rounds"]]
        if any(
            len(results["samples"].get(load.name, {}).get(one, ())) != wanted
            for one in (ODRADEK, *load.rivals)
        )
    ]
    if missing:
        sys.exit(
            f'Figures are missing. Run: make bench SUITE={suite} ARGS="--amend --only {",".join(missing)}"'
        )


def _facts(results):
    return "".join(f"* {name}: {value}\n" for name, value in results["facts"].items())


def _replace_part(heading, text):
    """Writes the part of the page that begins with a heading of `OWN_SECTIONS`, or with "" the part before those."""
    rest, parts = PAGE.read_text(encoding="utf-8"), {}
    for one, _, _ in reversed(OWN_SECTIONS.values()):
        rest, _, parts[one] = rest.partition(one)
    parts |= {"": rest, heading: text}
    PAGE.write_text("".join(one + part for one, part in reversed(parts.items()) if part), encoding="utf-8")


def write_section(suite, results):
    """Replaces the section of a suite, and leaves the rest of the page. Exits if a load has not run in full."""
    _, _, chosen = OWN_SECTIONS[suite]
    _refuse_unless_whole(suite, results, [load for one in chosen for load in one.loads])
    write_tables(suite, results, tables(chosen, results["samples"]))


def write_tables(suite, results, body):
    heading, text, _ = OWN_SECTIONS[suite]
    _replace_part(heading, text.format(rounds=results["rounds"], facts=_facts(results), tables=body.rstrip()))


def page(results):
    """The text of the page and of its chart, from the results by suite. Exits if a load has not run in full."""
    refuse_unless_one_run(results.values())
    body, rows = "", []
    for suite, (title, words, chosen) in SECTIONS.items():
        samples, loads = results[suite]["samples"], [load for one in chosen for load in one.loads]
        _refuse_unless_whole(suite, results[suite], loads)
        body += f"## {title}\n\n{words}\n\n{tables(chosen, samples)}"
        rows += rows_of(loads, samples)
    verdicts = [row.is_reached for row in rows if row.is_reached is not None]
    facts = _facts(results["node"])
    counts = {"rounds": results["node"]["rounds"], "reached": sum(verdicts), "targets": len(verdicts)}
    bars = [
        (row.line.words, row.times, row.line.times)
        for row in rows
        if row.line.times and not row.is_single and row.line.unit != "s/GB"
    ]
    return f"{_INTRODUCTION.format(facts=facts, **counts)}\n{body.rstrip()}\n", chart.svg(bars)


def main():
    if absent := [f"make bench SUITE={suite}" for suite in SECTIONS if not results_file(suite).exists()]:
        sys.exit(f"There are no results of a whole run. Run: {'; '.join(absent)}")
    text, picture = page({suite: json.loads(results_file(suite).read_text()) for suite in SECTIONS})
    _replace_part("", text)
    PAGE.with_suffix(".svg").write_text(picture, encoding="utf-8")
