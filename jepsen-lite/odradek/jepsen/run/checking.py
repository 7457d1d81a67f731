"""Runs all checkers over a run's history, replicas and server logs."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path

from odradek.jepsen.checkers import (
    access,
    amqp,
    compaction,
    cycles,
    exactly_once,
    groups,
    liveness,
    metadata,
    order,
    queue,
    recovery,
    replicas,
    server_log,
    transactions,
    watermarks,
)
from odradek.jepsen.checkers.analysis import Analysis
from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.observed import acknowledged, finder_of_sends
from odradek.jepsen.checkers.share import check as share
from odradek.jepsen.checkers.sqs import check as sqs
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.history import Event
from odradek.jepsen.nemesis.kinds import GROUPS, KINDS
from odradek.jepsen.run import facts
from odradek.jepsen.run.record import Recorded
from odradek.jepsen.run.share_surroundings import surroundings_of
from odradek.jepsen.workloads.spec import ACCESS, AMQP, COMPACTION, SHARE, SQS

#: The exceptions that a server may log after a disk fault.
_EXPECTED = (
    r"Input/output error",
    r"No space left on device",
    r"Read-only file system",
    r"Structure needs cleaning",
)
#: How many lines of a failed checker's traceback are kept.
_LINES = 20


def check_history(
    analysis: Analysis, ends: Mapping[str, int], workloads: Collection[str] = ()
) -> dict[str, Sequence[Anomaly]]:
    """Run the checkers that need only the history and `ends`, the final high watermark of each key."""
    checks: dict[str, Callable[[], Sequence[Anomaly]]] = {
        "queue": lambda: queue.check(analysis),
        "order": lambda: order.check(analysis),
        "cycles": lambda: cycles.check(analysis),
        "watermarks": lambda: watermarks.check(analysis.operations, final=ends or None),
        "groups": lambda: groups.check(analysis.operations, analysis.events),
        "metadata": lambda: metadata.check(analysis.operations),
        "transactions": lambda: transactions.check(analysis.operations),
        "exactly-once": lambda: exactly_once.check(analysis),
        "recovery": lambda: check_recovery(analysis),
        "liveness": lambda: liveness.check(analysis.events),
    }
    if COMPACTION in workloads:
        checks["compaction"] = lambda: check_compaction(analysis)
    if SHARE in workloads:
        checks["share"] = lambda: share.check(analysis.events, surroundings_of(analysis.events))
    if AMQP in workloads:
        checks["amqp"] = lambda: amqp.check(analysis.events)
    if SQS in workloads:
        checks["sqs"] = lambda: sqs.check(analysis.events)
    return {name: guarded(name, check) for name, check in checks.items()}


def guarded(name: str, check: Callable[[], Sequence[Anomaly]]) -> Sequence[Anomaly]:
    """Run a checker. An exception becomes a "gave-up", so that the other checkers still run."""
    try:
        return check()
    except Exception as error:
        lines = traceback.format_exception(error)[-_LINES:]
        told = [line.rstrip() for line in "".join(lines).splitlines()][-_LINES:]
        return [
            Anomaly(
                GAVE_UP, f"{name} failed: {type(error).__name__}: {error}"[:500], data={"traceback": told}
            )
        ]


def check_recovery(analysis: Analysis) -> list[Anomaly]:
    """Report `unrecovered` for keys that were written to but acknowledged nothing for 10 s after the last fault."""
    never = recovery.unrecovered(recovery.measure(analysis.operations, analysis.events))
    found = [
        Anomaly(
            "unrecovered",
            f"{one.key} acknowledged no record after {one.name} (fault {one.number})",
            data=one.key,
        )
        for one in never
    ]
    named = {one.key for one in never}
    return found + [
        Anomaly("unrecovered", f"{key} acknowledged no record within 10 s of the last fault's end", data=key)
        for key in recovery.stuck(analysis.operations, analysis.events)
        if key not in named
    ]


def check_compaction(analysis: Analysis) -> list[Anomaly]:
    """Run the compaction checker. Give up if no scan lacked an offset, since then nothing was compacted."""
    found = compaction.check(analysis.operations)
    scans = (told.value for asked, told in analysis.operations if asked.f == "scan" and told.type == "ok")
    if not any(len(scan["records"]) < scan["end"] for scan in scans):
        found.append(Anomaly(GAVE_UP, "no scan read a partition that had been compacted"))
    return found


def check_access(analysis: Analysis, logs: Mapping[int, Path]) -> list[Anomaly]:
    """Run the access checker, telling it of the faults that may erase a node's stored users."""
    emptied = [
        (node, event.time)
        for event in analysis.events
        if event.f == "fault"
        for fault in facts.started_faults([event])
        if KINDS[fault["name"]].empties
        for node in fault.get("nodes") or ()
    ]
    return access.check(analysis.operations, logs, emptied)


def check_replicas(analysis: Analysis, recorded: Recorded) -> list[Anomaly]:
    """Run the replica checker on the nodes that could be read. The others are already among the run's troubles."""
    if not recorded.replicas:
        return [Anomaly(GAVE_UP, "no replica of any node could be read")]
    in_sync = {
        key: [node for node in nodes if node in recorded.replicas] for key, nodes in recorded.in_sync.items()
    }
    return replicas.check(
        recorded.replicas,
        acknowledged(analysis.operations),
        in_sync,
        find_sends=finder_of_sends(analysis.operations),
    )


def check_tiers(recorded: Recorded) -> list[Anomaly]:
    """Give up for each tiered key of which an in-sync replica has freed nothing, since its store was hardly tested."""
    return [
        Anomaly(GAVE_UP, f"{key} has tiered storage, but node {node} has deleted none of its segments")
        for key in recorded.tiered
        for node in recorded.in_sync.get(key, ())
        if (replica := recorded.replicas.get(node, {}).get(key)) is not None and not replica.first_on_disk
    ]


def check_logs(logs: Mapping[int, Path], struck: Collection[int] = ()) -> list[Anomaly]:
    """Find crashes in the server logs. Nodes in `struck` may log disk errors."""
    found: list[Anomaly] = []
    count = 0
    for node, path in sorted(logs.items()):
        if path.exists():
            with path.open(encoding="utf-8", errors="replace") as lines:
                own = server_log.crashes(node, lines, _EXPECTED if node in struck else ())
            count += own[-1].data.get("of", len(own)) if own else 0
            found += own
    return server_log.counted(found, count)


def nodes_with_struck_disks(events: Iterable[Event]) -> set[int]:
    """Return the nodes that a disk or corruption fault hit."""
    return {
        node
        for fault in facts.started_faults(events)
        if fault["name"] in GROUPS["disk"]
        for node in fault.get("nodes") or ()
    }


def check(analysis: Analysis, recorded: Recorded) -> dict[str, Sequence[Anomaly]]:
    """Run all checkers, and return the anomalies by the name of their checker."""
    results = check_history(analysis, recorded.ends, recorded.topics)
    if recorded.keys:
        results["replicas"] = guarded("replicas", lambda: check_replicas(analysis, recorded))
    if recorded.tiered:
        results["tiers"] = check_tiers(recorded)
    return {**results, **check_servers(analysis, recorded)}


def check_again(analysis: Analysis, recorded: Recorded) -> dict[str, Sequence[Anomaly]]:
    """Run all checkers except `replicas` and `tiers`, whose data is gone after the run (see `record.load`)."""
    return {**check_history(analysis, recorded.ends, recorded.topics), **check_servers(analysis, recorded)}


def check_servers(analysis: Analysis, recorded: Recorded) -> dict[str, Sequence[Anomaly]]:
    """Check the server logs and access, and add the troubles of the run itself."""
    logs = guarded("server-log", lambda: check_logs(recorded.logs, nodes_with_struck_disks(analysis.events)))
    results = {"server-log": logs, "run": recorded.troubles}
    if ACCESS in recorded.topics:
        results["access"] = guarded("access", lambda: check_access(analysis, recorded.logs))
    return results
