"""Sends dead letters back to their topics, after the cause of the failure is repaired.

When: after a fix, with `odradek topic redrive emails.dlq` or from a program.

How: the group `<dead letter topic>.redrive` stores the progress, so that a letter is sent back only once. `redrive`
reads the letters that were in the topic when it began. It sends selected letters to `to`, or to the topic in their
headers, without the headers of their failure. It writes letters that `predicate` does not select, or that their topic
refuses, to the end of the dead letter topic again, with their timestamp, so that the next redrive finds them. After
`limit` letters it ends and leaves the rest untouched.

Guaranteed: at least once. A letter that was not sent back is still at or after the group's committed offset.

Not guaranteed: exactly once (a redrive that dies, or two at the same time, may send a letter twice). Order. All
consumer groups of the topic get the letter again, not only the one that failed, unless `to` names another topic. A
letter stays in the dead letter topic until the default group has passed it and the cluster's retention is over.

    count = await redrive("localhost:50051", "emails.dlq", limit=100)
    count = await redrive(
        "localhost:50051",
        "emails.dlq",
        predicate=lambda letter: text_of(letter.headers, EXCEPTION_CLASS) == "TimeoutError",
    )
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from odradek.client.errors import InvalidRecordError, OdradekError, RecordTooLargeError
from odradek.client.patterns.argument_checks import (
    check_name,
    check_number,
    check_plain_function,
    check_topic,
)
from odradek.client.patterns.header_fields import text_of
from odradek.client.patterns.log_access import Log, Reader, Writer, log_of, read_to
from odradek.client.patterns.worker.dead_letters import TOPIC, redriven_headers
from odradek.client.records import ConsumerRecord, RecordMetadata
from odradek.proto.queue_configs import REDRIVE_SUFFIX

Predicate: TypeAlias = Callable[[ConsumerRecord], bool]

_REFUSALS: Final = (InvalidRecordError, RecordTooLargeError)
"""The errors that concern one letter, and that a repetition would get again."""


@dataclass
class _Counts:
    """What became of the letters that a redrive has sent."""

    moved: int = 0
    refused: int = 0
    first_refusal: OdradekError | None = None

    @property
    def tried(self) -> int:
        return self.moved + self.refused

    def raise_refusal(self) -> None:
        if (first := self.first_refusal) is not None:
            message = (
                f"{self.moved} sent back, {self.refused} refused and still dead. The first: {first.message}"
            )
            raise type(first)(first.reason, message, first.code)


async def redrive(
    servers: str | Log,
    dead_letter_topic: str,
    *,
    to: str | None = None,
    limit: int | None = None,
    predicate: Predicate | None = None,
    group_id: str | None = None,
    on_progress: Callable[[int], None] | None = None,
) -> int:
    """Publish the dead letters of a consumer group to their original topics again, and return their number.

    Every group that reads those topics receives the records again. For a queue, use `Admin.redrive_queue` instead.

    A letter that its topic refuses stays a dead letter, and counts for `limit`. The function publishes the others, and
    then raises InvalidRecordError or RecordTooLargeError.

    * `to`: a topic to publish to instead. Without `to`, the function reads the original topic from each dead letter's
      headers, and raises ValueError if that header is missing.
    * `limit`: the maximum number of dead letters to publish.
    * `predicate`: a function that returns True for each `ConsumerRecord` to publish. The other records stay dead
      letters.
    * `group_id` (`<dead_letter_topic>.redrive`): the group that remembers which dead letters were already published.
    * `on_progress`: a function that receives the number of dead letters published so far.
    """
    check_topic("dead_letter_topic", dead_letter_topic)
    if to:
        check_topic("to", to)
    if group_id:
        check_name("group_id", group_id)
    if limit is not None and check_number("limit", limit, -math.inf) < 0:
        raise ValueError(f"limit {limit} is negative")
    if predicate is not None:
        check_plain_function("predicate", predicate, "the letter")
    if on_progress is not None:
        check_plain_function("on_progress", on_progress, "the count")
    log = log_of(servers)
    bounds = await log.bounds(dead_letter_topic)
    ends = {tp: one.end for tp, one in bounds.items() if one.end > one.start}
    if not ends or limit == 0:
        return 0
    group = group_id or dead_letter_topic + REDRIVE_SUFFIX
    counts = _Counts()
    async with (
        log.writer() as writer,
        log.reader(
            partitions=dict.fromkeys(ends), group_id=group, offset_reset="earliest", auto_commit=False
        ) as reader,
    ):
        async for records in read_to(reader, ends):
            left = None if limit is None else limit - counts.tried
            letters = [letter for letter in records if letter.offset < ends[letter.topic_partition]]
            await _move(writer, reader, _plan(letters, to, predicate, left), counts)
            if on_progress is not None:
                on_progress(counts.moved)
            if counts.tried == limit:
                break
    counts.raise_refusal()
    return counts.moved


def _plan(
    letters: Iterable[ConsumerRecord], to: str | None, predicate: Predicate | None, left: int | None
) -> list[tuple[ConsumerRecord, str | None]]:
    """Pair each dead letter with its target topic, or None if `predicate` rejects it. Stops after `left` targets."""
    plan: list[tuple[ConsumerRecord, str | None]] = []
    for letter in letters:
        if left == 0:
            break
        target = None
        if predicate is None or predicate(letter):
            target = to or text_of(letter.headers, TOPIC)
            if target is None:
                place = f"{letter.topic}-{letter.partition} at offset {letter.offset}"
                if queue := text_of(letter.headers, "__dlq.errors.group"):
                    raise ValueError(
                        f"the dead letter in {place} is from queue {queue!r}: use `odradek queue redrive`, "
                        "or name a topic to copy it to"
                    )
                raise ValueError(
                    f"the dead letter in {place} has no header {TOPIC}: name the topic to send it to"
                )
            left = None if left is None else left - 1
        plan.append((letter, target))
    return plan


async def _move(
    writer: Writer, reader: Reader, plan: list[tuple[ConsumerRecord, str | None]], counts: _Counts
) -> None:
    """Write each letter to its target or back to its own topic, and then commit their offsets."""
    sent = [(letter, await _send(writer, letter, target)) for letter, target in plan if target is not None]
    outcomes = await asyncio.gather(*(promise for _, promise in sent), return_exceptions=True)
    staying = [letter for letter, target in plan if target is None]
    for (letter, _), outcome in zip(sent, outcomes, strict=True):
        if isinstance(outcome, _REFUSALS):
            staying.append(letter)
            counts.refused += 1
            counts.first_refusal = counts.first_refusal or outcome
        elif isinstance(outcome, BaseException):
            raise outcome
        else:
            counts.moved += 1
    staying.sort(key=lambda letter: letter.offset)
    await asyncio.gather(*[await _keep(writer, letter) for letter in staying])
    await reader.commit({letter.topic_partition: letter.offset + 1 for letter, _ in plan})


async def _send(writer: Writer, letter: ConsumerRecord, target: str) -> asyncio.Future[RecordMetadata]:
    return await writer.send(target, letter.value, letter.key, headers=redriven_headers(letter))


async def _keep(writer: Writer, letter: ConsumerRecord) -> asyncio.Future[RecordMetadata]:
    timestamp_ms = max(letter.timestamp_ms, 0)
    return await writer.send(
        letter.topic, letter.value, letter.key, headers=letter.headers, timestamp_ms=timestamp_ms
    )
