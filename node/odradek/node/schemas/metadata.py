"""The rules for a schema's metadata, which is JSON text, or empty if the schema has none.

Source: Confluent Schema Registry 8.2, `maybeSetMetadataRuleSet` and `canLookupIgnoringVersion`.
"""

from __future__ import annotations

import json
from typing import Any, Final

_VERSION: Final = "confluent:version"
"""The property in which a schema carries the number of its version."""


def as_text(parts: dict[str, Any]) -> str:
    """Return equal text for equal metadata."""
    filled = {name: part for name, part in parts.items() if part}
    return json.dumps(filled, sort_keys=True) if filled else ""


def numbered(metadata: str, version: int, is_asked_for: bool) -> str:
    """Return the metadata for a new version. It gets the number if it has one, or the client has named the version."""
    parts = json.loads(metadata or "{}")
    properties = parts.setdefault("properties", {})
    if is_asked_for or _VERSION in properties:
        properties[_VERSION] = str(version)
    return as_text(parts)


def matches(sent: str, stored: str) -> bool:
    """Whether a client's metadata fits a stored schema. Serializers send none, and the number may be missing."""
    if sent in ("", stored):
        return True
    if _VERSION not in stored:
        return False
    parts = json.loads(stored)
    parts.get("properties", {}).pop(_VERSION, None)
    return sent == as_text(parts)
