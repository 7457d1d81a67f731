"""Turns samples into tables, and saved results into docs/benchmarks.md and its chart.

`make bench SUITE=page` writes the page from the suites in `MAIN_SUITES`. The others write their own sections.
Each change of the page also renews the README's table.
"""

import itertools
import json
import re
import sys

from tests.bench import amqp, chart, cluster_scenarios, groups, many_queues, queues, readme, scenarios
from tests.bench.definitions import FLUSHING, KAFKA, NATS, ODRADEK, OTHER, RABBITMQ, Runs
from tests.support.places import CACHE, ROOT

PAGE = ROOT / "docs" / "benchmarks.md"
README = ROOT / "README.md"
MAIN_SUITES = {
    "node": scenarios.SCENARIOS,
    "cluster": cluster_scenarios.SCENARIOS,
    "queues": queues.SCENARIOS,
}
_COLUMNS = NATS, RABBITMQ, FLUSHING, KAFKA, OTHER, ODRADEK
_PAGE_COLUMNS = [column for column in _COLUMNS if column != OTHER]
_RATIOS = {OTHER: "× other", RABBITMQ: "× RabbitMQ", FLUSHING: "× syncing Kafka", KAFKA: "× Kafka"}
FEWEST_ROUNDS = 3
_DAY_S = 24 * 3600
_FACT = re.compile(r"^\* (.+?): (.+)\n", re.MULTILINE)
_MAIN = """\
# Benchmarks

<!-- The benchmarks write this page and its chart: edit tests/bench/report.py. -->

{result}

![How many times better Odradek is than Kafka, when Kafka syncs and with its defaults](benchmarks.svg)

A column with × says how many times better Odradek is: below 1, the other system is better. Figures are medians of
{rounds} rounds in which the systems take turns. Figures marked † are from one round, and an empty cell was not
measured. Each system has one node unless a heading says three, and shares [one machine](#machine-and-versions) with its
clients. The [method](benchmark-method.md) explains each measurement, and how to repeat it.

*p50* is the median, and *p99* is the time within which 99 % of the samples finished. A *gap* is the longest pause in
a producer's acknowledged writes. A *poll* is one request of a consumer for messages.

## Beside Kafka

The same Kafka clients run against both brokers. Odradek always syncs a record to disk before it confirms the write.
*Syncing Kafka* does so too, because it has `flush.messages=1`. The column *Kafka* has Kafka's defaults, with which it
leaves the sync to the operating system, and relies on replicas to survive a power cut.

{logs}## Queues over Kafka's protocol

**The clients differ here.** Odradek and Kafka serve a share group to the Kafka client franz-go. RabbitMQ serves a
quorum queue (its replicated type) over AMQP to amqp091-go, and NATS serves JetStream over its own protocol to nats.go.
For what a RabbitMQ program gets from Odradek, see [AMQP and Celery](#amqp-and-celery).

RabbitMQ syncs each message before it confirms it, and NATS syncs within 2 minutes. A consumer *acknowledges* each
message to say that it is finished. For Odradek and Kafka, the rate includes a message only once the broker has
confirmed this acknowledgement. RabbitMQ sends no such confirmation, so its rate includes a message once the
acknowledgement is sent. For RabbitMQ and NATS, the size of a poll is how many unacknowledged messages a consumer may
hold.

{queues}## Odradek alone

{alone}## Machine and versions

The sections below used this machine and these versions too, unless they list their own.

{facts}"""
_RESULT = """\
When both systems sync (fsync) each record to disk, Odradek writes {syncing} times as fast as Apache Kafka on one node,
depending on the load. By default, Kafka does not sync. Odradek then writes {defaults} times as fast, and a record
reaches its consumer in {ours} ms, against Kafka's {theirs} ms.

With [the same AMQP client](#amqp-and-celery) on both sides, one node of Odradek has {quorum} times the message
rate of RabbitMQ's quorum queues, which also sync each message. It has {classic} times the rate of classic queues,
which are RabbitMQ's default and confirm without a sync."""
_CHARTED = {
    "node": ("requests-1", "requests-100", "latency-1000", "produce-100", "produce-1k"),
    "cluster": ("produce-1k", "latency"),
    "queues": ("poll1-1", "poll1-100", "poll500-10", "delivery-1000"),
}
_PAUSES = """
Each cluster has three brokers and default settings.

{facts}
{tables}
"""
_MACHINES = """
Each cluster has three nodes with default settings, and the fault hits the node that leads the partition or the quorum
queue. The network drops packets in silence, so no connection is reset. The gap is the longest time in which no node
acknowledges a write. It is the cluster's own gap, to which a client's timeouts [can add](operate/failures.md). No
system lost an acknowledged write. Figures are {rounds}. The
[method](benchmark-method.md#vanished-machines-and-cut-links) has the details.

{facts}
{tables}
"""
_GROUPS = f"""
Both brokers have a heartbeat interval of {groups.HEARTBEAT_S} s in place of 5 s, and a session timeout of
{groups.SESSION_S} s in place of 45 s. A group notices a killed member only after that timeout, which the measured time
includes. Figures are medians of {{rounds}} alternating rounds.

A group is *settled* when every member has learned the result of the rebalance. Members learn the result at their next
heartbeat, so even a small change takes about one heartbeat interval. Odradek takes longer than Kafka to divide the
partitions, and syncs each result to disk. *ApiVersions* is a trivial request that shows how long other clients wait.

{{facts}}
{{tables}}
"""
_AMQP = """
The same AMQP clients run against Odradek and RabbitMQ: the Go client amqp091-go, and Celery where a row says so. They
use durable queues, persistent messages and publisher confirms. *Prefetch* is how many unacknowledged messages a
consumer may hold. Messages *in flight* are published but not yet confirmed. Figures are medians of {rounds} alternating
rounds.

Odradek syncs a message to disk before it confirms it, in both types of queue. RabbitMQ does so in a *quorum* queue. In
a *classic* queue, which is its default, RabbitMQ confirms without an fsync, so a power cut can lose confirmed messages.

{facts}
{tables}
"""
_MANY = """
The AMQP client pika runs against both brokers. The queues are classic ones unless a row says quorum. Figures are
medians of {rounds} alternating rounds.

{facts}
{tables}
"""
_SQS = """
The same SQS clients run against all three brokers. Each client sends, receives and deletes in a loop, on one queue.
Odradek syncs each of these three steps to disk before it answers, while ElasticMQ and moto keep their messages in
memory. Figures are medians of {rounds} alternating rounds. The
[method](benchmark-method.md#sqs-beside-elasticmq-and-moto) has the load.

{facts}
{tables}
"""
_FIFO = """
A FIFO queue on three nodes holds five minutes of messages and deduplication ids, at 1,000 a second. Its leader is then
killed, and a client of another node sends and receives. Figures are medians of {rounds} rounds.

{facts}
{tables}
"""
_CONSOLE = """
Each row is an action in the browser Chromium, which runs on the node's machine. Meanwhile another process sends trivial
requests, and *others wait* is its longest wait for a response. The time of the last row includes opening the tabs.
Figures are medians of {rounds} rounds. The [method](benchmark-method.md#large-requests-and-large-nodes) explains the
columns.

{facts}
{tables}
"""
_MIGRATE = """
`odradek migrate` and Kafka's tool MirrorMaker each copy 1 GB from one Kafka broker to one Odradek node, all on one
machine. The rate of `odradek migrate` includes its startup time, and MirrorMaker's does not. With 5,000 partitions, the
node spends most of the time on creating and syncing their files. Figures are medians of {rounds} alternating rounds.
The [method](benchmark-method.md#migration-from-kafka) has MirrorMaker's settings.

{facts}
{tables}
"""
_STANDBY = """
One node with 100 busy partitions is backed up to MinIO every 30 s, and a second node follows as its
[standby](operate/standby.md), all on one machine. The first node is then killed, and the standby is promoted. Each
column is one run. The [method](benchmark-method.md#backups-and-a-standby) has the load.

{facts}
{tables}
"""
_SCALE = """
**Rows that begin with "Model" are not measured on real servers.** They come from a simulation in which unchanged nodes
each have a core of their own, and which has no kernel, no TLS and no limit of bandwidth. Use them to compare two
versions, and not to size a cluster. The other rows are from real processes that share this machine's cores, so most of
them give CPU time in place of a rate.

A cluster's rate ends where its *busiest process* has used up its core. The time of *all processes* is the price of a
message. Figures are medians of {rounds} alternating rounds. The
[method](benchmark-method.md#more-cores-and-more-brokers) has the loads and the model.

{facts}
{tables}
"""
_TIERS = """
Each system has one node, and the same size of segments. Kafka ships no plug-in for tiered storage, so it runs with that
of its own tests, which copies segments to a folder. Unlike Odradek, it syncs neither its log nor these copies. The
stores are on the same disk as the logs, and are read from the page cache. Figures are medians of {rounds} alternating
rounds, and those marked † are from one. The [method](benchmark-method.md#tiered-storage) has the loads.

Odradek puts its uploads off during a burst of writes. A load that lasts gets only the rate at which they keep up.

{facts}
{tables}
"""
_INTERFACES = """
Each row compares one of Odradek's own interfaces with a *peer*: what a program would use in its place. A peer that is a
client uses the same Odradek node. *A script* is a few lines of Python with confluent-kafka and its serializers.

A figure is the CPU time for one of the records or calls that its row counts, so less is better. Only the wait for a
`publish` is elapsed time. The smaller size shows the fixed costs, such as connecting or starting a process. Figures are
medians of {rounds} alternating rounds. The [method](benchmark-method.md#the-client-the-command-and-the-apis) has the
loads.

{facts}
{tables}
"""
OWN_SECTIONS = {
    "amqp": ("\n## AMQP and Celery\n", _AMQP, amqp.SCENARIOS),
    "many": ("\n## Many queues\n", _MANY, many_queues.SCENARIOS),
    "sqs": ("\n## SQS\n", _SQS, ()),
    "fifo": ("\n## Failover of a FIFO queue\n", _FIFO, ()),
    "pauses": ("\n## Pauses and other faults\n", _PAUSES, cluster_scenarios.PAUSE_SCENARIOS),
    "machines": ("\n## Vanished machines and cut links\n", _MACHINES, ()),
    "groups": ("\n## Consumer groups\n", _GROUPS, groups.SCENARIOS),
    "console": ("\n## The console\n", _CONSOLE, ()),
    "migrate": ("\n## Moving in from Kafka\n", _MIGRATE, ()),
    "standby": ("\n## Backups and a standby\n", _STANDBY, ()),
    "scale": ("\n## More cores and more brokers\n", _SCALE, ()),
    "tiers": ("\n## Tiered storage\n", _TIERS, ()),
    "interfaces": ("\n## The client, the command and the APIs\n", _INTERFACES, ()),
}
"""By name, in the order of the page: the heading, the text and the scenarios."""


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

    def times_better(self, column):
        ours, theirs = self.values.get(ODRADEK, 0), self.values.get(column, 0)
        if ours > 0 and theirs > 0:
            return ours / theirs if self.line.more_is_better else theirs / ours
        return None

    def verdicts(self):
        """Whether each target is reached, by its words. Those without the figures to judge them are left out."""
        line, ours, found = self.line, self.values.get(ODRADEK), {}
        if ours is None:
            return found
        for column, times in (OTHER, line.times_other), (RABBITMQ, line.times_rabbitmq), (KAFKA, line.times):
            if times and (theirs := self.values.get(column)) is not None:
                is_reached = ours >= times * theirs if line.more_is_better else ours * times <= theirs
                found[f"{times:g} {_RATIOS[column]}"] = is_reached
        if line.bound and line.more_is_better:
            found[f"≥ {figure(line.bound)}"] = ours >= line.bound
        elif line.bound:
            found[f"≤ {figure(line.bound)}"] = ours <= line.bound
        return found

    def cells(self, columns, compared):
        """By heading: the figures of `columns`, and how many times better Odradek is than each of `compared`."""
        return (
            {"What": self.line.words + " †" * self.is_single, "unit": self.line.unit}
            | {column: figure(self.values.get(column)) for column in columns}
            | {_RATIOS[column]: figure(self.times_better(column)) for column in compared}
        )

    def judged_cells(self):
        verdicts = (
            f"{target}: {'yes' if is_reached else 'NO'}" for target, is_reached in self.verdicts().items()
        )
        return self.cells(_COLUMNS, _RATIOS) | {"targets reached": "; ".join(verdicts)}


def rows_of(loads, samples):
    rows = (Row(load, at, samples.get(load.name, {})) for load in loads for at in range(len(load.lines)))
    return [row for row in rows if row.values]


def table(header, rows, aligned=True):
    """Markdown without the columns that are empty. Figures stand on the right."""
    columns = []
    for name, *cells in zip(header, *rows):
        if any(cells):
            is_text = name in ("What", "unit", "Peer", "targets reached")
            width = max(4, *map(len, (name, *cells))) if aligned else 0
            rule = "-" * max(width, 3) if is_text else "-" * max(width - 1, 3) + ":"
            columns.append([(cell.ljust if is_text else cell.rjust)(width) for cell in (name, rule, *cells)])
    return "".join(f"| {' | '.join(row)} |\n" for row in zip(*columns))


def titled_table(title, cells, aligned=False):
    return f"### {title}\n\n{table(cells[0], [one.values() for one in cells], aligned)}\n" if cells else ""


def judged_tables(chosen, samples):
    """What the command prints: all columns, and the targets."""
    return "".join(
        titled_table(one.title, [row.judged_cells() for row in rows_of(one.loads, samples)], True)
        for one in chosen
    )


def refuse_unless_comparable(results):
    advice = f"Delete the older ones in {results_file('node').parent}."
    for first, second in itertools.combinations(results, 2):
        for name, value in first["facts"].items():
            if (other := second["facts"].get(name, value)) != value:
                sys.exit(f"The results are from different machines or versions: {value}; {other}. {advice}")
        if abs(first["began"] - second["began"]) > _DAY_S:
            sys.exit(f"The results are more than a day apart. {advice}")


def rounds_in_words(chosen, results):
    """How many rounds the loads had, in words. Both arguments are by suite. Exits if a load has not run in full."""
    counts = []
    for suite, own in chosen.items():
        missing = []
        for load in (load for one in own for load in one.loads):
            turns = results[suite]["samples"].get(load.name, {})
            count = min(len(turns.get(column, ())) for column in (ODRADEK, *load.rivals))
            if count < (1 if load.runs is Runs.ONCE else FEWEST_ROUNDS):
                missing.append(load.name)
            elif load.runs is not Runs.ONCE:
                counts.append(count)
        if missing:
            command = f"make bench SUITE={'queues' if suite in ('amqp', 'many') else suite}"
            sys.exit(f'Figures are missing. Run: {command} ARGS="--amend --only {",".join(missing)}"')
    return _span(counts or [1])


def _span(values):
    low, high = (figure(float(f"{value:.2g}")) for value in (min(values), max(values)))
    return low if low == high else f"{low} to {high}"


def _facts(facts):
    return "".join(f"* {name}: {value}\n" for name, value in facts.items())


def _tables(own, results, compared):
    """A table for each scenario. `compared` are the rivals that have Odradek's client, and so get a ratio."""
    text = ""
    for scenario in own:
        rows = rows_of(scenario.loads, results["samples"])
        text += titled_table(scenario.title, [row.cells(_PAGE_COLUMNS, compared) for row in rows])
    return text


def _main_tables(results, suites, has_rivals):
    text = ""
    for suite in suites:
        own = [one for one in MAIN_SUITES[suite] if any(load.rivals for load in one.loads) == has_rivals]
        text += _tables(own, results[suite], (FLUSHING, KAFKA))
    return text


def _replace_part(heading, text):
    """Writes the part of the page that begins with a heading of `OWN_SECTIONS`, or with "" the part before those."""
    old_main, parts = PAGE.read_text(encoding="utf-8"), {}
    for one, _, _ in reversed(OWN_SECTIONS.values()):
        old_main, _, parts[one] = old_main.partition(one)
    parts |= {"": old_main, heading: text}
    main = parts.pop("")
    whole = main
    for one, part in reversed(parts.items()):
        if part:
            whole += one + _with_own_facts(part, _stated(old_main), _stated(main))
    PAGE.write_text(whole, encoding="utf-8")
    README.write_text(readme.with_figures(README.read_text(encoding="utf-8"), whole), encoding="utf-8")


def _stated(text):
    return dict(_FACT.findall(text))


def _with_own_facts(section, old_main, new_main):
    """Lists the facts of a section that differ from the page's, also when it is the page's that have changed."""
    facts = old_main | _stated(section)
    own = {name: value for name, value in facts.items() if new_main.get(name) != value}
    words, tables = re.split(r"\n\n+(?=### |\| )", _FACT.sub("", section), maxsplit=1)
    return "\n\n".join(filter(None, [words, _facts(own).rstrip(), tables]))


def write_section(suite, results):
    """Replaces the section of a suite, and leaves the rest of the page. Exits if a load has not run in full."""
    own = OWN_SECTIONS[suite][2]
    rounds = rounds_in_words({suite: own}, {suite: results})
    write_tables(suite, results["facts"], rounds, _tables(own, results, (KAFKA, RABBITMQ)))


def write_tables(suite, facts, rounds, body):
    heading, text, _ = OWN_SECTIONS[suite]
    _replace_part(heading, text.format(rounds=rounds, facts=_facts(facts), tables=body.rstrip()))


def _first_rows(suite, results):
    """The first line of each load, by the load's name."""
    loads = (load for one in MAIN_SUITES[suite] for load in one.loads)
    return {load.name: Row(load, 0, results[suite]["samples"].get(load.name, {})) for load in loads}


def _result(node, queue_results):
    def writes(rival):
        rows = [row for name, row in node.items() if name.startswith(("requests-", "produce-"))]
        return _span([row.times_better(rival) for row in rows])

    def amqp_rates(scenario):
        rows = rows_of(scenario.loads, queue_results["samples"])
        return _span([row.times_better(RABBITMQ) for row in rows if row.line.unit == "messages/s"])

    return _RESULT.format(
        syncing=writes(FLUSHING),
        defaults=writes(KAFKA),
        ours=figure(node["latency-1000"].values[ODRADEK]),
        theirs=figure(node["latency-1000"].values[KAFKA]),
        quorum=amqp_rates(amqp.QUORUM),
        classic=amqp_rates(amqp.CLASSIC),
    )


def page(results):
    """The text of the page and of its chart, from the results by suite. Exits if a load has not run in full."""
    refuse_unless_comparable(results.values())
    rounds = rounds_in_words(MAIN_SUITES | {"amqp": amqp.SCENARIOS}, results | {"amqp": results["queues"]})
    rows = {suite: _first_rows(suite, results) for suite in MAIN_SUITES}
    text = _MAIN.format(
        rounds=rounds,
        result=_result(rows["node"], results["queues"]),
        logs=_main_tables(results, ("node", "cluster"), has_rivals=True),
        queues=_main_tables(results, ("queues",), has_rivals=True),
        alone=_main_tables(results, MAIN_SUITES, has_rivals=False),
        facts=_facts({name: value for one in results.values() for name, value in one["facts"].items()}),
    )
    charted = [rows[suite][name] for suite, names in _CHARTED.items() for name in names]
    return text, chart.svg(
        [(row.line.words, row.times_better(FLUSHING), row.times_better(KAFKA)) for row in charted]
    )


def main():
    if absent := [f"make bench SUITE={suite}" for suite in MAIN_SUITES if not results_file(suite).exists()]:
        sys.exit(f"There are no results of a whole run. Run: {'; '.join(absent)}")
    results = {suite: json.loads(results_file(suite).read_text()) for suite in MAIN_SUITES}
    text, picture = page(results)
    _replace_part("", text)
    PAGE.with_suffix(".svg").write_text(picture, encoding="utf-8")
    for section in "amqp", "many":  # a run of the queues writes neither if one of its AMQP loads fails
        write_section(section, results["queues"])
