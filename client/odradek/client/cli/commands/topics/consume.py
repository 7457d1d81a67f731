"""`odradek consume TOPIC...`: read records, alone or in a group."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.arguments.partitions import parse_numbers
from odradek.client.cli.arguments.positions import OffsetSpec, parse_offset_spec
from odradek.client.cli.arguments.times import ALLOWED as TIMES
from odradek.client.cli.connecting.registry import add_registry_option
from odradek.client.cli.connecting.target import open_admin, target_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.parsing import CommandParser, argument, completes, leaf
from odradek.client.cli.records.record_format import RecordPrinter, compile_format, pretty_all

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.cli.records.decoding import RecordDecoder
    from odradek.client.cli.records.pipe_tracking import TrackedOutput
    from odradek.client.consumer import Consumer
    from odradek.client.records import ConsumerRecord, Position, TopicPartition

_OFFSETS_TOPIC = "__consumer_offsets"
#: How many records are fetched in advance. The consumer's limit in bytes holds too.
_CREDIT = 10_000
_POLL_RECORDS = 500
_POLL_MS = 500
#: With -e, a group member that still has no partitions after this many empty polls exits.
_IDLE_POLLS_UNASSIGNED = 40
#: With -e, the command fails after this many polls without progress. A leader election takes much less time.
_IDLE_POLLS = 60

_EXAMPLES = r"""  odradek consume orders -e                                all records, then stop
  odradek consume orders -o -10 -e -f '%p %o %k %s\n'      the last ten of each partition
  odradek consume orders -o @-1h --pretty                  since an hour ago
  odradek consume orders --decode                          Avro, Protobuf and JSON Schema as JSON
  odradek consume orders payments -g billing               in a group, from its committed offsets

The format (-f) is json, or a pattern with these placeholders:
  %k %s       key, value
  %t %p %o    topic, partition, offset
  %T          timestamp in ms since 1970
  %h          headers, as name=value,name=value; a missing value is NULL, and a comma is \x2c
  %K %S       length in bytes of the key or value, or -1 if it is missing
  %R          length of the value as 4 bytes, big-endian
  %% \n \t    percent sign, newline, tab; \xHH is any byte

With -e, the command stops at the offsets where the partitions ended when it started. The command
fails if a partition still has unread records but delivers none for 30 seconds.

With -g in a pipeline, the command commits only records that the next program has read from the
pipe. On macOS and Windows, a program that ends at once, such as head, may get its records again. A
named pipe on macOS does not show what was read, so its last 64 KiB count as read if the program
keeps the pipe open for 10 seconds after the last record."""


def fill(parser: CommandParser) -> None:
    leaf(parser, _run, examples=_EXAMPLES)
    completes(parser.add_argument("topics", nargs="+", metavar="TOPIC", help="the topics to read"), "topic")
    parser.add_argument(
        "-r",
        "--regex",
        action="store_true",
        help="treat TOPIC as a regular expression that must match whole names",
    )
    completes(
        parser.add_argument(
            "-g",
            "--group",
            metavar="GROUP",
            help="read as a member of this group, and save the group's position after the printed records",
        ),
        "group",
    )
    parser.add_argument(
        "-o", "--offset", metavar="POSITION", default="start",
        help="where to begin: start (default), end, an offset N, +N (after the start), -N (before the end),"
        f" or @TIME. TIME is {TIMES}. With -g, only start and end are allowed, and they apply to partitions"
        " without a committed offset",
    )  # fmt: skip
    parser.add_argument(
        "--from-beginning", dest="offset", action="store_const", const="start", help="the same as -o start"
    )
    parser.add_argument(
        "-p",
        "--partitions",
        metavar="0,2-4",
        type=argument(parse_numbers),
        action="extend",
        help="only these partitions; repeatable; default: all",
    )
    parser.add_argument("-n", "--num", "--max-messages", type=int, metavar="N", help="stop after N records")
    parser.add_argument("-e", "--exit", action="store_true", help="stop at the current end of the topic")
    _add_format_flags(parser)
    isolation = parser.add_mutually_exclusive_group()
    isolation.add_argument(
        "--committed", dest="isolation_level", action="store_const", const="read_committed", default="read_committed",
        help="hide records of aborted transactions, and wait at the first record of an unfinished one (default)",
    )  # fmt: skip
    isolation.add_argument(
        "--uncommitted", dest="isolation_level", action="store_const", const="read_uncommitted",
        help="also print the records of aborted and unfinished transactions",
    )  # fmt: skip
    parser.add_argument(
        "--group-protocol", choices=("classic", "consumer"),
        help="how the group of -g rebalances: with `classic` (default), reading pauses on all"
        " partitions; with `consumer`, only on partitions that move to another member",
    )  # fmt: skip
    parser.add_argument("--no-commit", action="store_true", help="with -g, do not save the group's position")


def _add_format_flags(parser: CommandParser) -> None:
    layout = parser.add_mutually_exclusive_group()
    layout.add_argument(
        "-f",
        "--format",
        default="%s\\n",
        type=argument(printer_of),
        help="how to print a record; see below; default: '%%s\\n'",
    )
    layout.add_argument(
        "--pretty",
        action="store_true",
        help="print partition, offset, time, key, headers, and the value as indented JSON",
    )
    parser.add_argument(
        "--decode",
        action="store_const",
        const=("key", "value"),
        help="print keys and values that have a schema in the registry as JSON",
    )
    parser.add_argument(
        "--decode-only",
        dest="decode",
        nargs=1,
        choices=("key", "value"),
        help="like --decode, but only for the key or only for the value",
    )
    add_registry_option(parser)


def printer_of(template: str) -> RecordPrinter:
    """Return the function that formats records for -f, which is `json` or a template. Raises ValueError."""
    if template != "json":
        return compile_format(template)
    from odradek.client.cli.records.json_output import as_json_lines

    return as_json_lines


def _offset_spec(options: argparse.Namespace) -> OffsetSpec:
    import time

    try:
        spec = parse_offset_spec(options.offset, round(time.time() * 1000))
    except ValueError as error:
        raise exits.usage(f"argument -o/--offset: {error}") from None
    if "" in options.topics:
        raise exits.usage("TOPIC is empty")
    if options.group == "":
        raise exits.usage("the group (-g) is empty: leave -g out to read without a group")
    if options.group and (spec.kind not in ("start", "end") or spec.value):
        raise exits.usage(
            "with -g, -o must be start or end; `odradek group seek` changes the offsets of a group"
        )
    if options.group and options.partitions:
        raise exits.usage("-p and -g cannot be used together: the group assigns the partitions")
    if options.group_protocol and not options.group:
        raise exits.usage("--group-protocol needs a group (-g)")
    if options.registry is not None and not options.decode:
        raise exits.usage("--registry needs --decode")
    if options.num is not None and options.num < 1:
        raise exits.usage("-n must be at least 1")
    return spec


async def _run(options: argparse.Namespace) -> int:
    if not options.decode:
        return await _consume(options, None)
    from odradek.client.cli.records.decoding import RecordDecoder

    with closing(RecordDecoder(options)) as decoder:
        return await _consume(options, decoder)


async def _consume(options: argparse.Namespace, decoder: RecordDecoder | None) -> int:
    spec = _offset_spec(options)
    servers, client_id, security = target_of(options)
    from odradek.client.cli.records.pipe_tracking import TrackedOutput
    from odradek.client.consumer import Consumer
    from odradek.client.errors import InvalidRecordError

    reads: dict[str, Any] = {}
    ends: dict[TopicPartition, int] = {}
    async with open_admin(options) as admin:
        if options.group:
            if (
                _OFFSETS_TOPIC in options.topics
            ):  # the node says what reads it, but a member would wait forever
                await admin.get_topic(_OFFSETS_TOPIC)
            reads = _membership(options, spec)
            if options.exit:
                ends = await _ends(admin, options, await _partitions(admin, options))
        else:
            positions = await _positions(admin, options, spec)
            if options.exit:
                ends = await _ends(admin, options, list(positions))
                positions = await _not_at_end(admin, positions, ends, spec)
                ends = {tp: ends[tp] for tp in positions}
            if not positions:
                return exits.OK
            if spec.kind == "offset":
                await _check_starts(admin, list(positions), spec.value)
            # An explicit offset that is out of range is an error; other start positions fall back to the oldest record.
            reads = {
                "partitions": positions,
                "offset_reset": "none" if spec.kind == "offset" else "earliest",
            }
    consumer: Consumer
    output: TrackedOutput[ConsumerRecord] | None = None
    if options.group and not options.no_commit:
        tracked: TrackedOutput[ConsumerRecord] = TrackedOutput(sys.stdout.buffer)
        output = tracked

        def before_others_read_on(_: object) -> None:
            _acknowledge(consumer, tracked.read())

        reads["on_revoked"] = before_others_read_on
    elif options.group:
        reads["on_revoked"] = lambda _: consumer.release()
        if spec.kind == "end":  # the group would store where "latest" begins
            seen: set[TopicPartition] = set()
            reads["offset_reset"] = "earliest"
            reads["on_assigned"] = lambda assigned: _seek_ends(options, consumer, assigned, seen)
    credit = min(options.num or _CREDIT, _CREDIT)
    async with Consumer(
        servers,
        client_id=client_id,
        security=security,
        isolation_level=options.isolation_level,
        credit=credit,
        **reads,
    ) as consumer:
        try:
            await _print_records(options, consumer, ends if options.exit else None, output, decoder)
            if output is not None:
                async for records in output.rest():
                    _acknowledge(consumer, records)
                await consumer.commit()
        except BrokenPipeError:
            if output is not None:
                _acknowledge(consumer, output.begun())
            raise
        except InvalidRecordError:
            await _name_lost_objects(options, consumer)
            raise
    return exits.OK


async def _name_lost_objects(options: argparse.Namespace, consumer: Consumer) -> None:
    """Name the unreadable objects of tiered storage at which the consumer stands, if the cluster tells."""
    from odradek.client.doctor.tier_rules import describe_unreadable
    from odradek.client.errors import OdradekError

    positions = {(tp.topic, tp.partition): consumer.position(tp) for tp in consumer.assignment}
    with suppress(OdradekError):
        async with open_admin(options) as admin:
            async for one in admin.list_tiers():
                position = positions.get((one.topic, one.partition), -1)
                for lost in one.unreadable:
                    if lost.start_offset <= position < lost.end_offset:
                        complain(f"{one.topic}/{one.partition} lacks {describe_unreadable(lost)}")


async def _seek_ends(
    options: argparse.Namespace,
    consumer: Consumer,
    assigned: Sequence[TopicPartition],
    seen: set[TopicPartition],
) -> None:
    """Go to the end of each partition that is not `seen` yet, unless the group has a valid offset there."""
    from odradek.client.records import Position, TopicPartition

    fresh = [tp for tp in assigned if tp not in seen]
    seen.update(fresh)
    if not fresh:
        return
    async with open_admin(options) as admin:
        offsets = admin.list_group_offsets(options.group)
        committed = {TopicPartition(one.topic, one.partition): one.offset async for one in offsets}
        starts = await admin.list_offsets(dict.fromkeys(fresh, Position.earliest()))
        ends = await admin.list_offsets(dict.fromkeys(fresh, Position.latest()))
    for tp in fresh:
        is_valid = starts[tp] <= committed.get(tp, -1) <= ends[tp]
        if not is_valid and tp in consumer.assignment:
            await consumer.seek(tp, Position.latest())


def _acknowledge(consumer: Consumer, records: list[ConsumerRecord]) -> None:
    for last in _last_of_each(records):
        consumer.acknowledge(last)


def _last_of_each(records: list[ConsumerRecord]) -> Iterable[ConsumerRecord]:
    """Return the last record of each partition."""
    return {(record.topic, record.partition): record for record in records}.values()


def _membership(options: argparse.Namespace, spec: OffsetSpec) -> dict[str, Any]:
    """Build the `Consumer` settings for reading as a member of a consumer group."""
    topics = {"topic_pattern": "|".join(options.topics)} if options.regex else {"topics": options.topics}
    return {
        **topics,
        "group_id": options.group,
        "group_protocol": options.group_protocol or "classic",
        "offset_reset": "earliest" if spec.kind == "start" else "latest",
        "auto_commit": False,
    }


async def _partitions(admin: Admin, options: argparse.Namespace) -> list[TopicPartition]:
    """Look up the partitions that the command's arguments select. Raises CommandError if none match."""
    from odradek.client.cli.arguments.resolving import partitions_of

    topics = options.topics
    if options.regex:
        topics = [topic.name async for topic in admin.list_topics("|".join(options.topics))]
        if not topics:
            raise exits.CommandError(f"no topic matches {'|'.join(options.topics)}", exits.NOT_FOUND)
    return [tp for topic in topics for tp in await partitions_of(admin, topic, options.partitions)]


async def _positions(
    admin: Admin, options: argparse.Namespace, spec: OffsetSpec
) -> dict[TopicPartition, Position]:
    from odradek.client.cli.arguments.resolving import positions_of

    return await positions_of(admin, dict.fromkeys(await _partitions(admin, options), spec))


async def _ends(
    admin: Admin, options: argparse.Namespace, partitions: list[TopicPartition]
) -> dict[TopicPartition, int]:
    from odradek.client.records import Position

    latest = dict.fromkeys(partitions, Position.latest())
    # First, so that a write between the two calls is not taken for an open transaction.
    written = await admin.list_offsets(latest) if options.isolation_level == "read_committed" else {}
    ends = await admin.list_offsets(latest, isolation_level=options.isolation_level)
    if held := [
        f"{tp.topic}/{tp.partition} at offset {ends[tp]} of {end}"
        for tp, end in written.items()
        if ends[tp] < end
    ]:
        complain(
            f"the output ends before an open transaction, and lacks all records after it: {', '.join(held)};"
            " --uncommitted prints them"
        )
    return ends


async def _check_starts(admin: Admin, partitions: list[TopicPartition], offset: int) -> None:
    """Raise CommandError if `offset` is below the log start offset of any of the partitions."""
    from odradek.client.records import Position

    starts = await admin.list_offsets(dict.fromkeys(partitions, Position.earliest()))
    late = [f"{tp.topic}/{tp.partition} begins at {start}" for tp, start in starts.items() if offset < start]
    if late:
        raise exits.CommandError(f"there is no offset {offset}: {', '.join(late)} (OFFSET_OUT_OF_RANGE)")


async def _not_at_end(
    admin: Admin, positions: dict[TopicPartition, Position], ends: dict[TopicPartition, int], spec: OffsetSpec
) -> dict[TopicPartition, Position]:
    """Resolve start positions to offsets, and drop the partitions that have nothing to read before their end offset.
    Warns if an explicit start offset is beyond the end of a partition."""
    from odradek.client.records import Position

    offsets = {tp: one.value for tp, one in positions.items() if one.kind == "offset"}
    asked = {tp: one for tp, one in positions.items() if tp not in offsets}
    offsets |= await admin.list_offsets(asked) if asked else {}
    short = [f"{tp.topic}/{tp.partition} ends at {ends[tp]}" for tp in offsets if spec.value > ends[tp]]
    if spec.kind == "offset" and short:
        complain(f"there is no offset {spec.value}: {', '.join(short)}")
    return {tp: Position.at(offset) for tp, offset in offsets.items() if 0 <= offset < ends[tp]}


def _place_of(consumer: Consumer, tp: TopicPartition) -> str:
    name = f"{tp.topic}/{tp.partition}"
    offset = consumer.position(tp) if tp in consumer.assignment else -1
    return f"{name} at offset {offset}" if offset >= 0 else name


async def _print_records(
    options: argparse.Namespace,
    consumer: Consumer,
    ends: dict[TopicPartition, int] | None,
    output: TrackedOutput[ConsumerRecord] | None,
    decoder: RecordDecoder | None = None,
) -> None:
    """Print records until the count of -n or the offsets `ends` are reached. With an `output` that tracks stdout,
    acknowledge the records that the downstream process has read."""
    printer = pretty_all if options.pretty else options.format
    left = options.num
    idle, passed = 0, 0
    out = sys.stdout.buffer
    while left is None or left > 0:
        records = await consumer.poll(
            max_records=_POLL_RECORDS if left is None else min(left, _POLL_RECORDS), timeout_ms=_POLL_MS
        )
        printed = await decoder.format(records, printer) if decoder else printer(records)
        if output is None:
            data = b"".join(printed)
            while data:  # with PYTHONUNBUFFERED, a signal or a closed pipe cuts a write short
                data = data[out.write(data) :]
            out.flush()
        else:
            output.write(records, printed)
            _acknowledge(consumer, output.taken())
        if left is not None:
            left -= len(records)
        if ends is None:
            continue
        before, passed = passed, sum(map(consumer.position, consumer.assignment))
        idle = 0 if records or passed != before else idle + 1
        for record in _last_of_each(records):
            if record.offset + 1 >= ends.get(record.topic_partition, 0):
                ends.pop(record.topic_partition, None)
        assigned = consumer.assignment
        reading = [tp for tp in assigned if tp in ends and consumer.position(tp) < ends[tp]]
        if (assigned and not reading) or not ends:
            return
        if options.group and not assigned and idle >= _IDLE_POLLS_UNASSIGNED:
            return
        if idle >= _IDLE_POLLS:
            missing = ", ".join(_place_of(consumer, tp) for tp in sorted(reading or ends))
            raise exits.CommandError(
                f"the output is incomplete: no records came for {_IDLE_POLLS * _POLL_MS // 1000} s from {missing}",
                exits.UNREACHABLE,
            )
