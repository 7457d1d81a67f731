"""Decides whether a run is valid, invalid or unknown, and formats the verdict as JSON and as text.

As in jepsen.tests.kafka (`allowed-error-types`), every anomaly is fatal except int-send-skip and G0 (Kafka does not
isolate the writes of transactions), G1c with a write-write edge, and poll-skip and nonmonotonic-poll of consumers that
subscribe. An anomaly's data override the policy: a reader's "via" ("assign" or "subscribe") and a cycle's "pure" (no
write-write edge). G1c-realtime and G1c-process have no write-write edges here, so they are fatal. Metrics never are.

A run without a fatal anomaly is unknown if it proves too little: it has fewer records, commits or faults than required,
a key was not read to its end, or a checker gave up.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.liveness import LIMIT_S, JudgedFault
from odradek.jepsen.history import Operation, encode

Valid = bool | Literal["unknown"]

#: A checker that could not decide reports this kind, and why.
GAVE_UP = "gave-up"

LOST_BYTES = "unsynced bytes lost in power cuts"
LOST_ANSWERS = "answers lost on purpose"

ALWAYS_ALLOWED = frozenset({"int-send-skip", "G0", "G0-process", "G0-realtime"})
ALLOWED_WITH_SUBSCRIBE = frozenset({"poll-skip", "nonmonotonic-poll"})
ALLOWED_WITH_WRITE_EDGES = frozenset({"G1c"})
METRICS = frozenset({"realtime-lag", "consume-counts", "amqp-duplicate", "recovery", "availability"})

#: How many anomalies of a kind, and events of an anomaly, the JSON keeps. `counts` has the totals.
MOST_ANOMALIES = 100
MOST_EVENTS = 50


@dataclass(frozen=True)
class Policy:
    """The rule for fatal anomalies, given whether consumers subscribe and whether cycles have write-write edges."""

    subscribe: bool = False
    write_edges: bool = True

    def is_fatal(self, anomaly: Anomaly) -> bool:
        """Return whether the anomaly makes a run invalid. "gave-up" does not: `judge` makes that run unknown."""
        data = anomaly.data if isinstance(anomaly.data, Mapping) else {}
        if anomaly.kind in ALLOWED_WITH_SUBSCRIBE:
            return bool(data["via"] != "subscribe") if "via" in data else not self.subscribe
        if anomaly.kind in ALLOWED_WITH_WRITE_EDGES:
            return bool(data["pure"]) if "pure" in data else not self.write_edges
        return anomaly.kind not in ALWAYS_ALLOWED | METRICS | {GAVE_UP}


@dataclass(frozen=True)
class Asked:
    """The minimum of records and faults that a valid run needs. `faults_by_kind` has the planned counts."""

    acknowledged: int = 1
    transactions: int = 0
    faults: int = 0
    power_cuts: int = 0
    power_cuts_of_all: int = 0
    faults_by_kind: Mapping[str, int] = field(default_factory=dict)
    judged_faults: int = 0


class Capability(NamedTuple):
    """A feature that the machine has or lacks, with the reason if it lacks it."""

    name: str
    present: bool
    detail: str = ""


@dataclass(frozen=True, kw_only=True)
class RunFacts:
    """The configuration and statistics of a run. `recoveries` are in seconds, and `availability` is from 0 to 1.

    `operations` counts by f and type, and `faults` counts started faults by name. `unread_keys` were not read to their
    end. `lost_bytes` were discarded by power cuts (None if not counted). `answers_lost` are responses to producers that
    were dropped on purpose (None if none had to be). `judged_faults` are those of `liveness`. `more` has further facts
    as name and text.
    """

    seed: int
    command: str
    commit: str = "unknown"
    started_at: str = ""
    duration_s: float = 0.0
    nodes: int = 3
    flavour: str = "odradek"
    workloads: Sequence[str] = ()
    nemeses: Sequence[str] = ()
    capabilities: Sequence[Capability] = ()
    asked: Asked = Asked()
    operations: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    acknowledged: int = 0
    faults: Mapping[str, int] = field(default_factory=dict)
    power_cuts: int = 0
    power_cuts_of_all: int = 0
    lost_bytes: int | None = None
    answers_lost: int | None = None
    recoveries: Mapping[str, Sequence[float]] = field(default_factory=dict)
    judged_faults: Sequence[JudgedFault] = ()
    availability: float | None = None
    unread_keys: Sequence[str] = ()
    more: Mapping[str, str] = field(default_factory=dict)

    @property
    def transactions(self) -> int:
        """The number of transactions whose commit was acknowledged."""
        return self.operations.get("txn", {}).get("ok", 0)


class Recovery(NamedTuple):
    """A summary of recovery times: their number, and quantiles in seconds."""

    times: int
    p50: float
    p99: float
    max: float


class Promise(NamedTuple):
    """A requirement on a run, such as a minimum of faults. A run that misses one cannot be valid."""

    name: str
    kept: bool
    detail: str


class Finding(NamedTuple):
    """An anomaly, the checker that reported it, and whether it ends the run as invalid."""

    checker: str
    anomaly: Anomaly
    fatal: bool


@dataclass(frozen=True)
class Verdict:
    """The result of a run. `checkers` names all checkers that ran, including those that found nothing."""

    valid: Valid
    facts: RunFacts
    checkers: Sequence[str]
    findings: Sequence[Finding]
    promises: Sequence[Promise]

    @property
    def word(self) -> str:
        return {True: "valid", False: "invalid", "unknown": "unknown"}[self.valid]

    @property
    def exit_code(self) -> int:
        return {True: 0, False: 1, "unknown": 2}[self.valid]

    @property
    def counts(self) -> Mapping[str, int]:
        """The number of anomalies of each kind, fatal or not, including those that were counted but not kept."""
        return totals(self.findings)

    @property
    def fatal(self) -> Sequence[Finding]:
        return [finding for finding in self.findings if finding.fatal]

    @property
    def reasons(self) -> Sequence[str]:
        """The reasons why the run proves too little. An invalid run may have some too."""
        gave_up = [
            f"checker {finding.checker} gave up: {finding.anomaly.detail}"
            for finding in self.findings
            if finding.anomaly.kind == GAVE_UP
        ]
        return [*gave_up, *(f"{p.name}: {p.detail}" for p in self.promises if not p.kept)]

    @property
    def recoveries(self) -> Mapping[str, Recovery]:
        return {name: of_recoveries(times) for name, times in sorted(self.facts.recoveries.items()) if times}

    def status(self, checker: str) -> Literal["passed", "failed", "gave up"]:
        found = [finding for finding in self.findings if finding.checker == checker]
        if any(finding.fatal for finding in found):
            return "failed"
        return "gave up" if any(finding.anomaly.kind == GAVE_UP for finding in found) else "passed"

    def to_json(self) -> dict[str, Any]:
        """Return the content of verdict.json, with at most `MOST_ANOMALIES` of each kind."""
        facts = self.facts
        return {
            "valid": self.valid,
            "reasons": list(self.reasons),
            "seed": facts.seed,
            "command": facts.command,
            "commit": facts.commit,
            "started_at": facts.started_at,
            "duration_s": round(facts.duration_s, 3),
            "flavour": facts.flavour,
            "nodes": facts.nodes,
            "workloads": list(facts.workloads),
            "nemeses": list(facts.nemeses),
            "capabilities": [capability._asdict() for capability in facts.capabilities],
            "operations": {f: dict(types) for f, types in facts.operations.items()},
            "acknowledged": facts.acknowledged,
            "faults": dict(facts.faults),
            "power_cuts": facts.power_cuts,
            "power_cuts_of_all": facts.power_cuts_of_all,
            "recoveries": {
                name: {key: round(value, 3) for key, value in recovery._asdict().items()}
                for name, recovery in self.recoveries.items()
            },
            "judged_faults": [_judged_json(fault) for fault in facts.judged_faults],
            "availability": facts.availability,
            "checkers": {checker: self.status(checker) for checker in self.checkers},
            "promises": [promise._asdict() for promise in self.promises],
            "counts": dict(self.counts),
            "anomalies": [
                _finding_json(finding) for finding in first_of_each_kind(self.findings, MOST_ANOMALIES)
            ],
            "more": dict(facts.more),
        }

    def lines(self) -> list[str]:
        """Return the lines that a run prints at its end, the verdict first."""
        return [f"{self.word.upper()}: {self.summary()}", *(f"  {line}" for line in self._details())]

    def summary(self) -> str:
        """Return one sentence on the run's load, faults and result."""
        facts = self.facts
        faults = counted(sum(facts.faults.values()), "fault")
        commits = f"{counted(facts.transactions, 'committed transaction')}, " if facts.transactions else ""
        through = f"{counted(facts.acknowledged, 'acknowledged record')}, {commits}{faults}"
        if facts.power_cuts:
            through += f", {counted(facts.power_cuts, 'power cut')} ({facts.power_cuts_of_all} on all nodes)"
        if self.valid is False:
            kinds = totals(self.fatal)
            return f"{', '.join(f'{count:,} {kind}' for kind, count in kinds.most_common())}; {through}"
        if self.valid == "unknown":
            return f"{'; '.join(self.reasons)}; {through}"
        attempts = facts.operations.get("access", {}).get("ok", 0)
        access = f"; {counted(attempts, 'attempt')} to get in, all answered rightly" if attempts else ""
        again = self.counts.get("amqp-duplicate")
        but = f", but {counted(again, 'AMQP message')} came again, as AMQP allows" if again else ""
        return f"{through}: nothing lost, doubled or reordered{but}{access}"

    def _details(self) -> Iterator[str]:
        facts = self.facts
        if self.valid is False:
            for finding in first_of_each_kind(self.fatal, 3):
                yield f"{finding.anomaly.kind} ({finding.checker}): {finding.anomaly.detail}"
            yield from (f"unknown: {reason}" for reason in self.reasons)
        allowed = totals(f for f in self.findings if not f.fatal and f.anomaly.kind != GAVE_UP)
        if allowed:
            yield "allowed anomalies: " + ", ".join(
                f"{count:,} {kind}" for kind, count in allowed.most_common()
            )
        if recoveries := self.recoveries:
            over = of_recoveries(time for times in facts.recoveries.values() for time in times)
            slowest = sorted(recoveries.items(), key=lambda item: -item[1].max)[:3]
            yield (
                f"recovery from {counted(over.times, 'fault')}: p50 {over.p50:.2f} s, p99 {over.p99:.2f} s, "
                f"slowest {', '.join(f'{name} {recovery.max:.2f} s' for name, recovery in slowest)}"
            )
        yield from judged_lines(facts.judged_faults)
        if facts.availability is not None:
            yield f"availability: {facts.availability:.2%}"
        missing = [
            f"{c.name} ({c.detail})" if c.detail else c.name for c in facts.capabilities if not c.present
        ]
        if missing:
            yield "missing on this machine: " + ", ".join(missing)
        yield f"repeat with: {facts.command}  # commit {facts.commit}"


def judge(results: Mapping[str, Sequence[Anomaly]], policy: Policy, facts: RunFacts) -> Verdict:
    """Return the verdict for `results`, which has the anomalies by the name of their checker."""
    findings = [
        Finding(checker, anomaly, policy.is_fatal(anomaly))
        for checker, anomalies in results.items()
        for anomaly in anomalies
    ]
    promises = promises_of(facts)
    valid: Valid = True
    if any(finding.fatal for finding in findings):
        valid = False
    elif any(f.anomaly.kind == GAVE_UP for f in findings) or not all(promise.kept for promise in promises):
        valid = "unknown"
    return Verdict(valid, facts, tuple(results), findings, promises)


def promises_of(facts: RunFacts) -> list[Promise]:
    """Return each requirement that applies to the run, and whether it was met."""
    asked = facts.asked
    least = [
        ("acknowledged records", facts.acknowledged, asked.acknowledged),
        ("committed transactions", facts.transactions, asked.transactions),
        ("faults", sum(facts.faults.values()), asked.faults),
        ("power cuts", facts.power_cuts, asked.power_cuts),
        ("power cuts on all nodes", facts.power_cuts_of_all, asked.power_cuts_of_all),
        ("faults judged for liveness", len(facts.judged_faults), asked.judged_faults),
    ]
    promises = [
        Promise(f"{name}", done >= wanted, f"{done:,} of at least {wanted:,}")
        for name, done, wanted in least
        if wanted
    ]
    never = sorted(
        name for name, planned in asked.faults_by_kind.items() if planned and not facts.faults.get(name)
    )
    if asked.faults_by_kind:
        promises.append(
            Promise(
                "planned faults",
                not never,
                f"never injected: {', '.join(never)}" if never else "every kind was injected",
            )
        )
    if facts.lost_bytes is not None and facts.flavour == "odradek" and facts.power_cuts >= 2:
        # A node under load always has unsynced data. If none was lost, something turned the kernel's writeback on
        # again, and the power cuts proved nothing.
        promises.append(
            Promise(
                LOST_BYTES,
                facts.lost_bytes > 0,
                f"{facts.lost_bytes:,} in {facts.power_cuts} cuts",
            )
        )
    if facts.answers_lost is not None:
        promises.append(Promise(LOST_ANSWERS, facts.answers_lost > 0, f"{facts.answers_lost:,}"))
    unread = list(facts.unread_keys)
    shown = ", ".join(unread[:10]) + (", ..." if len(unread) > 10 else "")
    said = (
        f"{counted(len(unread), 'partition')} not read to the end: {shown}"
        if unread
        else "every partition was read to its end"
    )
    promises.append(Promise("final reads", not unread, said))
    return promises


def judged_lines(faults: Sequence[JudgedFault]) -> Iterator[str]:
    """Yield a line with the number of faults that `liveness` judged, and one with the longest gap of each."""
    yield f"liveness: {counted(len(faults), 'fault')} judged, with a limit of {LIMIT_S} s"
    for fault in faults:
        longest = fault.gaps[0]
        services = counted(len(fault.gaps), "service")
        yield f"  {fault}: {services}, longest gap {longest.seconds:.1f} s in {longest.service}"


def count_operations(operations: Iterable[Operation]) -> dict[str, dict[str, int]]:
    """Count the operations by f and by the type of their completion."""
    counts: dict[str, Counter[str]] = {}
    for (f, kind), count in Counter((o.invoke.f, o.completion.type) for o in operations).items():
        counts.setdefault(f, Counter())[kind] += count
    return {f: dict(sorted(types.items())) for f, types in sorted(counts.items())}


def count_acknowledged(operations: Iterable[Operation]) -> int:
    """Count the records whose send, alone or in a transaction, completed with ok."""
    count = 0
    for asked, told in operations:
        if told.type == "ok" and asked.f in ("send", "txn", "amqp-send", "sqs-send"):
            count += sum(micro[0] == "send" for micro in told.value)
        elif told.type == "ok" and asked.f == "share-send" and asked.value["transaction"] is None:
            count += len(asked.value["records"])
    return count


def quantile(sorted_values: Sequence[float], share: float) -> float:
    """Return a quantile by nearest rank, without interpolation."""
    assert sorted_values, "a quantile of nothing"
    rank = -(-len(sorted_values) * share // 1)
    return sorted_values[max(0, min(len(sorted_values), int(rank)) - 1)]


def of_recoveries(times: Iterable[float]) -> Recovery:
    """Summarize one or more recovery times in seconds."""
    ordered = sorted(times)
    return Recovery(len(ordered), quantile(ordered, 0.5), quantile(ordered, 0.99), ordered[-1])


def first_of_each_kind(findings: Iterable[Finding], most: int) -> list[Finding]:
    """Return the first `most` findings of each kind, in their order."""
    seen: Counter[str] = Counter()
    kept = []
    for finding in findings:
        seen[finding.anomaly.kind] += 1
        if seen[finding.anomaly.kind] <= most:
            kept.append(finding)
    return kept


def totals(findings: Iterable[Finding]) -> Counter[str]:
    """Count the findings of each kind. If a checker kept only some, its total is in their data, as "of"."""
    kept: Counter[tuple[str, str]] = Counter()
    said: dict[tuple[str, str], int] = {}
    for checker, anomaly, _ in findings:
        kept[checker, anomaly.kind] += 1
        of = anomaly.data.get("of") if isinstance(anomaly.data, Mapping) else None
        if isinstance(of, int):
            said[checker, anomaly.kind] = of
    total: Counter[str] = Counter()
    for (checker, kind), number in kept.items():
        total[kind] += max(number, said.get((checker, kind), 0))
    return total


def counted(number: int, noun: str) -> str:
    """Format a number with its noun: "1 fault", "2,000 faults"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def _judged_json(fault: JudgedFault) -> dict[str, Any]:
    return {**fault.start.value, "gaps_s": {gap.service: round(gap.seconds, 3) for gap in fault.gaps}}


def _finding_json(finding: Finding) -> dict[str, Any]:
    anomaly = finding.anomaly
    return {
        "kind": anomaly.kind,
        "checker": finding.checker,
        "fatal": finding.fatal,
        "detail": anomaly.detail,
        "evidence": [json.loads(encode(event)) for event in anomaly.evidence[:MOST_EVENTS]],
        "data": anomaly.data,
    }
