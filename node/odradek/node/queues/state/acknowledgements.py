"""Validates the acknowledgements of one partition in a ShareFetch or ShareAcknowledge, and turns them into ranges."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import groupby
from typing import Final

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest, ShareFetchRequest
from odradek.proto.kafka.request_error import RequestError
from odradek.proto.queue_headers import MAX_TIME_MS
from odradek.storage.partition.partition_log import PartitionLog


class AcknowledgeType(IntEnum):
    """What a member says of a record. Up to RENEW these are Kafka's numbers, and those of gRPC's `Outcome`."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    HOLD = 5
    """Confirms a lock, and does not extend it. Only hosted members send this type and the following ones."""
    ABANDON = 6
    """The worker has ended while it held one message."""
    ABANDON_SEVERAL = 7
    """The worker has crashed while it held several, of which any may be the cause: see `poison`."""
    ACCEPT_AGAIN = 8
    """An accept that a leader may have applied already: see `accepted`."""
    PUT_BACK = 9
    """Undoes an acquisition that no consumer has seen, so no delivery counts. With a delay, the message backs off."""


GAP, ACCEPT, RELEASE, REJECT, RENEW, HOLD, ABANDON, ABANDON_SEVERAL, ACCEPT_AGAIN, PUT_BACK = AcknowledgeType
KEEPING: Final = (RENEW, HOLD)
"""The types after which the member still holds the record."""
KAFKA_TYPES: Final[dict[int, int]] = {
    HOLD: RENEW,
    ABANDON: RELEASE,
    ABANDON_SEVERAL: RELEASE,
    ACCEPT_AGAIN: ACCEPT,
    PUT_BACK: RELEASE,
}
"""The Kafka type that a request names beside each type that Kafka lacks."""
DAMAGE_RETRY_MS: Final = 30_000
"""How soon damaged records are read again, at the latest. Another replica may lead by then."""
_RANGES_MAX: Final = 25_000
"""More than a Kafka client can hold, unless it acquires a whole batch of tiny records. A node splits its requests."""
_REASON_CHARACTERS_MAX: Final = 2_000


class ShareError(RequestError):
    """Refuses a request to a share session or a share partition, which is then unchanged."""


@dataclass(slots=True, unsafe_hash=True)
class Acknowledgement:
    """What a member says of consecutive records. Only hosted members give a delay or a reason."""

    first: int
    end: int
    kind: int
    delay_ms: int = -1
    reason: str = ""
    reclaimed_count: int = 0
    """Above 0, the member first reclaims the lock of the delivery with this count: see `reclaiming`."""
    reclaimed_epoch: int = 0
    """The leader epoch of that delivery."""
    rank: int = 0
    """Its position in the order in which the worker has acknowledged. A request lists acknowledgements by offset."""


def parse_acknowledgements(
    batches: Sequence[ShareFetchRequest.AcknowledgementBatch | ShareAcknowledgeRequest.AcknowledgementBatch],
    allows_renew: bool,
    log: PartitionLog,
) -> list[Acknowledgement]:
    """Return the ranges of a request's `AcknowledgementBatch` list. Raises ShareError."""
    parsed: list[Acknowledgement] = []
    for batch in batches:
        first = batch.first_offset
        end = batch.last_offset + 1
        kinds = batch.acknowledge_types
        if not (parsed[-1].end if parsed else 0) <= first < end:
            raise invalid(f"The acknowledged offsets must ascend, but {first} to {end - 1} do not.")
        if end > log.offsets.log_end:
            raise invalid(f"The log has no offset {end - 1}.")
        if len(kinds) == 1:
            runs: Iterable[tuple[int, int]] = ((kinds[0], end - first),)
        elif len(kinds) == end - first:
            runs = ((kind, len(list(same))) for kind, same in groupby(kinds))
        else:
            raise invalid(f"Offsets {first} to {end - 1} need one type or one each, not {len(kinds)}.")
        for kind, count in runs:
            if not GAP <= kind <= RENEW:
                raise invalid(f"{kind} is no acknowledgement type.")
            if kind == RENEW and not allows_renew:
                raise invalid("A renewal needs IsRenewAck in the request.")
            if len(parsed) == _RANGES_MAX:
                raise invalid(f"A partition may have at most {_RANGES_MAX} acknowledged ranges in a request.")
            parsed.append(Acknowledgement(first, first + count, kind))
            if type(batch) is ShareAcknowledgeRequest.AcknowledgementBatch:
                _add_own_fields(parsed[-1], batch, log.config.queue_max_delay_ms)
            first += count
    return parsed


def _add_own_fields(
    parsed: Acknowledgement, batch: ShareAcknowledgeRequest.AcknowledgementBatch, delay_ms_max: int
) -> None:
    """Add what hosted members send in tagged fields. Raises ShareError."""
    is_chosen_by_node = batch.own_type in (ABANDON_SEVERAL, PUT_BACK)
    if batch.delay_ms > delay_ms_max and not is_chosen_by_node:
        raise invalid(f"The delay of {batch.delay_ms} ms is above odradek.queue.max.delay.ms={delay_ms_max}.")
    if KAFKA_TYPES.get(batch.own_type) == parsed.kind:
        parsed.kind = batch.own_type
    if parsed.kind == PUT_BACK:  # a damaged message must back off, even in a topic that allows no delays
        delay_ms_max = DAMAGE_RETRY_MS
    parsed.delay_ms = min(batch.delay_ms, delay_ms_max, MAX_TIME_MS)
    parsed.reason = batch.reason[:_REASON_CHARACTERS_MAX]
    parsed.reclaimed_count = batch.reclaimed_count
    parsed.reclaimed_epoch = batch.reclaimed_epoch
    parsed.rank = batch.rank


def invalid(message: str) -> ShareError:
    return ShareError(ErrorCode.INVALID_REQUEST, message)
