"""Checks that the committed transactions of a group consume each record exactly once.

consumed-twice and consumed-never show that a transaction's offsets and records did not commit atomically, at any point
of a run and even if its outcome is unknown. `transactions` detects that only for a group's last offsets.

Assumes that a transaction with "group" in `more` sends records and commits the offsets of all that it polled. Its
consumer starts at the committed offsets, or at 0, and rewinds to them unless the commit succeeded.
"""

from __future__ import annotations

from collections import defaultdict

from odradek.jepsen.checkers.analysis import Analysis, more
from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.observed import polled
from odradek.jepsen.history import Operation


def check(analysis: Analysis) -> list[Anomaly]:
    findings = Findings()
    consumers: dict[tuple[str, str], dict[int, Operation]] = defaultdict(dict)
    for number in analysis.several:
        txn = analysis.operations[number]
        group = more(txn.invoke, "group")
        if group is None or not analysis.committed[number]:
            continue
        for key, records in polled(txn):
            by_offset = consumers[group, key]
            for offset, _ in records:
                if (first := by_offset.setdefault(offset, txn)) is not txn:
                    detail = f"group {group}, {key}: two committed transactions consumed offset {offset}"
                    data = {"group": group, "key": key, "offset": offset}
                    findings.add("consumed-twice", detail, [first, txn], data)
    for (group, key), by_offset in consumers.items():
        later: Operation | None = None
        for offset in reversed(analysis.logs[key].offsets):
            if offset in by_offset:
                later = by_offset[offset]
            elif later is not None:
                detail = f"group {group}, {key}: no committed transaction consumed offset {offset}"
                findings.add(
                    "consumed-never", detail, [later], {"group": group, "key": key, "offset": offset}
                )
    return findings.anomalies()
