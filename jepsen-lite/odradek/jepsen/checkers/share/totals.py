"""Checks a share partition as a whole: its counts, and the delivery order of priorities and tenants.

Both are judged at the end of a run, when one client works alone. It accepts every record in the end, so the later
history shows what was unfinished at each count, and what was waiting at each fetch.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final

from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.share.records import REDRIVE, SharedRecord, ShareHistory
from odradek.jepsen.checkers.share.surroundings import Surroundings
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.history import Operation
from odradek.proto.queue_headers import LANES_PER_PRIORITY, lane_of

PASSED_MAX: Final = 12
"""How many records of other tenants may be delivered in a row while a tenant of the same priority waits."""


def open_records(counts: Mapping[str, int]) -> int:
    return counts["ready"] + counts["acquired"] + counts["backing_off"] + counts["archiving"]


def is_there(record: SharedRecord, group: str, time: int) -> bool:
    """Return whether the record was certainly in the log before `time`."""
    if record.send.type == "ok":
        return record.send.completion.time < time
    return any(one.fetch.completion.time < time for one in record.fates[group].deliveries)


def may_be_delayed(record: SharedRecord, around: Surroundings, begin: int, end: int) -> bool:
    """Return whether the record may still have been delayed at some time from `begin` to `end`."""
    return record.due_ms(record.arrivals(around)[1]) > around.lowest_ms(begin, end)


def check(history: ShareHistory, around: Surroundings, findings: Findings, group: str, key: str) -> None:
    looks = [one for one in history.confirmed("counts", group) if one.invoke.value["key"] == key]
    if not looks:
        findings.add(GAVE_UP, f"group {group} was not read to its end in {key}")
    elif open_records(looks[-1].completion.value):
        detail = f"group {group} does not finish its records in {key}: {looks[-1].completion.value}"
        findings.add("share-stuck", detail, [looks[-1]])
    else:
        for look in looks:
            _check_counts(history, around, findings, look)
        if not history.groups[group].is_ordered:  # that takes records in the order of the log
            _check_order(history, findings, group, key)


def _most_lost(history: ShareHistory, group: str, key: str) -> int:
    """Return how many records retention may have removed before the group had finished them."""
    log_start = history.log_starts[key]
    most = log_start if history.may_lose(group, key, 0) else 0
    if history.may_lose_to_compaction(group, key):
        above = [record for offset, record in history.records[key].items() if offset >= log_start]
        most += sum(not record.fates[group].deliveries for record in above)
    return most


def _check_counts(history: ShareHistory, around: Surroundings, findings: Findings, look: Operation) -> None:
    told = look.completion.value
    group, key = told["group"], told["key"]
    least, most = Counter[str](), Counter[str]()
    first_unfinished = None
    for offset, record in sorted(history.records[key].items()):
        if record.send.invoke.time > look.invoke.time or not history.may_get(record, group):
            continue
        states = _states(record, history, around, look)
        most.update(states)
        most["expired"] += record.expiry_ms(1) > 0
        if (
            "dead" in states and len(states) > 1
        ):  # a redrive that cannot open a record keeps each of its letters
            most["dead"] += len(record.fates[group].letters) - 1
        if len(states) == 1:
            least.update(states)
        if first_unfinished is None and states <= {"open", "delayed"}:
            first_unfinished = offset
    unanswered = (one.invoke.value for one in history.all("send") if one.type != "ok")
    most["expired"] += sum(len(sent["records"]) for sent in unanswered if sent["key"] == key)
    most["lost"] = _most_lost(history, group, key)
    shown = {"open": open_records(told)} | {
        name: told[name] for name in ("delayed", "dead", "expired", "lost")
    }
    wrong = [
        f"{count} {name} instead of {least[name]}" + (f" to {most[name]}" if most[name] > least[name] else "")
        for name, count in shown.items()
        if not least[name] <= count <= most[name]
    ]
    if first_unfinished is not None and told["start_offset"] > first_unfinished:
        wrong.append(f"start offset {told['start_offset']} although {first_unfinished} is unfinished")
    if told["lag"] < shown["open"] + shown["delayed"]:
        wrong.append(f"lag {told['lag']}, which is less than its unfinished records")
    if wrong:
        findings.add("share-counts", f"group {group} shows in {key}: {', '.join(wrong)}", [look])


def _states(record: SharedRecord, history: ShareHistory, around: Surroundings, look: Operation) -> set[str]:
    """Return the states in which the operation `look` may have counted the record."""
    group, begin, end = look.invoke.value["group"], look.invoke.time, look.completion.time
    fate = record.fates[group]
    later = [one.fetch.invoke.time for one in fate.deliveries if one.fetch.invoke.time >= end]
    is_removed = record.offset < history.log_starts[record.key]
    if any(
        one.type == "ok" and one.completion.time <= begin and kind != REDRIVE for one, kind in fate.changes
    ):
        return {"done"}
    if not fate.deliveries and not fate.letters and may_be_delayed(record, around, begin, end):
        is_sure = record.due_ms(record.arrivals(around)[0]) > around.highest_ms(begin, end)
        may_be_gone = is_removed or fate.changes or record.expiry_ms(1) or not history.is_owed(record, group)
        return {"delayed"} if is_sure and not may_be_gone else {"delayed", "done"}
    if is_removed and not later:
        return {"open", "dead", "done"} if fate.letters else {"open", "done"}
    if not later:
        is_held = any(ack.invoke.time >= end for ack, _ in fate.acks)
        return {"open" if is_held else "done"}
    is_redriven = any(
        end <= asked.time < later[0] and asked.value["key"] == record.key
        for asked, _ in history.all("redrive", group)
    )
    return {"dead" if fate.letters and is_redriven else "open"}


def _check_order(history: ShareHistory, findings: Findings, group: str, key: str) -> None:
    fetches = [one for one in history.confirmed("fetch", group) if one.invoke.value["is_alone"]]
    rounds = [
        (
            fetch,
            [
                _lane(history.records[key].get(each[0]))
                for each in fetch.completion.value["records"].get(key, ())
            ],
        )
        for fetch in fetches
    ]
    # A record that came twice was held meanwhile, and so did not wait.
    times = Counter(each[0] for fetch in fetches for each in fetch.completion.value["records"].get(key, ()))
    if any(count > 1 for count in times.values()) or any(
        one.type != "ok" or one.completion.value["failed"]
        for one in history.all("fetch", group)
        if one.invoke.value["is_alone"]
    ):
        return
    waiting, passed = Counter(lane for _, lanes in rounds for lane in lanes), Counter[int]()
    for fetch, lanes in rounds:
        waiting -= Counter(lanes)
        for lane in waiting:
            priority = lane // LANES_PER_PRIORITY
            served = [other // LANES_PER_PRIORITY for other in lanes]
            passed[lane] = 0 if lane in lanes else passed[lane] + served.count(priority)
            if served and min(served) < priority:
                detail = f"group {group} got priority {min(served)} of {key} while priority {priority} waited"
                findings.add("share-priority", detail, [fetch])
                return
            if passed[lane] > PASSED_MAX:
                detail = (
                    f"group {group} got {passed[lane]} records of {key} in a row while another tenant waited"
                )
                findings.add("share-unfair", detail, [fetch])
                return


def _lane(record: SharedRecord | None) -> int:
    headers = record.headers if record else {}
    return lane_of(headers.get("priority"), headers.get("tenant", "").encode())
