"""Checks that every partition, group and queue keeps serving while one node or one link is sick.

A *service* is one thing that clients do all the time through one protocol, such as "gRPC reads of q0/1". A service
that has succeeded before a judged fault may not go without a success for more than `LIMIT_S` between the fault's start
and its stop.

A fault is judged if it hit one node or one of its links, began right after an "in-sync" event, had no other fault
beside it, and lasted longer than the limit.

Readers that change their partitions at random may ignore one for a long time, and leave a sick node by chance. So only
the polls of the roles "kafka-tail" and "grpc-tail" count, which keep their consumer and all partitions.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.observed import readings
from odradek.jepsen.checkers.sqs.messages import DEAD
from odradek.jepsen.history import IN_SYNC, NEMESIS, Event

#: jepsen-lite/README.md has the reasons for this figure.
LIMIT_S: Final = 25
_NS: Final = 1_000_000_000
#: The errors of transactions that the workload itself ends, after their coordinator has served them.
_ENDS_BY_DESIGN: Final = ("abort", "abandon", "_FENCED")


class Gap(NamedTuple):
    """The longest time without a success of one service during a fault. It began `after_s` into the fault."""

    seconds: float
    after_s: float
    service: str


class JudgedFault(NamedTuple):
    """The events of a judged fault, and the gap of each service, longest first."""

    start: Event
    stop: Event
    gaps: Sequence[Gap]

    def __str__(self) -> str:
        fault = self.start.value
        return f"{fault['name']} on node {fault['nodes'][0]} (fault {fault['fault']})"


def check(events: Sequence[Event]) -> list[Anomaly]:
    """Report `stalled` for each service that exceeded the limit during a judged fault."""
    findings = Findings()
    for fault in measure(events):
        for gap in fault.gaps:
            if gap.seconds > LIMIT_S:
                detail = f"no {gap.service} for {gap.seconds:.1f} s during {fault}"
                findings.add("stalled", detail, [fault.start, fault.stop], gap._asdict())
    return findings.anomalies()


def measure(events: Sequence[Event]) -> list[JudgedFault]:
    """Return the judged faults of a history. A fault that began before any service worked is left out."""
    faults = list(_lone_faults(events))
    successes = _successes(events) if faults else {}
    judged = []
    for start, stop in faults:
        gaps = [
            _longest_gap(service, times, start.time, stop.time)
            for service, times in successes.items()
            if times[0] < start.time
        ]
        if gaps:
            judged.append(JudgedFault(start, stop, sorted(gaps, reverse=True)))
    return judged


def _lone_faults(events: Sequence[Event]) -> Iterator[tuple[Event, Event]]:
    """Yield the start and the stop of each fault that the rule applies to."""
    own = [event for event in events if event.process == NEMESIS and event.f in ("fault", IN_SYNC)]
    active: set[int] = set()
    for before, start, stop in zip(own, own[1:], own[2:]):
        if _is_phase(before, "start"):
            active.add(before.value["fault"])
        elif _is_phase(before, "stop"):
            active.discard(before.value["fault"])
        if active or before.f != IN_SYNC or not _is_phase(start, "start") or not _is_phase(stop, "stop"):
            continue
        hits_one_node = len(start.value.get("nodes") or ()) == 1 and not start.value.get("majority")
        if hits_one_node and stop.time - start.time > LIMIT_S * _NS:
            yield start, stop


def _is_phase(event: Event, phase: str) -> bool:
    return event.f == "fault" and event.value["phase"] == phase


def _longest_gap(service: str, times: Sequence[int], start: int, stop: int) -> Gap:
    during = times[bisect_left(times, start) : bisect_right(times, stop)]
    length, since = max((after - before, before) for before, after in pairwise([start, *during, stop]))
    return Gap(length / _NS, (since - start) / _NS, service)


def _successes(events: Sequence[Event]) -> dict[str, list[int]]:
    """Return the times at which each service succeeded."""
    times: dict[str, list[int]] = defaultdict(list)
    acknowledging: dict[tuple[str, int], Event] = {}
    for event in events:
        if event.f == "share-ack":  # only its invocation names the group
            if event.type == "invoke":
                acknowledging[event.process, event.op] = event
            elif event.type == "ok":
                asked = acknowledging.pop((event.process, event.op)).value
                times[f"share acknowledgements in group {asked['group']}"].append(event.time)
        elif event.f == "txn" and event.error in _ENDS_BY_DESIGN:
            times[f"transactions of {_worker(event)}"].append(event.time)
        elif event.type == "ok" and event.f in _SERVICES:
            for service in _SERVICES[event.f](event):
                times[service].append(event.time)
    return times


def _protocol(event: Event) -> str:
    return "gRPC" if "grpc-" in event.process else "Kafka"


def _worker(event: Event) -> str:
    """Return the name that a worker shares with those that replace it."""
    return re.split(r"[.+]", event.process)[0]


def _of_send(event: Event) -> Iterator[str]:
    yield f"{_protocol(event)} writes to {event.value[0][1]}"


def _of_poll(event: Event) -> Iterator[str]:
    if "-tail-" in event.process:
        for key, _ in readings(event):
            yield f"{_protocol(event)} reads of {key}"


def _of_assignment(event: Event) -> Iterator[str]:
    """Count a rebalance for its protocol, whose only member may come and go many times without a commit."""
    yield f"{_protocol(event)} assignments or commits in group {event.value['group']}"


def _of_commit(event: Event) -> Iterator[str]:
    yield f"commits in group {event.value['group']}"
    yield from _of_assignment(event)


def _of_transaction(event: Event) -> Iterator[str]:
    """Name no key, because on a busy machine too few transactions run to write to each key within the limit."""
    yield "committed transactions"
    yield f"transactions of {_worker(event)}"
    if any(readings(event)):
        yield "reads in committed transactions"


def _of_share_send(event: Event) -> Iterator[str]:
    yield f"Kafka writes to {event.value['key']}"


def _of_share_fetch(event: Event) -> Iterator[str]:
    """Name the key and the group apart, as bindings and retention may leave a group few records of one key."""
    for key in event.value["records"]:
        yield f"share deliveries of {key}"
        yield f"share deliveries in group {event.value['group']}"


# An AMQP client stays with one node, so each is a service too. Otherwise the clients of the healthy nodes would hide
# one that a sick node holds.


def _of_amqp_send(event: Event) -> Iterator[str]:
    yield f"AMQP confirms of route {event.value[0][1]}"
    yield f"AMQP confirms to {_worker(event)}"


def _of_amqp_delivery(event: Event) -> Iterator[str]:
    yield f"AMQP deliveries of {event.value['queue']}"
    yield f"AMQP deliveries to {_worker(event)}"


def _of_sqs_send(event: Event) -> Iterator[str]:
    yield f"SQS sends to {event.value[0][1]}"


def _of_sqs_delete(event: Event) -> Iterator[str]:
    """Name the queue of a delete, which shows that a message was received and finished.

    On a busy machine, dead letters are too rare to come within the limit."""
    if event.value["queue"] != DEAD:
        yield f"SQS deletes from {event.value['queue']}"


#: By `f`, the function that names the services which an ok event shows at work.
_SERVICES: Final[Mapping[str, Callable[[Event], Iterator[str]]]] = {
    "send": _of_send,
    "poll": _of_poll,
    "assigned": _of_assignment,
    "commit": _of_commit,
    "txn": _of_transaction,
    "share-send": _of_share_send,
    "share-fetch": _of_share_fetch,
    "amqp-send": _of_amqp_send,
    "amqp-delivery": _of_amqp_delivery,
    "sqs-send": _of_sqs_send,
    "sqs-resend": _of_sqs_send,
    "sqs-delete": _of_sqs_delete,
}
