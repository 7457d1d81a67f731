"""The rules of `diagnosis` about queues: messages that wait, are refused, fail, expire or are lost."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.client.doctor.facts import DoctorFinding, command_for
from odradek.client.doctor.queue_stops import stop_text
from odradek.client.text.quantities import format_duration_ms, format_size
from odradek.client.text.wording import counted, few, printable
from odradek.proto.amqp.names import EXPIRY_ARGUMENTS, PLANNED_EXPIRY_ARGUMENTS

if TYPE_CHECKING:
    from odradek.client.aws_descriptions import SqsQueue
    from odradek.client.queue_descriptions import Queue, QueueStop

#: The age of a queue's oldest ready message from which it is reported.
QUEUE_BEHIND_MS: Final = 10 * 60_000
#: A message that has failed, expired or been lost is a warning for this long.
NEWS_MS: Final = 60 * 60_000
#: No setting allows more unfinished deliveries. An AMQP queue begins with this limit.
_HIGHEST_LIMIT: Final = 100_000
_DROPPED: Final = "They were dropped without a dead letter."


def queue_findings(queue: Queue, now_ms: int) -> Iterator[DoctorFinding]:
    """Apply all rules to one queue. `now_ms` is the time on the cluster."""
    yield from _backlog(queue) if queue.sqs is None else _sqs_backlog(queue, queue.sqs)
    yield from _fullness(queue)
    yield from _blocking_key(queue)
    yield from _stops(queue)
    yield from _deaths(queue, now_ms)
    yield from _stuck_letters(queue)
    yield from _retention(queue, now_ms)


def _is_news(time_ms: int, now_ms: int) -> bool:
    return time_ms > 0 and now_ms - time_ms < NEWS_MS


def _ago(time_ms: int, now_ms: int) -> str:
    return f"{format_duration_ms(max(now_ms - time_ms, 0))} ago"


def _backlog(queue: Queue) -> Iterator[DoctorFinding]:
    name = printable(queue.name)
    counts = queue.counts
    is_expiring = queue.amqp and not EXPIRY_ARGUMENTS.isdisjoint(queue.amqp.effective_arguments)
    if counts.oldest_ready_age_ms > QUEUE_BEHIND_MS and (queue.workers or not is_expiring):
        yield DoctorFinding(
            "warning", "queue", name,
            f"A message of queue {name} has waited {format_duration_ms(counts.oldest_ready_age_ms)} for a worker"
            f" (ready: {counts.ready}, workers: {len(queue.workers)}).",
            _advice_on_backlog(queue),
            "OdradekQueueBacklog",
        )  # fmt: skip


def _advice_on_backlog(queue: Queue) -> str:
    if any(one.stop or one.blocking_key is not None for one in queue.partitions):
        return f"The queue is at a limit, which {command_for('queue describe', queue.name)} names."
    if queue.sqs:
        return "See that its receivers run, and start more if they are slow."
    return "Start more workers, or see why they are slow." if queue.workers else "Start its workers."


def _sqs_backlog(queue: Queue, sqs: SqsQueue) -> Iterator[DoctorFinding]:
    """Report an SQS queue's backlog. The rules for workers do not apply, because receivers join no group."""
    name = printable(queue.name)
    counts = queue.counts
    is_behind = counts.oldest_ready_age_ms > QUEUE_BEHIND_MS
    alert = "OdradekQueueBacklog" if is_behind else ""
    if sqs.dead_letter_sources and counts.ready:
        problem = (
            f"Queue {name} has {counted(counts.ready, 'dead letter')} of {few(sqs.dead_letter_sources)}."
        )
        advice = _advice_on_letter_queue(queue.name)
        yield DoctorFinding("warning" if is_behind else "note", "queue", name, problem, advice, alert)
    elif is_behind:
        problem = (
            f"A message of queue {name} has waited {format_duration_ms(counts.oldest_ready_age_ms)} for a receiver"
            f" (ready: {counts.ready}, in progress: {counts.in_progress})."
        )
        yield DoctorFinding("warning", "queue", name, problem, _advice_on_backlog(queue), alert)


def _advice_on_letter_queue(name: str) -> str:
    return (
        f"{command_for('queue peek', name)} shows them. Then move them back with"
        f" {command_for('queue redrive', name)}, or drop them with {command_for('queue purge', name)}."
    )


def _fullness(queue: Queue) -> Iterator[DoctorFinding]:
    """Find a queue that refuses publishers. One that drops its oldest messages is usually meant to be full."""
    refuses = queue.amqp is None or queue.overflow.startswith("reject-publish")
    if not (queue.full and refuses):
        return
    name = printable(queue.name)
    remedy = (
        "a policy" if queue.amqp else command_for("queue create --max-length N --max-bytes SIZE", queue.name)
    )
    yield DoctorFinding(
        "warning", "queue", name,
        f"Queue {name} is full, and refuses publishers"
        f" (ready: {queue.counts.ready}, workers: {len(queue.workers)}, refused so far: {queue.counts.refused}).",
        f"{'Start more workers' if queue.workers else 'Start its workers'}, or change its limit with {remedy}.",
        "OdradekQueueFull",
    )  # fmt: skip


def _blocking_key(queue: Queue) -> Iterator[DoctorFinding]:
    keys = [one.blocking_key for one in queue.partitions if one.blocking_key is not None]
    if not keys:
        return
    name = printable(queue.name)
    key = printable(keys[0].decode(errors="backslashreplace"))
    cause = f"The key '{key}' blocks the ordered queue {name}"
    advice = (
        f"{command_for('queue peek --backing-off', queue.name)} and `--in-progress` show the key's first message."
        " Let it finish or cancel it, or spread the messages over more keys."
    )
    if queue.sqs:
        cause = f"The group '{key}' blocks the FIFO queue {name}"
        advice = (
            f"{command_for('queue peek --in-progress', queue.name)} shows the group's first message."
            " Let its receiver delete it, or spread the messages over more groups."
        )
    yield DoctorFinding(
        "warning", "queue", name,
        f"{cause}: {queue.counts.blocked} messages wait for earlier ones,"
        " and the queue does not reach the messages behind them.",
        advice,
        "OdradekQueueBlockedByKey",
    )  # fmt: skip


def _stops(queue: Queue) -> Iterator[DoctorFinding]:
    """Find the limits that keep new messages from workers. Busy workers may fill one as a matter of course."""
    name = printable(queue.name)
    is_behind = queue.counts.oldest_ready_age_ms > QUEUE_BEHIND_MS
    for stop in dict.fromkeys(one.stop for one in queue.partitions if one.stop is not None):
        stopped = [f"{one.topic}/{one.partition}" for one in queue.partitions if one.stop == stop]
        where = (
            f"Queue {name}" if len(stopped) == len(queue.partitions) else f"In {few(stopped)}, queue {name}"
        )
        is_usual = stop.cause == "in_progress" and not is_behind
        yield DoctorFinding(
            "note" if is_usual else "warning", "queue", name,
            f"{where} {stop_text(stop)}.",
            _advice_on_stop(queue, stop),
        )  # fmt: skip


def _advice_on_stop(queue: Queue, stop: QueueStop) -> str:
    if stop.cause == "dead_letters":
        return _advice_on_stuck_letters(queue)
    if stop.cause == "retries":
        advice = f"{command_for('queue peek --backing-off', queue.name)} shows them. Fix why they fail"
    else:
        advice = (
            f"{command_for('queue peek --in-progress', queue.name)} shows them. See why they take so long"
        )
    if stop.setting and stop.limit < _HIGHEST_LIMIT:
        return f"{advice}, or raise the queue's {stop.setting}."
    return f"{advice}."


def _deaths(queue: Queue, now_ms: int) -> Iterator[DoctorFinding]:
    """Find messages that have failed or expired lately."""
    name = printable(queue.name)
    counts = queue.counts
    has_failed = _is_news(counts.last_failure_ms, now_ms)
    has_expired = _is_news(counts.last_expiry_ms, now_ms)
    if has_failed:
        yield DoctorFinding(
            "warning", "queue", name,
            f"Messages of queue {name} have failed for good, the last {_ago(counts.last_failure_ms, now_ms)}."
            f" {_whereabouts(queue)}",
            _advice_on_failures(queue),
            "OdradekQueueMessagesFail",
        )  # fmt: skip
    if has_expired:
        is_planned = queue.amqp and not PLANNED_EXPIRY_ARGUMENTS.isdisjoint(queue.amqp.effective_arguments)
        remedy = (
            "raise its MessageRetentionPeriod" if queue.sqs else "give the messages a longer time to live"
        )
        advice = f"Start more workers, or {remedy}."
        yield DoctorFinding(
            "note" if is_planned else "warning", "queue", name,
            f"Messages of queue {name} have expired before a worker finished them, the last"
            f" {_ago(counts.last_expiry_ms, now_ms)} ({counts.expired} so far)."
            f" {_DROPPED if queue.sqs else _whereabouts(queue)}",
            f"Fine if the queue is meant to delay or drop messages. {advice}" if is_planned else advice,
            "" if is_planned else "OdradekQueueMessagesExpire",
        )  # fmt: skip
    if counts.dead and not (has_failed or has_expired):
        problem = f"Queue {name} has {counted(counts.dead, 'dead letter')}."
        yield DoctorFinding("note", "queue", name, problem, _advice_on_letters(queue))


def _whereabouts(queue: Queue) -> str:
    """Say what has become of the messages that the queue gave up on."""
    if letters := queue.counts.dead + queue.counts.dead_pending:
        return f"The queue has {counted(letters, 'dead letter')}."
    if queue.amqp and "x-dead-letter-exchange" in queue.amqp.effective_arguments:
        return "They went to its dead-letter exchange."
    if queue.sqs and queue.sqs.dead_letter_queue:
        return f"They went to the queue {queue.sqs.dead_letter_queue}."
    return _DROPPED


def _advice_on_failures(queue: Queue) -> str:
    if queue.sqs and queue.sqs.dead_letter_queue:
        return _advice_on_letter_queue(queue.sqs.dead_letter_queue)
    advice = _advice_on_letters(queue) if queue.dead_letter_topic else "The logs of its workers say why."
    is_native = not (queue.amqp or queue.sqs)
    if is_native and queue.max_deliveries > 1 and not queue.backoff_ms:
        advice += (
            " The queue has no backoff, so a short outage can use up all attempts:"
            f" {command_for('queue create --backoff 1s', queue.name)} adds one."
        )
    return advice


def _advice_on_letters(queue: Queue) -> str:
    return (
        f"{command_for('queue peek --dead', queue.name)} shows the reasons. Then retry the dead letters with"
        f" {command_for('queue redrive', queue.name)}, or drop them with"
        f" {command_for('queue purge --dead', queue.name)}."
    )


def _stuck_letters(queue: Queue) -> Iterator[DoctorFinding]:
    name = printable(queue.name)
    if stuck := [one for one in queue.partitions if one.counts.dead_pending and one.dead_letter_error]:
        yield DoctorFinding(
            "warning", "queue", name,
            f"Queue {name} cannot write its dead letters: {printable(stuck[0].dead_letter_error)}"
            f" (waiting: {queue.counts.dead_pending}).",
            _advice_on_stuck_letters(queue),
            "OdradekDeadLettersStuck",
        )  # fmt: skip
    elif problem := max((one.dead_letter_error for one in queue.partitions), default=""):
        yield DoctorFinding(
            "warning", "queue", name, f"Queue {name} has a problem: {printable(problem)}.",
            f"{command_for('queue describe', queue.name)} lists all its problems.",
        )  # fmt: skip


def _advice_on_stuck_letters(queue: Queue) -> str:
    if queue.amqp:
        return (
            "Bind a queue that takes them to its dead-letter exchange, or repair the queues that are bound."
            f" {_advice_on_letters(queue)}"
        )
    remedy = "Repair its dead-letter queue" if queue.sqs else "Create or repair its dead-letter topic"
    return f"{remedy}. The letters are then written."


def _retention(queue: Queue, now_ms: int) -> Iterator[DoctorFinding]:
    name = printable(queue.name)
    counts = queue.counts
    if held := sorted({one.topic for one in queue.partitions if one.counts.held_bytes}):
        yield DoctorFinding(
            "warning", "queue", name,
            f"Queue {name} holds back the retention of {few(held)}: its unfinished messages keep"
            f" {format_size(counts.held_bytes)} that its retention would delete.",
            "Let workers finish them, or purge or delete the queue. The topic's retention.bytes sets a limit.",
            "OdradekQueueHoldsRetention",
        )  # fmt: skip
    if counts.lost:
        yield DoctorFinding(
            "warning" if _is_news(counts.last_loss_ms, now_ms) else "note", "queue", name,
            f"Unfinished messages or dead letters of queue {name} were deleted ({counts.lost} so far).",
            "Leave retention.ms and retention.bytes of its topic at -1, and do not trim it."
            if queue.amqp or queue.sqs else
            "Remove retention.bytes from its topic and any limit from its dead-letter topic, or start more workers.",
            "OdradekQueueLostMessages",
        )  # fmt: skip
