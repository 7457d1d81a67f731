"""Validates topic names, and defines the names and ids of Kafka's internal topics."""

from __future__ import annotations

import re
from typing import Final

TOPIC_NAME_LENGTH_MAX: Final = 249
METADATA_LOG_NAME: Final = "__cluster_metadata"
CONSUMER_OFFSETS: Final = "__consumer_offsets"
TRANSACTION_STATE: Final = "__transaction_state"
INTERNAL_TOPIC_IDS: Final = {
    CONSUMER_OFFSETS: b"odradek.offsets.",
    TRANSACTION_STATE: b"odradek.txn.stat",
}
"""The fixed ids of the internal topics, which are not in the metadata image (`dataplane/internal_topics`)."""
INTERNAL_TOPIC_NAMES: Final = {topic_id: name for name, topic_id in INTERNAL_TOPIC_IDS.items()}
SCHEMAS_CONFIGS: Final = {
    "cleanup.policy": "delete",
    "compression.type": "producer",
    "flush.messages": "1",
    "max.message.bytes": "16777216",
    "message.timestamp.type": "LogAppendTime",
    "retention.bytes": "-1",
    "retention.ms": "-1",
    "segment.bytes": "134217728",
    "unclean.leader.election.enable": "false",
}
"""Keep the cluster's defaults from the schema registry's topic. Stored topics are recognized by them, so they stay."""
AMQP_SEGMENT_BYTES: Final = "33554432"
"""The `segment.bytes` of an AMQP queue's topic. It keeps the cluster's default from refusing the largest messages."""

_LEGAL_NAME: Final = re.compile(r"[a-zA-Z0-9._-]+", re.ASCII)


def name_error(name: str) -> str | None:
    """Return the error message for an illegal topic name, or None for a legal one."""
    if not name:
        return "a topic name must not be empty"
    if name in (".", ".."):
        return f"a topic cannot be named '{name}'"
    if len(name) > TOPIC_NAME_LENGTH_MAX:
        return f"a topic name has at most {TOPIC_NAME_LENGTH_MAX} characters, this one has {len(name)}"
    if not _LEGAL_NAME.fullmatch(name):
        return f"topic name '{name}' has characters other than ASCII letters, digits, '.', '_' and '-'"
    return None
