"""The default partitioners of Kafka's clients, for `odradek produce --partitioner`. Pure."""

from __future__ import annotations

from typing import Final
from zlib import crc32

from odradek.proto.kafka.partitioner import Partitioner, partition_for


def _fnv1a(key: bytes, partition_count: int) -> int:
    """Choose as sarama does, which reads the hash as a signed number and drops the sign."""
    state = 0x811C9DC5
    for byte in key:
        state = (state ^ byte) * 0x01000193 % 2**32
    return min(state, 2**32 - state) % partition_count


PARTITIONERS: Final[dict[str, Partitioner]] = {
    "murmur2": partition_for,
    "crc32": lambda key, partition_count: crc32(key) % partition_count,
    "fnv1a": _fnv1a,
}
