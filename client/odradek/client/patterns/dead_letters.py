"""The public names of `worker/dead_letters`, at the path from which programs import them."""

from odradek.client.patterns.worker.dead_letters import (
    ATTEMPTS,
    DUE,
    EXCEPTION_CLASS,
    EXCEPTION_MESSAGE,
    GROUP,
    OFFSET,
    PARTITION,
    REDRIVES,
    TIMESTAMP,
    TOPIC,
    as_first_read,
    attempts_of,
    dead_letter_topic,
    failed_headers,
    redriven_headers,
    retry_topic,
)

__all__ = [
    "ATTEMPTS",
    "DUE",
    "EXCEPTION_CLASS",
    "EXCEPTION_MESSAGE",
    "GROUP",
    "OFFSET",
    "PARTITION",
    "REDRIVES",
    "TIMESTAMP",
    "TOPIC",
    "as_first_read",
    "attempts_of",
    "dead_letter_topic",
    "failed_headers",
    "redriven_headers",
    "retry_topic",
]
