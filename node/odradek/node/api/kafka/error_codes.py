"""Replaces the error codes in a response that the client's API version does not know. All responses pass here. Pure.

Source: the comments in Kafka's message definitions; KafkaApis, ReplicaManager and OffsetMetadataManager of Kafka 4.4.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from functools import cache
from typing import Any, Final

from odradek.common.slices import Steps, collect
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.error_responses import error_field, with_errors
from odradek.proto.kafka.errors import ErrorCode

_FIRST_VERSION: Final[Mapping[int, Mapping[ErrorCode, tuple[int, ErrorCode]]]] = {
    ApiKey.PRODUCE: {
        ErrorCode.KAFKA_STORAGE_ERROR: (4, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        ErrorCode.UNKNOWN_PRODUCER_ID: (5, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
        ErrorCode.TRANSACTION_ABORTABLE: (11, ErrorCode.INVALID_TXN_STATE),
    },
    ApiKey.INIT_PRODUCER_ID: {ErrorCode.PRODUCER_FENCED: (4, ErrorCode.INVALID_PRODUCER_EPOCH)},
    ApiKey.ADD_PARTITIONS_TO_TXN: {ErrorCode.PRODUCER_FENCED: (2, ErrorCode.INVALID_PRODUCER_EPOCH)},
    ApiKey.ADD_OFFSETS_TO_TXN: {ErrorCode.PRODUCER_FENCED: (2, ErrorCode.INVALID_PRODUCER_EPOCH)},
    ApiKey.END_TXN: {ErrorCode.PRODUCER_FENCED: (2, ErrorCode.INVALID_PRODUCER_EPOCH)},
    ApiKey.TXN_OFFSET_COMMIT: {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: (2, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        ErrorCode.TRANSACTION_ABORTABLE: (4, ErrorCode.INVALID_TXN_STATE),
        ErrorCode.GROUP_ID_NOT_FOUND: (6, ErrorCode.ILLEGAL_GENERATION),
        ErrorCode.STALE_MEMBER_EPOCH: (6, ErrorCode.ILLEGAL_GENERATION),
    },
    ApiKey.FETCH: {ErrorCode.KAFKA_STORAGE_ERROR: (6, ErrorCode.NOT_LEADER_OR_FOLLOWER)},
    ApiKey.LIST_OFFSETS: {ErrorCode.OFFSET_NOT_AVAILABLE: (5, ErrorCode.LEADER_NOT_AVAILABLE)},
    ApiKey.METADATA: {ErrorCode.LISTENER_NOT_FOUND: (6, ErrorCode.LEADER_NOT_AVAILABLE)},
    ApiKey.OFFSET_COMMIT: {ErrorCode.GROUP_ID_NOT_FOUND: (9, ErrorCode.ILLEGAL_GENERATION)},
    ApiKey.DESCRIBE_GROUPS: {ErrorCode.GROUP_ID_NOT_FOUND: (6, ErrorCode.NONE)},
    ApiKey.DELETE_TOPICS: {ErrorCode.TOPIC_DELETION_DISABLED: (3, ErrorCode.INVALID_REQUEST)},
}
"""By API and error: the first version whose clients know the error, and what older ones are told."""


def for_client(answer: Any, key: int, version: int) -> Steps[Any]:
    """Return the response with only error codes that a client of this version knows."""
    instead = _unknown(key, version)
    if not instead or not (yield from with_errors(answer, instead)):
        return answer
    if key == ApiKey.METADATA:
        for topic in answer.topics:
            topic.partitions = yield from collect(map(copy, topic.partitions))  # the originals are cached
    for part in (yield from with_errors(answer, instead)):
        field = error_field(part.__class__)
        setattr(part, field, instead[getattr(part, field)])
    return answer


@cache
def _unknown(key: int, version: int) -> Mapping[int, ErrorCode]:
    """The errors that clients of this version do not know, with what they are told instead."""
    return {
        error: instead for error, (first, instead) in _FIRST_VERSION.get(key, {}).items() if version < first
    }
