"""Reads the attributes of a queue with their defaults, as text for a client and typed for the other actions. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import Final, NamedTuple

from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.sqs_queues import decode_pairs
from odradek.proto.aws.names import is_fifo_name
from odradek.proto.queue_options import QUEUE_OPTIONS

DEFAULT_KEY_REUSE_S: Final = "300"
OPTION_ATTRIBUTES: Final = [one.attribute for one in QUEUE_OPTIONS if one.attribute]
_DEFAULTS: Final = {
    **{one.name: one.default for one in OPTION_ATTRIBUTES if one.default and not one.is_only_for_fifo},
    "SqsManagedSseEnabled": "true",
}
_FIFO_DEFAULTS: Final = _DEFAULTS | {
    **{one.name: one.default for one in OPTION_ATTRIBUTES if one.default},
    "FifoQueue": "true",
    "FifoThroughputLimit": "perQueue",
}


class QueueAttributes(NamedTuple):
    """The attributes that the actions on messages apply. Those of the engine are `queues/options.DeclaredOptions`."""

    is_fifo: bool
    delay_s: int
    message_bytes_max: int
    visibility_timeout_s: int
    wait_s: int
    deduplicates_by_content: bool


def attributes_of(queue: DeclaredQueueRecord) -> QueueAttributes:
    assert queue.sqs is not None
    return _typed(queue.sqs.attributes, is_fifo_name(queue.name))


def attribute_texts(queue: DeclaredQueueRecord) -> dict[str, str]:
    """Return the attributes that a client may set, as it reads them back."""
    assert queue.sqs is not None
    texts = _with_defaults(queue.sqs.attributes, is_fifo_name(queue.name))
    if "KmsMasterKeyId" in texts:
        texts.setdefault("KmsDataKeyReusePeriodSeconds", DEFAULT_KEY_REUSE_S)
    return texts


def _with_defaults(encoded: bytes, is_fifo: bool) -> dict[str, str]:
    return (_FIFO_DEFAULTS if is_fifo else _DEFAULTS) | decode_pairs(encoded)


@lru_cache(1024)
def _typed(encoded: bytes, is_fifo: bool) -> QueueAttributes:
    texts = _with_defaults(encoded, is_fifo)
    return QueueAttributes(
        is_fifo=is_fifo,
        delay_s=int(texts["DelaySeconds"]),
        message_bytes_max=int(texts["MaximumMessageSize"]),
        visibility_timeout_s=int(texts["VisibilityTimeout"]),
        wait_s=int(texts["ReceiveMessageWaitTimeSeconds"]),
        deduplicates_by_content=texts.get("ContentBasedDeduplication") == "true",
    )
