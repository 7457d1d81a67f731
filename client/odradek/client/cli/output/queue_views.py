"""What `odradek queue` shows of queues and messages: the data for JSON and YAML, and the text for a terminal.

Names, values and reasons come from clients, so the text has escapes for whatever is not printable."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.output import aws_views
from odradek.client.cli.output.rendering import Table, render
from odradek.client.cli.records.json_lines import as_json
from odradek.client.cli.records.record_format import pretty, readable
from odradek.client.doctor.queue_stops import stop_text
from odradek.client.text.quantities import format_duration_ms, format_size
from odradek.client.text.wording import counted, printable
from odradek.proto.amqp.properties import PROPERTIES_HEADER

if TYPE_CHECKING:
    from odradek.client.queue_descriptions import (
        AmqpBinding,
        AmqpExchange,
        AmqpQueue,
        PeekedMessage,
        Queue,
        QueueCounts,
        QueuePartition,
    )

_COUNT_COLUMNS: Final = ("ready", "in_progress", "backing_off", "delayed", "dead", "oldest_ready")
#: How many characters of a value or reason a row of `peek` shows.
_SHOWN: Final = 60
_NO_LIMIT: Final = 32_768
_WHEN_FULL: Final = {
    "reject-publish": "refuses publishers",
    "reject-publish-dlx": "refuses publishers, and makes dead letters of their messages",
    "drop-head": "gives up on the oldest message",
}
_FLAGS: Final = ("durable", "exclusive", "auto_delete", "internal")


def queue_data(queue: Queue) -> dict[str, Any]:
    settings = {
        "max_deliveries": None if queue.max_deliveries == _NO_LIMIT else queue.max_deliveries,
        "backoff_ms": queue.backoff_ms,
        "backoff_max_ms": queue.backoff_max_ms,
        "lock_duration_ms": queue.lock_duration_ms,
        "dead_letter_topic": queue.dead_letter_topic or None,
        "max_length": queue.max_length,
        "max_bytes": queue.max_bytes,
        "overflow": queue.overflow or None,
        "configs": dict(sorted(queue.configs.items())),
    }
    is_shown = queue.max_deliveries > 0
    return {
        "queue": queue.name,
        **_totals_data(queue),
        "topics": [
            {"topic": topic, "bindings": list(bindings) if is_shown else None}
            for topic, bindings in queue.topics.items()
        ],
        "full": queue.full,
        "ordered": queue.ordered,
        **(settings if is_shown else dict.fromkeys(settings)),
        **({"amqp": amqp_data(queue.amqp)} if queue.amqp else {}),
        **({"sqs": aws_views.sqs_queue_data(queue.sqs)} if queue.sqs else {}),
        "partitions": list(map(_partition_data, queue.partitions)),
        "workers": [
            {
                "worker": one.member_id,
                "client": one.client_id,
                "host": one.client_host,
                "partitions": [f"{topic}/{partition}" for topic, partition in one.partitions],
                "active": one.active if _has_active_worker(queue) else None,
            }
            for one in queue.workers
        ],
    }


def _has_active_worker(queue: Queue) -> bool:
    return any(one.active for one in queue.workers)


def amqp_data(declared: AmqpQueue | AmqpExchange) -> dict[str, Any]:
    return declared._asdict() | {"bindings": [one._asdict() for one in declared.bindings]}


def exchanges_table(exchanges: Iterable[AmqpExchange]) -> Table:
    rows = []
    for one in exchanges:
        row = one._asdict() | {"flags": _flags(one), "arguments": _json(one.arguments)}
        rows += [row | _binding_row(binding) for binding in one.bindings] or [row]
    columns = (
        "virtual_host",
        "name:exchange",
        "type",
        "flags",
        "arguments",
        "routing_key",
        "to",
        "binding_arguments",
    )
    policy = ("policy",) if any(row["policy"] for row in rows) else ()
    return Table(rows, (*columns, *policy))


def _binding_row(one: AmqpBinding) -> dict[str, str]:
    to = (
        f"queue {one.queue}"
        if one.queue
        else f"topic {one.topic}"
        if one.topic
        else f"exchange {one.destination}"
    )
    key = f"weight {one.routing_key}" if one.weight else one.routing_key
    return {"routing_key": key, "to": to, "binding_arguments": _json(one.arguments)}


def _flags(declared: AmqpQueue | AmqpExchange) -> list[str]:
    return [name.replace("_", "-") for name in _FLAGS if getattr(declared, name, False)]


def _json(table: Mapping[str, Any]) -> str:
    return json.dumps(table, ensure_ascii=False) if table else ""


def _counts_data(counts: QueueCounts) -> dict[str, Any]:
    return counts._asdict() | {
        "oldest_ready_age_ms": counts.oldest_ready_age_ms if counts.ready else None,
        "next_due_ms": counts.next_due_ms or None,
        "last_failure_ms": counts.last_failure_ms or None,
        "last_expiry_ms": counts.last_expiry_ms or None,
        "last_loss_ms": counts.last_loss_ms or None,
        "discards": dict(counts.discards),
    }


def _totals_data(queue: Queue) -> dict[str, Any]:
    totals = _counts_data(queue.counts)
    return dict.fromkeys(totals) if _is_uncounted(queue) else totals


def _is_uncounted(queue: Queue) -> bool:
    """Whether a topic is hidden from the user, or no partition has answered. A script could take that for empty."""
    failed = [one for one in queue.partitions if one.error is not None]
    has_hidden_topic = any(not one.topic for one in failed)
    return has_hidden_topic or 0 < len(failed) == len(queue.partitions)


def _partition_data(one: QueuePartition) -> dict[str, Any]:
    numbers = {"start_offset": one.start_offset, **_counts_data(one.counts), "full": one.full}
    return {
        "topic": one.topic,
        "partition": one.partition,
        **(numbers if one.error is None else dict.fromkeys(numbers)),
        "blocking_key": None if one.blocking_key is None else readable(one.blocking_key),
        "stop": None if one.stop is None else one.stop._asdict(),
        "dead_letter_error": one.dead_letter_error or None,
        "error": one.error and str(one.error),
    }


def _with_age(data: dict[str, Any]) -> dict[str, Any]:
    age_ms = data["oldest_ready_age_ms"]
    return data | {"oldest_ready": None if age_ms is None else format_duration_ms(age_ms)}


def queues_table(queues: Iterable[Queue]) -> Table:
    rows = [
        _with_age(_totals_data(one))
        | {"queue": one.name, "workers": _worker_count(one), "topics": list(one.topics), "notes": _notes(one)}
        for one in queues
    ]
    notes = ["notes"] if any(row["notes"] for row in rows) else []
    return Table(rows, ("queue", *_COUNT_COLUMNS, "workers", "topics", *notes))


def _worker_count(queue: Queue) -> int | None:
    """Return None in place of 0 for a queue of SQS, whose receivers cannot be counted."""
    return None if queue.sqs and not queue.workers else len(queue.workers)


def _notes(queue: Queue) -> list[str]:
    """Return a word or two for each of a queue's rules that most queues lack."""
    notes = aws_views.sqs_notes(queue.sqs) if queue.sqs else []
    if queue.ordered:
        is_blocked = any(one.blocking_key is not None for one in queue.partitions)
        notes.append("blocked" if is_blocked else "ordered")
    if any(one.stop for one in queue.partitions):
        notes.append("stopped")
    if queue.full or queue.overflow:
        notes.append("full" if queue.full else "limited")
    if queue.amqp and queue.amqp.single_active_consumer:
        notes.append("single-active")
    if queue.amqp and queue.amqp.policy:
        notes.append(f"policy={queue.amqp.policy}")
    return notes


def queue_text(queue: Queue) -> str:
    data = queue_data(queue)
    tables = [Table(list(map(_with_age, data["partitions"])), ("topic", "partition", *_COUNT_COLUMNS))]
    if queue.workers:
        active = ["active"] if _has_active_worker(queue) else []
        tables.append(Table(data["workers"], ("worker", "client", "host", "partitions", *active)))
    lines = "".join(f"{printable(line)}\n" for line in _summary(queue))
    return f"{lines}\n{render(None, tables, 'table')}"


def _headline(queue: Queue) -> str:
    if _is_uncounted(queue):
        return f"{queue.name}: an unknown number of messages, {counted(len(queue.workers), 'worker')}"
    counts = queue.counts
    start = f"{queue.name}: {counts.ready} ready, {counts.in_progress} in progress"
    if queue.sqs and not (queue.workers or counts.backing_off):
        return f"{start}, {counts.delayed} delayed"
    return (
        f"{start}, {counts.backing_off} backing off,"
        f" {counts.delayed} delayed, {counts.dead} dead, {counted(len(queue.workers), 'worker')}"
    )


def _summary(queue: Queue) -> Iterable[str]:
    counts = queue.counts
    yield _headline(queue)
    if counts.ready:
        yield f"  oldest ready: {format_duration_ms(counts.oldest_ready_age_ms)}"
    if counts.next_due_ms:
        yield f"  next due:     {format_time_ms(counts.next_due_ms)}"
    yield from _declaration(queue.amqp) if queue.amqp else ()
    yield from aws_views.sqs_lines(queue.sqs) if queue.sqs else _settings(queue)
    yield from _order(queue)
    yield from _stops(queue)
    yield from _limits(queue)
    causes = sorted({one.dead_letter_error for one in queue.partitions} - {""})
    if counts.dead_pending:
        state = f"stuck: {'; '.join(causes)}" if causes else "being written"
        yield f"  dead letters: {counts.dead_pending} more {state}"
    else:
        yield from (f"  problem:      {cause}" for cause in causes)
    if counts.expired or counts.discarded or counts.lost:
        yield (
            f"  so far:       {counts.expired} expired, {counts.discarded} dropped without a dead letter,"
            f" {counts.lost} deleted by retention or trim-prefix while unfinished or dead"
        )
    if counts.discards:
        by_reason = ", ".join(f"{count} {reason}" for reason, count in counts.discards.items())
        yield f"  discarded:    {by_reason}"


def _declaration(amqp: AmqpQueue) -> Iterable[str]:
    yield f"  AMQP:         {', '.join([f'{amqp.name!r} in virtual host {amqp.virtual_host!r}', *_flags(amqp)])}"
    if amqp.arguments:
        yield f"  arguments:    {_json(amqp.arguments)}"
    if amqp.policy:
        yield f"  policy:       {amqp.policy!r}"
    if amqp.effective_arguments != amqp.arguments:
        yield f"  in effect:    {_json(amqp.effective_arguments)}"
    for one in amqp.bindings:
        key = f"weight {one.routing_key}" if one.weight else f"key {one.routing_key!r}"
        yield f"  binding:      exchange {one.exchange!r}, {key} {_json(one.arguments)}".rstrip()
    if amqp.single_active_consumer:
        yield "  consumers:    one is active, and the others stand by"
    if amqp.consumer_timeout_ms:
        yield f"  timeout:      a consumer must acknowledge within {format_duration_ms(amqp.consumer_timeout_ms)}"


def _order(queue: Queue) -> Iterable[str]:
    key = "group" if queue.sqs else "key"
    if queue.ordered and queue.counts.blocked:
        waiting = counted(queue.counts.blocked, "message")
        yield f"  order:        by {key}, with at least {waiting} behind an earlier one"
    elif queue.ordered:
        yield f"  order:        by {key}"
    for one in queue.partitions:
        if one.blocking_key is not None:
            yield (
                f"  blocked:      {one.topic}/{one.partition} reaches no further messages,"
                f" because too many wait with the {key} '{readable(one.blocking_key)}'"
            )


def _stops(queue: Queue) -> Iterable[str]:
    for one in queue.partitions:
        if one.stop is not None:
            yield f"  stopped:      {one.topic}/{one.partition} {stop_text(one.stop)}"


def _limits(queue: Queue) -> Iterable[str]:
    limits = []
    if queue.max_length is not None:
        limits.append(counted(queue.max_length, "ready message"))
    if queue.max_bytes is not None:
        limits.append(format_size(queue.max_bytes))
    if limits:
        yield f"  limit:        {' or '.join(limits)}, then it {_WHEN_FULL.get(queue.overflow, queue.overflow)}"
    if limits or queue.full or queue.counts.refused or queue.counts.dropped:
        totals = f"{queue.counts.refused} refused and {queue.counts.dropped} dropped so far"
        yield f"  full:         {_fullness(queue)}; {totals}"


def _fullness(queue: Queue) -> str:
    full = sum(one.full for one in queue.partitions)
    if 0 < full < len(queue.partitions):
        return f"in {full} of {len(queue.partitions)} partitions"
    return "yes" if full else "no"


def _settings(queue: Queue) -> Iterable[str]:
    if not queue.max_deliveries:
        yield "  settings:     hidden, because this user lacks DescribeConfigs on the group"
        return
    for topic, bindings in () if queue.amqp else queue.topics.items():
        routes = f"routes {', '.join(map(repr, bindings))}" if bindings else "all messages"
        yield f"  topic:        {topic}, {routes}"
    backoff = f"{format_duration_ms(queue.backoff_ms)} to {format_duration_ms(queue.backoff_max_ms)}"
    limit = "no limit" if queue.max_deliveries == _NO_LIMIT else f"at most {queue.max_deliveries}"
    # An AMQP consumer keeps its messages as long as its connection lives.
    lock = "" if queue.amqp else f", lock {format_duration_ms(queue.lock_duration_ms)}"
    yield f"  deliveries:   {limit}, back-off {backoff if queue.backoff_ms else 'none'}{lock}"
    if queue.amqp and (exchange := queue.amqp.effective_arguments.get("x-dead-letter-exchange")) is not None:
        yield f"  dead letters: to exchange {exchange!r}"
    else:
        yield f"  dead letters: {f'in {queue.dead_letter_topic}' if queue.dead_letter_topic else 'are dropped'}"


def message_data(message: PeekedMessage) -> dict[str, Any]:
    return as_json(message.record) | {
        "state": message.state,
        "deliveries": message.delivery_count,
        "due_ms": message.due_ms or None,
        "reason": message.reason or None,
        "worker": message.member_id or None,
        **({} if message.amqp_properties is None else {"amqp_properties": message.amqp_properties}),
        **({} if message.sqs is None else {"sqs": aws_views.sqs_message_data(message.sqs)}),
    }


def messages_table(messages: Sequence[PeekedMessage], state: str) -> Table:
    rows = [
        {
            "message": one.message_id,
            "time": format_time_ms(one.record.timestamp_ms) if one.record.timestamp_ms >= 0 else None,
            "deliveries": one.delivery_count,
            "due": format_time_ms(one.due_ms) if one.due_ms else None,
            "worker": one.member_id,
            "reason": _cut(one.reason),
            "hint": _cut(_hint(one)),
            "value": one.record.value and _cut(readable(one.record.value)),
        }
        for one in messages
    ]
    if any(one.sqs for one in messages):
        return _with_sqs_columns(rows, messages, state)
    own = {"ready": [], "in_progress": ["worker"], "dead": ["reason"]}.get(state, ["due"])
    hint = ["hint"] if state == "dead" and any(row["hint"] for row in rows) else []
    return Table(
        rows, ("message", "time:DIED" if state == "dead" else "time", "deliveries", *own, *hint, "value")
    )


def _with_sqs_columns(rows: list[dict[str, Any]], messages: Sequence[PeekedMessage], state: str) -> Table:
    for row, one in zip(rows, messages, strict=True):
        if one.sqs:
            row.update(aws_views.sqs_message_row(one.sqs))
            row["attributes"] = _cut(row["attributes"])
    due = {"in_progress": ["due:HIDDEN UNTIL"], "delayed": ["due"]}.get(state, [])
    used = [name for name in ("reason", "group", "from", "attributes") if any(row.get(name) for row in rows)]
    return Table(rows, ("message", "time", "receives", *due, *used, "value:BODY"))


def _hint(message: PeekedMessage) -> str:
    return (dict(message.record.headers).get("__dlq.errors.hint") or b"").decode(errors="replace")


def _cut(text: str) -> str:
    return text if len(text) <= _SHOWN else f"{text[: _SHOWN - 3]}..."


def message_text(message: PeekedMessage) -> str:
    """Render a whole message, like `odradek consume --pretty`."""
    record = message.record
    if message.amqp_properties is not None:
        text = (_json(message.amqp_properties) or "{}").encode()
        headers = [(name, text if name == PROPERTIES_HEADER else value) for name, value in record.headers]
        record = record._replace(headers=tuple(headers))
    if message.sqs is not None:
        facts = tuple((label, text.encode()) for label, text in aws_views.sqs_message_facts(message.sqs))
        record = record._replace(key=None, headers=facts)
    position, _, content = pretty(record, message.message_id).partition("\n")
    count = (
        f"receives: {message.sqs.receive_count}" if message.sqs else f"deliveries: {message.delivery_count}"
    )
    head = f"{position}  {message.state.replace('_', ' ')}, {count}"
    if message.due_ms:
        head += f", due: {format_time_ms(message.due_ms)}"
    if message.reason:
        head += f", reason: {printable(message.reason)}"
    return f"{head}\n{content}"
