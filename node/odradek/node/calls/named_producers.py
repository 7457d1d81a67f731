"""Derives the producer id, epoch and sequence of Publish requests, so that their batches can be retried safely.

A named producer numbers its records. The name's hash is its producer id, from the range of sparse producers
(`storage/producers/producer_state`). A record number has 46 bits, so it never wraps: the low 31 are the sequence, the
others the producer epoch.

So any leader recognises a duplicate from its own log. A table of names in Raft would need a write for each new
producer. The cost is a tiny risk that two names have the same 62-bit hash.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, NamedTuple

from odradek.proto.kafka.record_batch import MAX_SEQUENCE
from odradek.storage.producers.producer_entry import FIRST_SPARSE_PRODUCER_ID

LENT_MAX: Final = 256
"""The most names in use at once. Each takes an entry in the producer state of the partitions that it writes to."""
_EPOCH_SHIFT: Final = 31
NUMBER_MAX: Final = (1 << 46) - 1


class NamedProducer(NamedTuple):
    """The producer id of a producer name, and the number of the first record of one Publish request."""

    producer_id: int
    number: int

    def at(self, index: int) -> tuple[int, int, int]:
        """Return producer id, epoch and sequence for the batch that begins with the request's record `index`."""
        number = self.number + index
        return self.producer_id, number >> _EPOCH_SHIFT, number & MAX_SEQUENCE


class ProducerPool:
    """Lends a producer name to each Publish request that has none, so that the node can retry its batches.

    No two requests hold the same name at a time. `prefix` must differ for each start of each node.
    """

    def __init__(self, prefix: str) -> None:
        self._free: list[NamedProducer] = []
        self._unused = (NamedProducer(producer_id_of(f"{prefix}-{at}"), 0) for at in range(LENT_MAX))

    def borrow(self) -> NamedProducer | None:
        """Lend a producer to one request, until `give_back`. Returns None if all are in use."""
        return self._free.pop() if self._free else next(self._unused, None)

    def give_back(self, identity: NamedProducer, record_count: int) -> None:
        """Take a producer back after its request, successful or not. The request's numbers are not used again."""
        self._free.append(NamedProducer(identity.producer_id, identity.number + record_count))


def producer_id_of(name: str) -> int:
    """Return the producer id for a name: 62 bits of its hash, above all ids that the controller allocates."""
    hashed = int.from_bytes(blake2b(name.encode(), digest_size=8).digest(), "big")
    return FIRST_SPARSE_PRODUCER_ID | hashed >> 2
