"""What the suite compares, with the sizes and Odradek's targets."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from tests.bench.amqp import AmqpCluster
from tests.bench.definitions import RABBITMQ, Line, Load, Runs, Scenario
from tests.bench.interfaces import amqp_loads, client_loads, command_loads, go_loads, http_loads
from tests.bench.kafka_load import PROMPT_GROUPS

PEER = "Peer"
"""The column of every peer that is no broker, and so uses Odradek's node."""
CONFLUENT, KCAT, SCRIPT, FRANZ = "confluent-kafka", "kcat", "a script", "franz-go"
_PER_SECOND = {"µs": 1e6, "ms": 1e3}


class Comparison(NamedTuple):
    """Work that Odradek and a peer both do at each size. `measure` takes a `Side` and a size, and returns seconds."""

    name: str
    words: str
    measure: Callable[..., float]
    peer: str
    sizes: Sequence[int]
    target: float | None = None
    """The most that Odradek may cost, as a multiple of the peer's cost."""
    counted: str = "records"
    """What a size counts. The figure is the time for one of these, except for `bytes`, the size of one record."""
    unit: str = "µs"
    runs: Runs = Runs.COLD
    """WARM where the figure is the node's time. A new process gains nothing from the one before."""

    @property
    def column(self):
        return RABBITMQ if self.peer == RABBITMQ else PEER

    @property
    def is_of_one_record(self):
        return self.counted == "bytes"

    def load(self, scale):
        sizes = [size if self.is_of_one_record else max(1, round(size * scale)) for size in self.sizes]
        lines = [Line(f"{self.words}, {size:,} {self.counted}", self.unit) for size in sizes]
        return Load(self.name, partial(self._turn, sizes), lines, [self.column], self.runs)

    def _turn(self, sizes, side):
        seconds = (self.measure(side, size) / (1 if self.is_of_one_record else size) for size in sizes)
        return [one * _PER_SECOND[self.unit] for one in seconds]


_LINES, _RECORDS, _ROWS, _ENCODED = (20_000, 200_000), (10_000, 100_000), (6000, 60_000), (3000, 30_000)
_OF_A_RECORD = {"counted": "bytes", "unit": "ms"}


def _queue(name, method, sizes, target):
    words = f"Loop over a `QueueConsumer` with `{method}`"
    measure = partial(client_loads.accept_each, waits=method == "accept")
    return Comparison(f"queue-{name}", words, measure, "pika", sizes, target, "messages")


_CLIENT = [
    Comparison("loop-plain", "Loop over a `Consumer`", client_loads.loop, CONFLUENT, _RECORDS, 2),
    Comparison("loop-json", "The loop with a deserializer", client_loads.loop_json, CONFLUENT, _RECORDS, 2),
    Comparison(
        "commit", "The loop with a `commit` each", client_loads.commit_each, CONFLUENT, (100, 1000), 3
    ),
    _queue("nowait", "accept_nowait", (1000, 10_000), target=2),
    _queue("accept", "accept", (100, 1000), target=None),
    Comparison("send", "`Producer.send`", client_loads.send, CONFLUENT, _RECORDS, 2.5),
    Comparison(
        "publish",
        "Wait for one `publish`",
        client_loads.publish,
        CONFLUENT,
        (100, 100_000),
        3,
        **_OF_A_RECORD,
    ),
    Comparison(
        "test-broker",
        "A new test broker for each test",
        command_loads.broker_for_tests,
        "librdkafka's mock",
        (2, 20),
        counted="tests",
        unit="ms",
    ),
]


def _start(name, peer):
    measure = partial(command_loads.start, has_script=peer == SCRIPT)
    return Comparison(name, "`produce` of one record", measure, peer, (100, 100_000), **_OF_A_RECORD)


def _encode(name, words, measure):
    return Comparison(f"encode-{name}", f"`produce --encode`, {words}", measure, SCRIPT, _ENCODED, 1)


_COMMAND = [
    _start("start-kcat", KCAT),
    _start("start-script", SCRIPT),
    Comparison("produce-lines", "`produce`", command_loads.produce_lines, KCAT, _LINES, 3, "lines"),
    Comparison("produce-csv", "`produce -f csv`", command_loads.produce_csv, SCRIPT, _ROWS, 1),
    Comparison("produce-json", "`produce -f json`", command_loads.produce_json, SCRIPT, _ROWS, 1),
    _encode("csv", "CSV as Avro", partial(command_loads.encode_avro, form="csv")),
    _encode("json", "JSON as Avro", partial(command_loads.encode_avro, form="json")),
    _encode("protobuf", "JSON as Protobuf", command_loads.encode_protobuf),
    Comparison("consume-json", "`consume -f json`", command_loads.consume_json, KCAT, _LINES, 1.5),
]
_on_node = partial(Comparison, runs=Runs.WARM)
_HTTP = [
    _on_node("http-publish", "`Publish`", http_loads.publish, "`json.loads`", (1000, 10_000), 5),
    _on_node(
        "http-read", "`ReadRecords?format=json`", http_loads.read_records, "`json.dumps`", (1000, 10_000), 5
    ),
]
_GO = [
    Comparison("go-publish", "`Publish`", go_loads.publish, FRANZ, _RECORDS, 3),
    Comparison("go-consume", "`Consume` in a group", go_loads.consume, FRANZ, _RECORDS, 3),
]
_AMQP = [
    _on_node(
        "amqp-cancel", "Consume and cancel", amqp_loads.consume_and_cancel, RABBITMQ, (50, 500), 3, "times"
    ),
    _on_node(
        "amqp-bind", "Bind and publish", amqp_loads.bind_and_publish, RABBITMQ, (100, 1000), 3, "bindings"
    ),
]
_MANAGEMENT = [
    _on_node(
        "definitions",
        "Import of definitions",
        amqp_loads.import_definitions,
        RABBITMQ,
        (50, 500),
        3,
        "queues",
    )
]
COMPARISONS = {one.name: one for one in (*_CLIENT, *_COMMAND, *_HTTP, *_GO, *_AMQP, *_MANAGEMENT)}


def scenarios(scale):
    def scenario(title, comparisons, has_http=False):
        loads = [one.load(scale) for one in comparisons]
        return Scenario(title, loads, 1, PROMPT_GROUPS, AmqpCluster, has_http)

    return [
        scenario("The blocking Python client", _CLIENT),
        scenario("The command, with its start", _COMMAND, has_http=True),
        scenario("The HTTP API: the node's time", _HTTP, has_http=True),
        scenario("gRPC from Go: the time of the program and the node", _GO),
        scenario("AMQP: the node's time", _AMQP),
        scenario("The management API: the node's time", _MANAGEMENT, has_http=True),
    ]
