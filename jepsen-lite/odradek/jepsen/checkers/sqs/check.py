"""Checks that SQS queues lose, double and reorder nothing, and hide each message for as long as they were asked to.

A rule reports only what no order of the concurrent operations explains, whichever unknown outcomes had an effect.
Delays, visibility and deduplication follow the nodes' wall clocks, so their times are not judged across a clock fault.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations
from typing import Any, Final

from odradek.jepsen.checkers import recovery
from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.findings import Findings
from odradek.jepsen.checkers.sqs.messages import (
    DEAD,
    JOBS,
    MAX_RECEIVES,
    QUEUES,
    Delivery,
    Message,
    Messages,
    effect_end,
    is_fifo,
)
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.history import NEMESIS, NEVER, Event, Operation

_SECOND: Final = recovery.NS
_DRIFT: Final = _SECOND // 20
"""How far the machine's wall clock may move against its monotonic clock during a run."""
_CLOCK_LAG: Final = 3 * _SECOND
"""How long a node may take to notice that its clock is right again."""
_DEDUPLICATION: Final = 290 * _SECOND
"""The deduplication interval, less the time by which a timestamp may lie before its arrival."""
_SETTLING: Final = ("sqs-delete", "sqs-hide")
_HANDLE_ERRORS: Final = ("InvalidParameterValue", "ReceiptHandleIsInvalid")


def check(events: Sequence[Event]) -> list[Anomaly]:
    """Return the anomalies of the workload `sqs`. Give up without a final drain, or if a queue delivered nothing."""
    messages = Messages(events)
    findings = Findings()
    rules = _Rules(messages, _ClockFaults(events), findings)
    rules.check_all()
    if any(event.f == "sqs-drained" for event in events):
        for message in messages.unfinished():
            evidence = [*message.sends, *message.receives]
            findings.add("sqs-lost", f"{message} was stored, and vanished without a delete", evidence)
    else:
        findings.add(GAVE_UP, "the SQS queues were not drained")
    delivered = [(one.queue, receive.completion.time) for one in messages for receive in one.receives]
    for queue in sorted(set(QUEUES) - {queue for queue, _ in delivered}):
        findings.add(GAVE_UP, f"{queue} delivered no message")
    for queue in recovery.silent(QUEUES, delivered, events):
        if not _was_busy_settling(queue, messages.operations, events):
            findings.add("sqs-stuck", f"{queue} delivered nothing within 10 s of the last fault's end")
    return findings.anomalies()


def _was_busy_settling(queue: str, operations: Sequence[Operation], events: Sequence[Event]) -> bool:
    """Return whether a queue confirmed a delete or a visibility change during recovery, and no receive followed.

    A consumer asks for no message while it works through those from before the fault. An earlier receive may have
    failed, but the queue must not have answered that it is empty."""
    healed = recovery.healed_at(events)
    assert healed is not None
    settled_at = []
    asked_at = []
    for operation in operations:
        if not 0 < operation.completion.time - healed <= recovery.PATIENCE:
            continue
        request = operation.invoke
        if request.f == "sqs-receive" and request.value["queue"] == queue:
            if operation.type == "ok":
                return False
            asked_at.append(request.time)
        elif request.f in _SETTLING and request.value["queue"] == queue and operation.type == "ok":
            settled_at.append(operation.completion.time)
    return max(settled_at, default=0) > max(asked_at, default=0)


class _ClockFaults:
    """The times during which some node's wall clock may have been wrong."""

    def __init__(self, events: Sequence[Event]) -> None:
        self._starts: dict[int, int] = {}
        self._ends: dict[int, int] = {}
        for event in events:
            if event.process != NEMESIS or event.f != "fault":
                continue
            if event.value["phase"] == "stop":
                self._ends[event.value["fault"]] = event.time + _CLOCK_LAG
            elif event.value["phase"] == "start" and event.value["name"].startswith("clock-"):
                self._starts[event.value["fault"]] = event.time - _CLOCK_LAG

    def overlap(self, begin: int, end: int) -> bool:
        return any(
            start <= end and begin <= self._ends.get(fault, NEVER) for fault, start in self._starts.items()
        )


class _Rules:
    """Adds the anomalies of single requests, of single messages and of groups to `findings`."""

    def __init__(self, messages: Messages, clock_faults: _ClockFaults, findings: Findings) -> None:
        self._messages = messages
        self._clock_faults = clock_faults
        self._add = findings.add

    def check_all(self) -> None:
        for operation in self._messages.operations:
            if operation.type == "fail" and not _is_refused_handle(operation):
                self._add("sqs-refused", f"{operation.invoke.f}: {operation.completion.error}", [operation])
        groups: dict[tuple[str, str], list[Message]] = defaultdict(list)
        for message in self._messages:
            if message.queue == DEAD:
                self._check_dead_letter(message)
            elif not message.sends:
                self._add("sqs-unexpected", f"{message} was never sent there", message.receives)
            elif self._is_single(message):
                self._check_message(message)
                if is_fifo(message.queue):
                    groups[message.queue, _asked(message.sends[0])["group"]].append(message)
        for group in groups.values():
            for earlier, later in combinations(group, 2):
                self._check_order(earlier, later)

    def _check_dead_letter(self, letter: Message) -> None:
        """A letter's receive count goes on from that in its source."""
        if not self._messages.find(JOBS, letter.id).sends:
            self._add("sqs-unexpected", f"{letter} was never sent to {JOBS}", letter.receives)
        for delivery in letter.deliveries:
            if delivery.receive_count <= MAX_RECEIVES:
                self._add("sqs-redrive", f"{letter} died before its last receive", [delivery.receive])

    def _is_single(self, message: Message) -> bool:
        """Return whether its queue has stored a message only once. The other rules cannot tell two copies apart."""
        seen_at = _sequence_numbers(message)
        if len(seen_at) <= 1:
            return True
        sent_at = message.sends[0].invoke.time
        doubled_at = sorted(seen_at.values())[1]
        if doubled_at - sent_at < _DEDUPLICATION and not self._clock_faults.overlap(sent_at, doubled_at):
            detail = f"{message} has the sequence numbers {', '.join(sorted(seen_at))}"
            self._add("sqs-duplicate", detail, [*message.sends, *message.receives])
        return False

    def _check_message(self, message: Message) -> None:
        counts = Counter(delivery.receive_count for delivery in message.deliveries)
        if max(counts.values(), default=0) > 1:
            detail = f"{message} was delivered twice with one receive count"
            self._add("sqs-duplicate", detail, [*message.sends, *message.receives])
        if message.queue == JOBS and max(counts, default=0) > MAX_RECEIVES:
            self._add("sqs-redrive", f"{message} was received {max(counts)} times", message.receives)
        for delivery in message.deliveries:
            self._check_delay(message, delivery.receive)
            self._check_visibility(message, delivery)
            self._check_not_deleted(message, delivery.receive)
        for operation in filter(_is_refused_handle, [*message.deletes, *message.hides]):
            self._check_refusal(message, operation)

    def _check_delay(self, message: Message, receive: Operation) -> None:
        send = message.sends[0]
        due = send.invoke.time + _asked(send)["delay_s"] * _SECOND
        if self._is_before(receive.completion.time, due, since=send):
            self._add("sqs-early", f"{message} was delivered during its delay", [send, receive])

    def _check_visibility(self, message: Message, delivery: Delivery) -> None:
        received_at = delivery.receive.completion.time
        for hiding in _hidings_before(message, delivery):
            if self._is_before(received_at, _hidden_until(message, hiding), since=hiding):
                detail = f"{message} was delivered during its visibility timeout"
                self._add("sqs-early", detail, [hiding, delivery.receive, *message.hides])
                return

    def _check_not_deleted(self, message: Message, receive: Operation) -> None:
        for delete in message.deletes:
            if delete.type == "ok" and delete.completion.time < receive.invoke.time:
                self._add("sqs-undeleted", f"{message} was delivered after its delete", [delete, receive])
                return

    def _check_refusal(self, message: Message, refused: Operation) -> None:
        """A handle must work until its visibility timeout ends or its message is deleted."""
        refused_at = refused.completion.time
        if message.deletable_from < refused_at:
            return
        count = refused.invoke.value["count"]
        receive = next(one.receive for one in message.deliveries if one.receive_count == count)
        if self._is_before(refused_at, _hidden_until(message, receive), since=receive):
            detail = f"the handle of {message} was refused during its visibility timeout"
            self._add("sqs-handle", detail, [receive, refused])

    def _is_before(self, moment: int, due: int, since: Operation) -> bool:
        """Return whether every node's clock was before `due` at that moment, for a time that `since` has set."""
        return moment < due - _DRIFT and not self._clock_faults.overlap(since.invoke.time, moment)

    def _check_order(self, earlier: Message, later: Message) -> None:
        """A message comes only behind the earlier ones of its group in the same answer, or after their deletes."""
        if earlier.confirmed_at > later.sends[0].invoke.time:
            return
        for delivery in later.deliveries:
            receive = delivery.receive
            if any(one.receive is receive and one.place < delivery.place for one in earlier.deliveries):
                continue
            passed_at = receive.completion.time
            before = [one for one in earlier.receives if one.completion.time < passed_at]
            after = [one for one in earlier.receives if one is receive or one.invoke.time > passed_at]
            if before and earlier.deletable_from > passed_at:
                detail = f"{later} was delivered while {earlier.id} of its group was not deleted"
                self._add("sqs-overlap", detail, [before[-1], receive])
            elif after or earlier.deletable_from > passed_at:
                detail = f"{later} was delivered before {earlier.id} of its group"
                self._add("sqs-order", detail, [earlier.sends[0], later.sends[0], receive, *after])


def _asked(send: Operation) -> Mapping[str, Any]:
    assert send.invoke.more is not None, send
    return send.invoke.more


def _is_refused_handle(operation: Operation) -> bool:
    return operation.invoke.f in ("sqs-delete", "sqs-hide") and operation.completion.error in _HANDLE_ERRORS


def _sequence_numbers(message: Message) -> dict[str, int]:
    """Return when a client first saw the message under each sequence number."""
    sightings = [(one.sequence, one.receive) for one in message.deliveries]
    sightings += [((one.completion.more or {}).get("sequence"), one) for one in message.sends]
    seen_at: dict[str, int] = {}
    for sequence, operation in sightings:
        if sequence is not None:
            seen_at[sequence] = min(seen_at.get(sequence, NEVER), operation.completion.time)
    return seen_at


def _hidings_before(message: Message, delivery: Delivery) -> Iterable[Operation]:
    """Yield the receives and confirmed changes that have certainly hidden a message before a delivery of it."""
    for other in message.deliveries:
        if other.receive_count < delivery.receive_count:
            yield other.receive
    for hide in message.hides:
        # A FIFO queue takes only the handle of the running receive, and a standard queue older ones too.
        is_of_earlier = is_fifo(message.queue) and hide.invoke.value["count"] < delivery.receive_count
        if hide.type == "ok" and (is_of_earlier or hide.completion.time < delivery.receive.invoke.time):
            yield hide


def _hidden_until(message: Message, hiding: Operation) -> int:
    """Return the earliest end of the time that a receive or a change has set, given the changes that may follow it.

    A refused change counts too: a node repeats it at a new leader, which refuses it if the first attempt has worked."""
    changes = [one for one in message.hides if effect_end(one) > hiding.invoke.time]
    return min(one.invoke.time + int(one.invoke.value["hide_s"]) * _SECOND for one in [hiding, *changes])
