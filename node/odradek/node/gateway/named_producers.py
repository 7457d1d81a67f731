"""Under which identity the records of a Publish request are written, so that a batch can be sent again safely.

A producer with a name numbers its records. The name's hash is its producer id, from the range of sparse producers
(`storage.producer_state`). A request without a name borrows a name of the node's own, which no other request has at the
same time: then the node can send its batches again when nobody knows what became of them. Numbers of 46 bits: the low
31 are the sequence, the others the producer epoch, so they never come round.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, NamedTuple

from odradek.proto.kafka.record_batch import MAX_SEQUENCE
from odradek.storage.producers.producer_entry import FIRST_SPARSE_PRODUCER_ID

LENT_MAX: Final = 256
"""Names that are lent at the same time; each takes a place in the producer state of the partitions it writes to."""
_EPOCH_SHIFT: Final = 31
NUMBER_MAX: Final = (1 << 46) - 1


class NamedProducer(NamedTuple):
    """A producer id, and the number of the first record of a request."""

    producer_id: int
    number: int

    def at(self, index: int) -> tuple[int, int, int]:
        """Producer id, epoch and sequence of the batch that begins with the record at `index` of the request."""
        number = self.number + index
        return self.producer_id, number >> _EPOCH_SHIFT, number & MAX_SEQUENCE


class ProducerPool:
    """The node's own producer names. `prefix` is another one for each start of each node."""

    def __init__(self, prefix: str) -> None:
        self._free: list[NamedProducer] = []
        self._unused = (NamedProducer(producer_id_of(f"{prefix}-{at}"), 0) for at in range(LENT_MAX))

    def borrow(self) -> NamedProducer | None:
        """For one request, until `give_back`. None: too many are lent."""
        return self._free.pop() if self._free else next(self._unused, None)

    def give_back(self, identity: NamedProducer, record_count: int) -> None:
        """The request is over, whatever became of it: its numbers are not used again."""
        self._free.append(NamedProducer(identity.producer_id, identity.number + record_count))


def producer_id_of(name: str) -> int:
    """The id under which the log knows a producer by name: 62 bits of a hash, beyond all ids that are allocated."""
    hashed = int.from_bytes(blake2b(name.encode(), digest_size=8).digest(), "big")
    return FIRST_SPARSE_PRODUCER_ID | hashed >> 2
