"""The README's table of figures, which is copied from the tables of docs/benchmarks.md."""

import re
from typing import NamedTuple

from tests.bench.definitions import FLUSHING, KAFKA, NATS, ODRADEK, RABBITMQ

HEADING = "\n## Compared with other brokers\n"
_HEADER = "| | Other broker | Its figure | Odradek's |\n|---|---|---:|---:|\n"
_TABLE = re.compile(r"(^\|.*\n)+", re.MULTILINE)


class Copy(NamedTuple):
    """A row of the README. Its figures are on the page under `heading`, in the row `what`."""

    words: str
    rival: str
    heading: str
    what: str
    column: str


def _kafka(words, heading, what):
    return Copy(words, "Kafka", heading, what, KAFKA)


def _rabbitmq(words, what):
    return [
        Copy(words, f"RabbitMQ, {kind} queue", f"{kind.title()} queues on one node", what, RABBITMQ)
        for kind in ("classic", "quorum")
    ]


_MACHINES = "Vanished machines and cut links"
_REQUESTS = "Small requests and latency"
_SMALL_WRITES = _kafka(
    "One-record writes to 100 partitions, per second", _REQUESTS, "One-record requests, 100 partitions"
)
COPIES = [
    _kafka("Memory of an idle node, MB", "Start and memory", "Resident memory, idle"),
    _kafka(
        "Pause in writes after the node receiving them is killed, seconds",
        "Start and faults of three nodes",
        "A leader is killed: gap in acknowledged writes, librdkafka",
    ),
    _kafka(
        "Pause in writes after that node's machine vanishes, seconds",
        _MACHINES,
        "Kafka's protocol: a leader's machine vanishes",
    ),
    Copy(
        "AMQP: pause in writes after that node's machine vanishes, seconds",
        "RabbitMQ, quorum queue",
        _MACHINES,
        "AMQP: a leader's machine vanishes",
        RABBITMQ,
    ),
    _kafka("Batched writes of 100 bytes, records/s", "Bulk records", "Produce 100 B"),
    _SMALL_WRITES,
    _SMALL_WRITES._replace(rival="Kafka, set to sync", column=FLUSHING),
    _kafka("Median time from producer to consumer, ms", _REQUESTS, "End to end at 1,000 records/s, p50"),
    _kafka(
        "Lasting writes to a topic with tiered storage, MB/s",
        "Writes during uploads to a folder",
        "Greatest rate while the uploads must keep up",
    ),
    Copy(
        "A queue whose 10 workers take one message at a time, messages/s",
        "NATS",
        "Queues on one node",
        "Acknowledged, 1 a poll, 10 consumers",
        NATS,
    ),
    *_rabbitmq(
        "AMQP: 10 publishers and 10 consumers, prefetch 100, messages/s",
        "10 publishers and 10 consumers, 100 in flight and prefetch 100",
    ),
    *_rabbitmq(
        "AMQP: median time to delivery at 200 messages/s, ms",
        "From publish to delivery at 200 messages/s, p50",
    ),
    Copy(
        "AMQP: time to declare 10,000 queues and start their consumers, seconds",
        "RabbitMQ",
        "Many queues on one node",
        "Time to declare them and to start the consumers †",
        RABBITMQ,
    ),
    Copy(
        "SQS: 16 clients send, receive and delete, messages/s",
        "ElasticMQ",
        "SQS",
        "16 clients, single messages",
        "ElasticMQ",
    ),
]


def _cells(line):
    return [cell.strip() for cell in line.strip("|").split("|")]


def _rows_of(page):
    """The cells of each row by column. The keys are the heading above the row, and its first cell."""
    rows = {}
    for section in re.split(r"^#+ ", page, flags=re.MULTILINE):
        if table := _TABLE.search(section):
            heading = section.partition("\n")[0]
            columns, _, *lines = map(_cells, table[0].splitlines())
            rows |= {(heading, cells[0]): dict(zip(columns, cells)) for cells in lines}
    return rows


def _line(copy, row):
    ours, theirs = (float(row[column].replace(",", "")) for column in (ODRADEK, copy.column))
    is_slower = ours < theirs if row["unit"].endswith("/s") else ours > theirs
    mark = " (**slower**)" if is_slower else ""
    return f"| {copy.words}{mark} | {copy.rival} | {row[copy.column]} | {row[ODRADEK]} |\n"


def with_figures(readme, page):
    """The README with a new table under `HEADING`. A row that the page does not have yet is left out."""
    rows = _rows_of(page)
    lines = [_line(copy, row) for copy in COPIES if (row := rows.get((copy.heading, copy.what)))]
    before, section = readme.split(HEADING)
    return before + HEADING + _TABLE.sub(_HEADER + "".join(lines), section, count=1)
