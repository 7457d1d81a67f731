"""Marks the ids of temporary topics, which are those of non-durable AMQP queues that the cluster deletes by itself.

A node keeps a log whose topic the metadata lacks, because the metadata may be from an older copy. The log's folder has
the topic id, so the mark tells a node that has missed the deletion of a temporary topic that nobody wants the log.
"""

from __future__ import annotations

from typing import Final

_MARK: Final = bytes.fromhex("7e3b0a51c9d4")
"""The end of such an id. A random id has it with a chance of 1 in 2**48."""


def marked_as_temporary(topic_id: bytes) -> bytes:
    return topic_id[: -len(_MARK)] + _MARK


def is_temporary(topic_id: bytes) -> bool:
    return topic_id.endswith(_MARK)
