"""Encodes gRPC's FetchResponse and decodes its ProduceRequest by hand, to copy records once and not three times.

The protobuf library copies bytes into a message and out again, which is most of a call's cost at hundreds of megabytes
a second. It still encodes everything but the records. Pure. Source: protobuf.dev/programming-guides/encoding.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.proto.kafka.primitives import read_uvarint, uvarint
from odradek.proto.kafka.schema import Buffer
from odradek.v1 import log_service_pb2 as pb

# A field's key is its number and its wire type: 0 for a varint, 2 for bytes with a length.
_FETCHED: Final = uvarint(pb.FetchResponse.PARTITIONS_FIELD_NUMBER << 3 | 2)
_RECORD_BATCHES: Final = uvarint(pb.FetchedPartition.RECORD_BATCHES_FIELD_NUMBER << 3 | 2)
_ACKS: Final = pb.ProduceRequest.ACKS_FIELD_NUMBER << 3
_CAN_DIVIDE: Final = pb.ProduceRequest.CAN_DIVIDE_FIELD_NUMBER << 3
_PRODUCED: Final = pb.ProduceRequest.PARTITIONS_FIELD_NUMBER << 3 | 2
_TRANSACTIONAL_ID: Final = pb.ProduceRequest.TRANSACTIONAL_ID_FIELD_NUMBER << 3 | 2
_TOPIC: Final = pb.ProducePartition.TOPIC_FIELD_NUMBER << 3 | 2
_PARTITION: Final = pb.ProducePartition.PARTITION_FIELD_NUMBER << 3
_BATCH: Final = pb.ProducePartition.RECORD_BATCH_FIELD_NUMBER << 3 | 2
_NEEDS_QUEUE: Final = pb.ProducePartition.NEEDS_QUEUE_FIELD_NUMBER << 3


def encode_fetched(partitions: Iterable[tuple[pb.FetchedPartition, Buffer]]) -> Steps[bytes]:
    """Encode a FetchResponse from pairs of a partition's message, without records, and its record batches."""
    parts: list[Buffer] = []
    heads = bytearray()  # collects the partitions without records, which may be too many for one join
    for message, records in partitions:
        head = message.SerializeToString()
        if len(records):
            head += _RECORD_BATCHES + uvarint(len(records))
        heads += _FETCHED + uvarint(len(head) + len(records)) + head
        if len(records):
            parts += (heads, records)
            heads = bytearray()
        yield
    return b"".join((*parts, heads))


class ProduceBatches(NamedTuple):
    """A decoded gRPC ProduceRequest, with the topic, index and a writable record batch for each partition."""

    partitions: list[tuple[str, int, bytearray]]
    acks: int
    transactional_id: str = ""
    needs_queue: Set[tuple[str, int]] = frozenset()
    can_divide: bool = False


def batches_of(request: pb.ProduceRequest) -> Steps[ProduceBatches]:
    partitions, needs_queue = [], set()
    for one in request.partitions:
        partitions.append((one.topic, one.partition, bytearray(one.record_batch)))
        if one.needs_queue:
            needs_queue.add((one.topic, one.partition))
        yield
    return ProduceBatches(partitions, request.acks, request.transactional_id, needs_queue, request.can_divide)


def decode_produce(data: bytes) -> Steps[ProduceBatches]:
    """Decode a ProduceRequest. Unusual or broken input goes to the protobuf library, which may raise DecodeError."""
    partitions, acks, transactional_id, needs_queue = [], 0, "", set()
    can_divide = False
    try:
        for key, value in _fields(memoryview(data), (_ACKS, _CAN_DIVIDE, _PRODUCED, _TRANSACTIONAL_ID)):
            if key == _ACKS:
                acks = value
            elif key == _CAN_DIVIDE:
                can_divide = bool(value)
            elif key == _TRANSACTIONAL_ID:
                transactional_id = str(value, "utf-8")
            else:
                one = dict(_fields(value, (_TOPIC, _PARTITION, _BATCH, _NEEDS_QUEUE)))
                topic = str(one.get(_TOPIC, b""), "utf-8")
                partitions.append((topic, one.get(_PARTITION, 0), bytearray(one.get(_BATCH, b""))))
                if one.get(_NEEDS_QUEUE):
                    needs_queue.add(partitions[-1][:2])
            yield
    except (IndexError, ValueError):
        return (yield from batches_of(pb.ProduceRequest.FromString(data)))
    return ProduceBatches(partitions, acks, transactional_id, needs_queue, can_divide)


def _fields(message: memoryview, known: tuple[int, ...]) -> Iterator[tuple[int, Any]]:
    """Yield the key of each field, with its integer or a view of its bytes. Raises IndexError, ValueError."""
    position = 0
    while position < len(message):
        key, position = read_uvarint(message, position)
        value, start = read_uvarint(message, position)
        has_length = key & 7 == 2
        position = start + value if has_length else start
        if key not in known or value >= 2**31 or position > len(message):
            raise ValueError(f"field {key >> 3}")
        yield key, message[start:position] if has_length else value
