"""Inputs for the targets: requests and record batches that get far into a node, and ways to damage them."""

from __future__ import annotations

import struct
import zlib
from collections import defaultdict
from contextlib import suppress
from functools import cache

from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData
from tests.sim.clocks import EPOCH_MS

from odradek.node.config.definitions import broker_definition, broker_names
from odradek.node.config.row import UpdateMode
from odradek.proto.kafka import record_batch as rb
from odradek.proto.kafka.api import APIS, request_class
from odradek.proto.kafka.codec import DecodeError, EncodeError, decode, encode_to_bytes
from odradek.proto.kafka.compression import compress
from odradek.proto.kafka.headers import RequestHeader, decode_request_header, encode_request_frame
from odradek.proto.kafka.layout import layout_of
from odradek.proto.kafka.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
)
from odradek.proto.kafka.primitives import uvarint
from odradek.proto.kafka.records import Record, encode_records
from odradek.proto.kafka.schema import Struct
from odradek.storage.log_config import topic_definitions

TOPICS = ["orders", "table"]
_LENGTHS = [
    b"\0",
    b"\1",
    b"\x7f",
    b"\x80",
    b"\xff",
    b"\xff\xff",
    b"\x7f\xff\xff\xff",
    b"\xff\xff\xff\xff\x0f",
]
_LENGTHS += [uvarint(10_001), uvarint(1_000_002), (1_000_001).to_bytes(4)]
_RANGES = {"uint16": (0, 2**16 - 1)} | {
    f"int{n}": (-(2 ** (n - 1)), 2 ** (n - 1) - 1) for n in (8, 16, 32, 64)
}
_NUMBERS = [0, 0, 0, 1, 1, 1, -1, -1, 2, 2, 3, 4]
_ODD_NUMBERS = [-2, -3, -4, -5, -6, 5, 6, 7, 8, 16, 32, 100, 4096, EPOCH_MS]
_ODD_STRINGS = [
    "",
    " ",
    "*",
    ".",
    "..",
    "a/b",
    "\0",
    "a\nb",
    "%s{0}",
    "ключ",
    "²",
    "(",
    "x" * 300,
    "x" * 32_767,
]
_ODD_STRINGS += ["__consumer_offsets", "__transaction_state", "__cluster_metadata", "-1", "1e999", "9" * 5000]

_POINT = {"as_double": 1.0, "attributes": [{"key": "topic", "value": {"string_value": "orders"}}]}
_METRICS = [
    {"name": "a.b", "gauge": {"data_points": [_POINT]}},
    {"name": "c", "sum": {"data_points": [_POINT]}},
]

#: Values by field name, or by its last word, that a handler accepts.
_USUAL = {
    "name": [*TOPICS, *TOPICS, "new"],
    "topic": TOPICS,
    "topics": TOPICS,
    "topic_names": TOPICS,
    "group_id": ["group"],
    "groups": ["group"],
    "groups_names": ["group"],
    "key": ["group", "txn", "producer_byte_rate", "request_percentage", "connection_creation_rate"],
    "transactional_id": ["txn"],
    "transactional_ids": ["txn"],
    "member_id": [""],
    "protocol_type": ["consumer"],
    "resource_name": [*TOPICS, "1", "group", "txn", "kafka-cluster"],
    "resource_type": [2, 2, 3, 4, 5, 16, 32],
    "value": [
        "0",
        "1",
        "-1",
        "true",
        "compact",
        "zstd",
        "1048576",
        "2147483647",
        "9223372036854775807",
        "0:1",
        1e6,
    ],
    "feature": ["metadata.version", "transaction.version", "kraft.version"],
    "index": [0, 0, 1],
    "partition": [0, 0, 1],
    "partitions": [0, 1],
    "indexes": [0, 1],
    "count": [3],
    "broker_id": [1],
    "session_epoch": [-1, 0, 0, 1],
    "leader_epoch": [-1],
    "current_leader_epoch": [-1],
    "timeout_ms": [10_000],
    "session_timeout_ms": [10_000],
    "request_principal": [bytes(2) + b"\5User\6admin\0\0"],
    "client_host_address": [bytes([10, 0, 0, 2])],
    "config_operation": [0, 0, 1, 2, 3],
    "acks": [-1, 1, 0],
    "replica_id": [-1, -1, 1, 2],
    "session_id": [0],
    "ms": [0, 100, 10_000, 10_000],
    "bytes": [1 << 20],
    "principal": ["User:alice", "User:*"],
    "principal_type": ["User"],
    "principal_name": ["alice", "admin"],
    "host": ["*", "10.0.0.2"],
    "operation": [2, 3, 4, 8],
    "permission_type": [2, 3],
    "pattern_type": [3, 4],
    "resource_pattern_type": [3, 4],
    "entity_type": ["user", "client-id", "ip"],
    "entity_name": ["alice", "fuzz", "10.0.0.2"],
    "mechanism": [1, 2, "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"],
    "iterations": [4096],
    "salted_password": [bytes(32), bytes(64)],
    "metrics": [
        MetricsData(resource_metrics=[{"scope_metrics": [{"metrics": _METRICS}]}]).SerializeToString()
    ],
    "compression_type": [0],
    "metadata": [b"\0\3" + encode_to_bytes(ConsumerProtocolSubscription(topics=TOPICS), 3)],
    "assignment": [b"\0\0" + encode_to_bytes(ConsumerProtocolAssignment(), 0)],
}
_SAME = {"path": "log_dir", "generation_id_or_member_epoch": "generation_id"}
_TYPES = {"string": str, "uuid": bytes, "octets": bytes, "float64": float, "boolean": bool}


def damaged(dice, data):
    """One to three changes: a flipped bit, a length of any size, a piece cut out or repeated, or the end cut off."""
    data = bytearray(data)
    for _ in range(dice.randint(1, 3)):
        at, size = dice.randrange(len(data) + 1), dice.randint(1, 16)
        length = dice.choice(_LENGTHS)
        until, piece = dice.choice([
            (at + 1, bytes(byte ^ 1 << size % 8 for byte in data[at : at + 1])),
            (at + 1, dice.randbytes(1)),
            (at + len(length), length),
            (at + size, b""),
            (at, data[at : at + size] * dice.choice([1, 100])),
            (len(data), b""),
        ])  # fmt: skip
        data[at:until] = piece
    return bytes(data)


def every_version(apis=APIS):
    return [(key, version) for key in apis for version in range(APIS[key].first, APIS[key].last + 1)]


def frame_of(request, version, client_id="fuzz"):
    """Without the size."""
    return b"".join(encode_request_frame(RequestHeader(request.INFO.key, version, 1, client_id), request))[4:]


@cache
def _items(cls, version, flexible):
    layout = layout_of(cls, version, flexible)
    return [*layout.items, *(item for _, item in layout.tagged)]


@cache
def _config_resources():
    """Type, name, and the settings that a request can change."""
    dynamic = [
        name for name in broker_names() if broker_definition(name).update_mode is not UpdateMode.READ_ONLY
    ]
    return [
        *((2, topic, list(topic_definitions())) for topic in TOPICS),
        *((4, broker, dynamic) for broker in ("", "1")),
        (16, "subscription", ["metrics", "interval.ms", "match"]),
    ]


class Requests:
    """Draws messages from their schemas. Ids and epochs that it has learned come back in fields of the same name."""

    def __init__(self, dice, keys=APIS, damage=damaged):
        self.dice, self.damage = dice, damage
        self.versions = every_version(keys)
        self._keys = list(keys)
        self.known = defaultdict(dict)
        self._oddness = 0.0

    def learn(self, value, name=""):
        if isinstance(value, Struct):
            for field in value.FIELDS:
                self.learn(getattr(value, field.name), field.name)
        elif isinstance(value, list):
            for element in value:
                self.learn(element, name)
        elif name.endswith(("_id", "_epoch", "_dir", "hmac")) and value not in (None, "", -1, bytes(16)):
            self.known[_SAME.get(name, name)][value] = None

    def message(self, cls, version):
        self._oddness = self.dice.choice([0, 0.05, 0.3])
        return self._structure(cls, version, version >= cls.INFO.flexible_from)

    def frame(self, key=None, version=None):
        if key is None:
            key = self.dice.choice(self._keys)
            version = self.dice.randint(APIS[key].first, APIS[key].last)
        request = self.message(request_class(key), version)
        return frame_of(
            request, version, self.dice.choice([None, *_ODD_STRINGS]) if self._is_odd() else "fuzz"
        )

    def changed(self, frame):
        """Another value in one field, or damaged bytes."""
        with suppress(DecodeError, EncodeError, KeyError):
            if self.dice.random() < 0.7:
                header, at = decode_request_header(frame)
                version, cls = header.api_version, request_class(header.api_key)
                request, flexible = decode(cls, version, frame, at), version >= cls.INFO.flexible_from
                owner, item = self.dice.choice([(None, None), *_fields(request, version, flexible)])
                if item is not None:
                    self._oddness = 0.5
                    setattr(owner, item.name, self._field(item, version, flexible))
                    return frame_of(request, version)
        return self.damage(self.dice, frame)

    def _is_odd(self):
        return self.dice.random() < self._oddness

    def _structure(self, cls, version, flexible):
        items = _items(cls, version, flexible)
        made = cls(**{item.name: self._field(item, version, flexible) for item in items})
        if hasattr(made, "configs") and not self._is_odd():
            kind, name, settings = self.dice.choice(_config_resources())
            if hasattr(made, "resource_type"):
                made.resource_type, made.resource_name = kind, name
            for config in made.configs or ():
                config.name = self.dice.choice(settings)
        return made

    def _field(self, item, version, flexible):
        if item.nullable and self.dice.random() < (0.7 if item.name.endswith("_id") else 0.1):
            return None

        def one(kind):
            if isinstance(kind, type):
                return self._structure(kind, version, flexible)
            return self._scalar(kind, item.name)

        if item.kind != "array":
            return one(item.element if item.kind == "struct" else item.kind)
        return [
            one(item.element)
            for _ in range(self.dice.choice([0, 2, 4] if self._is_odd() else [1] * 8 + [0, 2]))
        ]

    def _scalar(self, kind, name):
        dice = self.dice
        if kind == "records":
            batch = new_batch(dice)
            return changed_batch(dice, batch, self.damage) if self._is_odd() else batch
        if name == "request_data" and not self._is_odd():
            return self.frame()
        usual = _USUAL.get(name, _USUAL.get(name.rpartition("_")[2], ()))
        known = [*usual, *self.known[_SAME.get(name, name)]]
        known = [value for value in known if type(value) is _TYPES.get(kind, int)]
        if kind in _RANGES:
            least, most = _RANGES[kind]
            odd = [least, most, most - 1, dice.choice(_ODD_NUMBERS), dice.choice(_ODD_NUMBERS)]
            return max(least, min(most, dice.choice(odd if self._is_odd() else known or _NUMBERS)))
        if kind == "string":
            return dice.choice(_ODD_STRINGS if self._is_odd() else known or ["1", "orders", "group"])
        if kind == "octets":
            value = dice.choice(known or [b"", dice.randbytes(32)])
            return damaged(dice, value) if self._is_odd() else value
        if kind == "uuid":
            return dice.choice(known if known and not self._is_odd() else [bytes(16), dice.randbytes(16)])
        if kind == "float64":
            odd = [0.0, -1.0, 5e-324, 1e308, float("inf"), float("nan")]
            return dice.choice(odd if self._is_odd() else known or [1.0])
        return dice.random() < 0.3


def _fields(structure, version, flexible):
    for item in _items(type(structure), version, flexible):
        yield structure, item
        value = getattr(structure, item.name)
        for inner in value if isinstance(value, list) else [value] if item.field.tag is None else []:
            if isinstance(inner, Struct):
                yield from _fields(inner, version, flexible)


# Record batches


def _records(dice):
    count = dice.choice([1, 1, 3, 40])
    key, value = dice.choice([None, b"k", b"k"]), dice.choice([None, b"", b"v" * 200])
    return [Record(i, EPOCH_MS + i, key, value, [("h", None)] * (i % 3)) for i in range(count)]


def new_batch(dice):
    producer = {"producer_id": 0, "producer_epoch": 0, "base_sequence": dice.choice([0, 1, 1])}
    options = dice.choice([{}, {}, producer, producer | {"attributes": rb.TRANSACTIONAL}])
    return bytes(rb.build_batch(_records(dice), codec=dice.choice([0, 0, 1, 2, 3, 4]), **options))


def changed_batch(dice, batch, damage=damaged):
    """Most changes get a new length and CRC, and some are made before the compression: else little is read."""
    how = dice.randrange(5)
    if how == 0 or len(batch) < rb.HEADER_SIZE:
        return damage(dice, batch)
    header, area = rb.parse_header(batch), batch[rb.HEADER_SIZE :]
    if how == 1:
        header = rb.parse_header(damage(dice, batch[: rb.HEADER_SIZE]).ljust(rb.HEADER_SIZE, b"\0"))
    elif how == 2:
        name = dice.choice(["base_timestamp", "max_timestamp", "producer_id"])
        header = header._replace(**{name: dice.choice([-1, -2, 0, *_RANGES["int64"]])})
    elif how == 3:
        area = damage(dice, area)
    else:
        records, codec = _records(dice), dice.randrange(5)
        area = compress(codec, damage(dice, bytes(encode_records(records, 0, EPOCH_MS))))
        header = header._replace(
            attributes=codec, record_count=len(records), last_offset_delta=len(records) - 1
        )
    return bytes(rb.assemble(header, area))


def old_message(magic, codec=0, depth=0):
    """A message set of magic 0 or 1, inside `depth` compressed ones."""
    value = compress(codec, old_message(magic, codec, depth - 1)) if depth else b"value"
    body = (
        bytes([magic, codec if depth else 0]) + bytes(8 * magic) + struct.pack(">ii", -1, len(value)) + value
    )
    return struct.pack(">qiI", 0, len(body) + 4, zlib.crc32(body)) + body


def bomb(codec):
    """One record of 65 MiB, which is more than a node decompresses."""
    return bytes(rb.build_batch([Record(0, EPOCH_MS, b"k", bytes(65 << 20))], codec=codec, level=1))
