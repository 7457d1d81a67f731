"""`odradek produce TOPIC [FILE...]`: write records from stdin or files."""

from __future__ import annotations

import argparse
import os
import re
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.arguments.schema_choice import add_encode_flags, check_encode_flags
from odradek.client.cli.arguments.times import ALLOWED as TIMES
from odradek.client.cli.arguments.times import parse_time_ms
from odradek.client.cli.connecting.target import target_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.parsing import CommandParser, argument, completes, leaf
from odradek.client.cli.records.columns import InputRecord
from odradek.client.cli.records.input_format import (
    RECORD_BYTES_MAX,
    InputFormat,
    lines_with_keys,
    parse_header,
    parse_timestamp,
)
from odradek.client.cli.records.record_format import unescape
from odradek.client.cli.running import report
from odradek.client.text.quantities import parse_duration_with_unit_ms
from odradek.common.windows import IS_WINDOWS, is_terminal

if TYPE_CHECKING:
    from odradek.client.cli.records.batch_spool import BatchSpool
    from odradek.client.cli.records.encoding import RecordEncoder
    from odradek.client.cli.records.history import HistoryChecker
    from odradek.client.cli.records.input_reader import InputBatch, Splitter
    from odradek.client.queue_options import QueueOptions
    from odradek.client.topic_descriptions import Topic

COMPRESSIONS = ("none", "gzip", "snappy", "lz4", "zstd")
_STDIN = re.compile(r"-|/dev/stdin|/dev/fd/\d+")

_EXAMPLES = r"""  echo hello | odradek produce greetings
  odradek produce orders -K: -z zstd < orders.txt           lines such as KEY:VALUE
  odradek produce orders -H source=import -k 42 --whole-files order.json
  odradek produce orders -f '%k\t%h\t%s\n' dump.tsv
  odradek produce orders -f csv --key-column id orders.csv
  odradek consume orders -e -f json | odradek produce copy -f json
  odradek produce orders --encode orders.jsonl              JSON as Avro or Protobuf
  odradek produce users -k 42 --tombstone
  echo remind | odradek produce mails --delay 1h --priority 7

The format (-f) is json, csv, or a pattern with these placeholders:
  %k %s    key, value
  %t %p    topic, partition
  %T       timestamp, in any form that -T accepts
  %h       headers, as name=value,name=value
  %K %S    length in bytes of the key or value that follows
  %R       length of the value as 4 bytes, big-endian
  \n \t    newline, tab; \xHH is any byte

With `-f json`, each line is an object as `odradek consume -f json` or `kcat -J` prints it. Only the
field `value` is required. If the topic is new, the command gives it enough partitions for the
numbers in the lines' `partition` fields.
If a line names a partition that an existing topic lacks, the command warns and chooses a partition
from the record's key. TOPIC, -p, --partitioner and -T take precedence over the lines' fields.

A record whose timestamp is older than the topic's retention is refused. Files are checked for that
before the first record is written.

With `-f csv`, quoting follows RFC 4180. Empty rows and repeated header rows are skipped. CSV files
are validated before the first record is written, but standard input is written up to the first bad
row.

With --encode, keys and values are JSON as `odradek consume --decode` prints it. A line of
`-f json` keeps its schema, if that is a version of the subject or there is no subject.
`value_schema_guid` names that schema, or else `value_schema_id`, and likewise for the key.

Input can be UTF-8, or UTF-16 with a byte-order mark. Lines can end in LF or CRLF.
A record can have at most 32 MiB, and after compression it must fit the topic's max.message.bytes.

Without -p or --partitioner, --tombstone searches the topic for up to 10 seconds, and writes to
every partition that contains the key. If you may not read the topic, or the search times out,
the command warns and writes to the partition that the default hash chooses for the key.
The command exits with 5 if the search timed out before it found the key."""


def fill(parser: CommandParser) -> None:
    leaf(parser, _run, examples=_EXAMPLES)
    completes(
        parser.add_argument(
            "topic",
            metavar="TOPIC",
            help="the topic to write to, or - to take each record's topic from the input, with `-f json`"
            " or a %%t in the format",
        ),
        "topic",
    )
    completes(
        parser.add_argument(
            "files", nargs="*", default=[], metavar="FILE", help="the input files; default: stdin"
        ),
        "file",
    )
    _add_key_flags(parser)
    parser.add_argument(
        "-H", "--header", metavar="NAME=VALUE", type=argument(parse_header), action="append", default=[],
        help="add a header to every record; repeatable",
    )  # fmt: skip
    parser.add_argument(
        "-f", "--format", type=argument(input_format), help="how to read records from the input; see below"
    )
    _add_partition_flags(parser)
    parser.add_argument(
        "-T", "--timestamp", type=argument(parse_timestamp), metavar="TIME",
        help=f"the timestamp of every record: {TIMES}. A number below 1000000000 counts as"
        " milliseconds since 1970, and -1 means no timestamp; default: now",
    )  # fmt: skip
    parser.add_argument(
        "-z",
        "--compression",
        choices=COMPRESSIONS,
        default="none",
        help="compression of the batches; default: none",
    )
    parser.add_argument(
        "--acks",
        choices=("all", "leader"),
        default="all",
        help="wait for all in-sync replicas (default), or only for the leader",
    )
    parser.add_argument(
        "--tombstone",
        action="store_true",
        help="delete the key given by -k from a compacted topic, by writing it without a value",
    )
    parser.add_argument(
        "--empty-is-tombstone", action="store_true", help="write records with an empty value as tombstones"
    )
    parser.add_argument("--whole-files", action="store_true", help="write each file as one record")
    parser.add_argument(
        "--skip-bad",
        action="store_true",
        help="skip input that does not have the format given by -f or does not fit the schema of --encode, and"
        " report how many records were skipped",
    )
    parser.add_argument("-v", "--verbose", action="store_true", help="print a line for each written record")
    parser.add_argument(
        "--delivery-timeout",
        metavar="DURATION",
        type=argument(parse_duration_with_unit_ms),
        default=30_000,
        help="give up on a record after this time; default: 30s",
    )
    add_encode_flags(parser)
    _add_csv_flags(parser)
    _add_queue_flags(parser)


def _add_key_flags(parser: CommandParser) -> None:
    parser.add_argument("-k", "--key", metavar="KEY", help="the key of every record")
    parser.add_argument(
        "-K",
        "--key-delimiter",
        metavar="TEXT",
        type=argument(unescape),
        help="split each line into key and value at the first TEXT; a line without TEXT has no key",
    )
    # As in kcat, -K= makes "=" the key delimiter. argparse alone would read it as -K with an empty value.
    parser.add_argument("-K=", dest="key_delimiter", action="store_const", const=b"=", help=argparse.SUPPRESS)


def _add_partition_flags(parser: CommandParser) -> None:
    add = parser.add_mutually_exclusive_group().add_argument
    add(
        "-p",
        "--partition",
        type=int,
        metavar="N",
        help="write every record to this partition; default: chosen by the key",
    )
    add(
        "--partitioner", choices=("murmur2", "crc32", "fnv1a"),
        help="the hash that maps keys to partitions: murmur2 (default, as in Kafka's Java client), crc32"
        " (librdkafka, kcat) or fnv1a (the Go client sarama)",
    )  # fmt: skip


def _add_csv_flags(parser: CommandParser) -> None:
    add = parser.add_argument_group(
        "options for `-f csv` (a COLUMN is a column's name, or its number starting at 1)"
    ).add_argument
    add("--key-column", metavar="COLUMN", help="the column that becomes the key; default: no key")
    add(
        "--value-column",
        metavar="COLUMN",
        help="the column that becomes the value; default: the whole row as a JSON object",
    )
    add(
        "--header-column",
        metavar="COLUMN",
        action="append",
        default=[],
        help="a column that becomes a header; repeatable",
    )
    add(
        "--timestamp-column",
        metavar="COLUMN",
        help="the column that becomes the record's timestamp, by which the topic later deletes old"
        " records; default: now",
    )
    add("--no-header", action="store_true", help="the file has no header row; each row becomes a JSON array")
    add(
        "--delimiter", metavar="CHARACTER", type=argument(_delimiter),
        help="the column separator; default: detect a comma, semicolon, tab or vertical bar",
    )  # fmt: skip
    add(
        "--encoding", metavar="NAME", type=argument(_encoding),
        help="the file's encoding, such as cp1252; default: UTF-8, or as its byte-order mark says",
    )  # fmt: skip


def _add_queue_flags(parser: CommandParser) -> None:
    queue = parser.add_argument_group("options for topics that have a queue")
    due = queue.add_mutually_exclusive_group()
    due.add_argument(
        "--delay",
        metavar="DURATION",
        type=argument(parse_duration_with_unit_ms),
        help="deliver each message after this delay, such as 90s or 1h",
    )
    due.add_argument(
        "--deliver-at", metavar="TIME", type=argument(lambda text: parse_time_ms(text, int(time.time() * 1000))),
        help="deliver each message at this time, such as 2026-01-31T08:00:00Z",
    )  # fmt: skip
    queue.add_argument(
        "--ttl",
        metavar="DURATION",
        type=argument(parse_duration_with_unit_ms),
        help="make a message a dead letter if no worker receives it within this time, counted from the"
        " end of any --delay",
    )
    queue.add_argument(
        "--priority",
        metavar="N",
        type=int,
        help="the priority, 0 to 7; higher priorities are delivered first; default: 4",
    )
    queue.add_argument(
        "--tenant",
        metavar="NAME",
        help="the customer that the messages belong to; the queue alternates between customers' messages",
    )
    queue.add_argument(
        "--route",
        metavar="WORDS",
        help="a label such as order.paid; a queue with bindings (see `queue bind`) gets only matching messages",
    )


def _queue_options(options: argparse.Namespace) -> QueueOptions:
    """Return the options for a queue that the flags give. Raises CommandError."""
    from datetime import UTC, datetime

    from odradek.client.queue_options import checked_options

    try:
        given: Any = {
            "delay": options.delay and options.delay / 1000,
            "deliver_at": None
            if options.deliver_at is None
            else datetime.fromtimestamp(options.deliver_at / 1000, UTC),
            "ttl": options.ttl and options.ttl / 1000,
            "priority": options.priority,
            "tenant": options.tenant,
            "route": options.route,
        }
        return given if checked_options(given) else {}
    except (ValueError, OverflowError) as error:
        raise exits.usage(str(error)) from None


def input_format(template: str) -> InputFormat | str:
    """Parse the argument of -f. Raises ValueError."""
    return template if template in ("json", "csv") else InputFormat(template)


def _delimiter(text: str) -> str:
    delimiter = "\t" if text == "tab" else unescape(text).decode()
    if len(delimiter) != 1 or delimiter in '"\r\n':
        raise ValueError(f"{text!r} is not a delimiter: give one character, such as ';' or '\\t'")
    return delimiter


def _encoding(name: str) -> str:
    try:
        "a".encode(name)
    except LookupError:
        raise ValueError(f"{name!r} is not an encoding: examples are cp1252, latin-1 and utf-16-le") from None
    return name


def _csv_cut(options: argparse.Namespace, on_bad: Callable[[ValueError], None]) -> Splitter | None:
    """Return the function that reads CSV; None for another format. Raises CommandError."""
    given = (
        options.delimiter,
        options.encoding,
        options.key_column,
        options.value_column,
        options.timestamp_column,
    )
    if options.format != "csv":
        if options.no_header or options.header_column or any(one is not None for one in given):
            raise exits.usage("--delimiter, --encoding, --no-header and the options for columns need -f csv")
        return None
    from odradek.client.cli.records.csv_rows import CsvOptions, read_csv

    chosen = CsvOptions(
        options.delimiter, options.encoding, not options.no_header, options.key_column, options.value_column,
        options.timestamp_column, tuple(options.header_column),
    )  # fmt: skip
    if None not in (options.key, chosen.key) or None not in (options.timestamp, chosen.timestamp):
        raise exits.usage("give either -k or --key-column, and either -T or --timestamp-column")
    return partial(read_csv, chosen, on_bad if options.skip_bad else None)


def _cut(options: argparse.Namespace, on_bad: Callable[[ValueError], None]) -> Splitter:
    """Choose the function that splits the input into records, from -f, -K and --whole-files."""
    from odradek.client.cli.records.input_reader import whole

    chosen = [options.format is not None, options.key_delimiter is not None, options.whole_files]
    if sum(chosen) > 1:
        raise exits.usage("-f, -K and --whole-files cannot be used together")
    if options.key is not None and options.key_delimiter is not None:
        raise exits.usage(
            "-k and -K cannot be used together: -k is the key of every record, -K finds a key in each line"
        )
    if options.key_delimiter == b"":
        raise exits.usage("the key delimiter (-K) is empty")
    if csv := _csv_cut(options, on_bad):
        return csv
    if not any(chosen) and any(name.lower().endswith(".csv") for name in options.files):
        complain("each line is written as it is, also a header row: -f csv reads the columns")
    if options.format == "json":
        from odradek.client.cli.records.json_lines import read_json_lines

        if options.skip_bad:
            raise exits.usage("--skip-bad needs a template or csv in -f, not json")
        return partial(read_json_lines, encoded=options.encode or (), allows_keys=options.key is None)
    if options.skip_bad and options.format is None and not options.encode:
        raise exits.usage("--skip-bad needs a template or csv in -f: without one, every line is a record")
    if options.format is not None:
        return lambda read: options.format.records(read, on_bad if options.skip_bad else None)
    return whole if options.whole_files else lambda read: lines_with_keys(read, options.key_delimiter)


def _check_overlaps(options: argparse.Namespace) -> None:
    """Refuse an option that --tombstone or a placeholder of -f would leave without effect. Raises CommandError."""
    if options.tombstone and (options.format or options.key_delimiter is not None or options.whole_files):
        raise exits.usage("--tombstone reads no input, so it takes no -f, -K or --whole-files")
    letters = options.format.letters if isinstance(options.format, InputFormat) else ()
    if "t" in letters and options.topic != "-":
        raise exits.usage("%t in the format names each record's topic: give - as TOPIC")
    for letter, flag, value in (
        ("k", "-k", options.key),
        ("p", "-p", options.partition),
        ("p", "--partitioner", options.partitioner),
        ("T", "-T", options.timestamp),
    ):
        if letter in letters and value is not None:
            raise exits.usage(f"give either {flag} or %{letter} in the format")


async def _run(options: argparse.Namespace) -> int:
    _check_overlaps(options)
    if options.tombstone and (options.key is None or options.files):
        raise exits.usage("--tombstone needs -k KEY, and takes no FILE")
    if options.delivery_timeout < 1:
        raise exits.usage("--delivery-timeout must be at least 1 ms")
    check_encode_flags(options)
    if not options.encode:
        return await _produce(options, None, None)
    from odradek.client.cli.records.batch_spool import BatchSpool
    from odradek.client.cli.records.encoding import RecordEncoder

    is_spooled = options.format == "csv" and options.files and _regular_files(options.files) == options.files
    with closing(RecordEncoder(options)) as encoder, closing(BatchSpool()) as spool:
        return await _produce(options, encoder, spool if is_spooled else None)


async def _produce(
    options: argparse.Namespace, encoder: RecordEncoder | None, spool: BatchSpool | None
) -> int:
    from odradek.client.cli.output.progress import ProgressBar
    from odradek.client.cli.records.history import HistoryChecker
    from odradek.client.cli.records.input_reader import feed, only
    from odradek.client.cli.records.named_partitions import PartitionChecker, check_topic
    from odradek.client.cli.records.partitioners import PARTITIONERS
    from odradek.client.cli.records.sending import InputSender, WrittenRecords

    written = WrittenRecords(options.verbose)
    cut = _cut(options, written.on_bad)
    options.for_queue = _queue_options(options)
    servers, client_id, security = target_of(options)
    topic = None if options.topic == "-" else await check_topic(options, options.topic, options.partition)
    if topic and "compact" in topic.configs.get("cleanup.policy", "") and options.key_delimiter is not None:
        cut = partial(lines_with_keys, delimiter=options.key_delimiter, needs_keys=True)
    tombstones, code = await _tombstones(options, topic, encoder) if options.tombstone else ([], exits.OK)
    history = HistoryChecker(options)
    await _check_files(options, encoder, history, spool, written.on_bad if spool else lambda _: None)
    from odradek.client.producer import Producer

    is_typed = not options.tombstone and not options.files and is_terminal(0)
    if is_typed:
        key = "Ctrl-Z, then Enter," if IS_WINDOWS else "Ctrl-D"
        sys.stderr.write(f"Reading records from the terminal: {key} ends the input.\n")
    done_bytes, checker = 0, PartitionChecker(options)
    with ProgressBar("writing", _size_of(options.files), hidden=is_typed) as progress:

        def on_read(count: int) -> None:
            nonlocal done_bytes
            done_bytes += count
            progress.update(done_bytes, f"{written.count} records")

        if options.tombstone:
            batches = only(tombstones)
        elif spool:
            batches = spool.batches(on_read)
        else:
            batches = _encoded(feed(options.files, cut, on_read), encoder, written.on_bad)
        async with Producer(
            servers,
            client_id=client_id,
            security=security,
            acks=options.acks,
            partitioner=PARTITIONERS[options.partitioner or "murmur2"],
            compression=options.compression,
            delivery_timeout_ms=options.delivery_timeout,
            max_buffered_bytes=RECORD_BYTES_MAX,
        ) as producer:
            await InputSender(options, producer, checker, written).send_all(batches, history)
    checker.tell_of_created()
    if written.skipped:
        complain(f"records skipped: {written.skipped}; the first: {written.first_skipped}")
    if written.error is None:
        return code
    code = report(written.error)
    complain(f"records written: {written.count}")
    return exits.PARTLY if written.count else code


async def _tombstones(
    options: argparse.Namespace, topic: Topic | None, encoder: RecordEncoder | None
) -> tuple[list[InputRecord], int]:
    """Return the records for --tombstone, and the exit code of the search for their partitions."""
    from odradek.client.cli.records.key_placement import tombstone_partitions

    key = options.key.encode(errors="surrogateescape")
    if encoder:
        key = await encoder.encode_key(key)
    if not topic or options.partition is not None or options.partitioner:
        return [InputRecord(None, key)], exits.OK
    partitions, code = await tombstone_partitions(options, key, topic.partition_count)
    return [InputRecord(None, key, partition=one) for one in partitions], code


def _encoded(
    batches: AsyncIterator[InputBatch], encoder: RecordEncoder | None, on_bad: Callable[[ValueError], None]
) -> AsyncIterator[InputBatch]:
    return encoder.encode(batches, on_bad) if encoder else batches


def _regular_files(names: list[str]) -> list[str]:
    """Return the inputs that can be read twice. On macOS, a name for standard input shares its position."""
    return [name for name in filter(os.path.isfile, names) if not _STDIN.fullmatch(name)]


async def _check_files(
    options: argparse.Namespace,
    encoder: RecordEncoder | None,
    history: HistoryChecker,
    spool: BatchSpool | None,
    on_bad: Callable[[ValueError], None],
) -> None:
    """Read files once without writing, so that they can be written again without duplicates after a refusal. This
    finds records that are too old, and any fault of CSV. `spool` gets the records. Raises CommandError."""
    from odradek.client.cli.records.input_reader import feed

    files = _regular_files(options.files)
    is_csv = options.format == "csv"
    has_times = options.format == "json" or "T" in getattr(options.format, "letters", ())
    if not files or not (is_csv or (has_times and await history.may_refuse())):
        return
    if is_csv and not encoder and options.value_column is None:
        # Any row can be written as JSON, so its first cell can stand for it.
        options = argparse.Namespace(**vars(options) | {"value_column": "1"})
    batches = feed(files, _cut(options, on_bad), spool.on_read if spool else lambda _: None)
    try:
        async for batch in _encoded(batches, encoder if is_csv else None, on_bad):
            await history.check(batch.records)
            if spool:
                spool.add(batch)
    except (ValueError, exits.CommandError) as error:
        # The other formats are written up to their first malformed record.
        if is_csv or isinstance(error, exits.CommandError):
            code = getattr(error, "exit_code", exits.FAILED)
            raise exits.CommandError(f"nothing was written: {error}", code) from None


def _size_of(files: list[str]) -> int | None:
    """Return the total size of the input files in bytes; None if it is not known."""
    try:
        return sum(os.stat(name).st_size for name in files) or None
    except OSError:
        return None
