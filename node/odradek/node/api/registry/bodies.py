"""Parses the JSON bodies of the registry's requests. For a large body, this runs in the child process."""

from __future__ import annotations

import json
import re
from typing import Any, Final, NamedTuple

from odradek.node.schemas.metadata import as_text
from odradek.node.schemas.state import SchemaContent, SchemaReference
from odradek.proto.schemas.schema import MAX_REFERENCES, Schema, SchemaError

NAME_LENGTH_MAX: Final = 1024
METADATA_BYTES_MAX: Final = 32 * 1024
_KINDS: Final = {str: "a string", int: "a number", list: "a list", dict: "an object", bool: "true or false"}


class SchemaRequest(NamedTuple):
    """The body of a request that sends a schema. `id`, `version` and `guid` may be 0 or empty."""

    content: SchemaContent
    id: int
    version: int
    guid: str
    inherits_metadata: bool
    """Whether the request has no metadata, not even an empty object."""


def parse_object(body: bytes) -> dict[str, Any]:
    try:
        fields = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise SchemaError(f"the request is not valid JSON: {error}") from None
    if not isinstance(fields, dict):
        raise SchemaError("the request must be a JSON object")
    return fields


def parse_schema(body: bytes) -> SchemaRequest:
    """Read the body of a request that sends a schema. Raises SchemaError."""
    fields = parse_object(body)
    if any(field(fields, "ruleSet", dict).values()) or fields.get("schemaTagsToAdd"):
        raise SchemaError("this registry supports neither a ruleSet nor schemaTagsToAdd")
    text, kind = field(fields, "schema", str), field(fields, "schemaType", str) or "AVRO"
    text = text.removeprefix("\ufeff")  # clients cannot parse a byte order mark
    if not text:
        raise SchemaError('the request has no schema: send it as a string in the field "schema"')
    Schema(kind, text).check_limits()
    if len(listed := field(fields, "references", list)) > MAX_REFERENCES:
        raise SchemaError(f"a schema may have at most {MAX_REFERENCES} references")
    content = SchemaContent(
        kind, text, tuple(map(_reference, listed)), _metadata(field(fields, "metadata", dict))
    )
    if not re.fullmatch("([0-9a-f-]{36})?", guid := field(fields, "guid", str).lower()):
        raise SchemaError('the field "guid" must be a UUID')
    return SchemaRequest(
        content,
        id=max(field(fields, "id", int), 0),
        version=max(field(fields, "version", int), 0),
        guid=guid,
        inherits_metadata=fields.get("metadata") is None,
    )


def field(fields: dict[str, Any], name: str, kind: type) -> Any:
    """Return a field of this type, or the type's empty value if it is missing or null. Raises SchemaError."""
    value = kind() if fields.get(name) is None else fields[name]
    if kind is int and isinstance(value, str) and value.isdecimal() and len(value) <= 10:
        value = int(value)
    if type(value) is not kind:
        raise SchemaError(f'the field "{name[:100]}" must be {_KINDS[kind]}')
    return value


def _reference(fields: Any) -> SchemaReference:
    if isinstance(fields, dict):
        one = SchemaReference(
            field(fields, "name", str), field(fields, "subject", str), field(fields, "version", int)
        )
        if all(one) and max(len(one.name), len(one.subject)) <= NAME_LENGTH_MAX:
            return one
    raise SchemaError(
        f"a reference needs a version, and a name and a subject of up to {NAME_LENGTH_MAX} characters"
    )


def _metadata(fields: dict[str, Any]) -> str:
    tags, properties = field(fields, "tags", dict), field(fields, "properties", dict)
    parts = {
        "tags": {path: sorted(map(str, field(tags, path, list))) for path in tags},
        "properties": {name: field(properties, name, str) for name in properties},
        "sensitive": sorted(map(str, field(fields, "sensitive", list))),
    }
    text = as_text(parts)
    if len(text) > METADATA_BYTES_MAX:
        raise SchemaError(f"the metadata is too large: the limit is {METADATA_BYTES_MAX} bytes")
    return text
