"""Broker settings: authorization.

Facts only, of Kafka 4.4.0 (KafkaConfig), in the notation of `definitions`.
"""

from __future__ import annotations

ROWS: tuple[tuple[str, str, str | None, str, str, str], ...] = (
    ("authorizer.class.name", "STRING", "", "", "lr!", ""),
)  # fmt: skip
