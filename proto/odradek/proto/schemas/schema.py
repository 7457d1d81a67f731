"""A schema as a client sends it, with its limits and errors."""

import json
import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

FORMATS = ("AVRO", "PROTOBUF", "JSON")
MAX_SIZE = 1 << 20  # bytes of one text
MAX_TOTAL_SIZE = 8 << 20  # bytes of a text and all its references
MAX_REFERENCES = 1000
MAX_DEPTH = 200  # JSON objects and arrays inside each other
MAX_PROBLEMS = 20  # that one comparison reports
CACHED_SCHEMAS = 32  # of each format


class SchemaError(ValueError):
    """A schema is invalid or beyond a limit. The text is for the user."""


class MissingExtraError(SchemaError):
    """The library of a format is not installed."""


class WorkerUnavailableError(TimeoutError):
    """Work on a schema has no result, for a reason that lies in the machine and not in the schema."""

    def __str__(self) -> str:
        return f"The work on the schema was not finished, because {self.args[0]}. Try again"


class CompatibilityPolicy(StrEnum):
    """The setting `compatibilityPolicy`, which only JSON Schema obeys."""

    STRICT = "STRICT"
    LENIENT = "LENIENT"


@dataclass(frozen=True)
class Schema:
    """The text of a schema. `references` has the name and text of all that it needs, each after its own references."""

    format: str
    text: str
    references: tuple[tuple[str, str], ...] = ()

    @property
    def is_serialized(self) -> bool:
        """Whether the text is a Protobuf descriptor in base64."""
        return self.format == "PROTOBUF" and bool(re.fullmatch(r"[A-Za-z0-9+/]++=*+\s*", self.text))

    def check_limits(self) -> None:
        if self.format not in FORMATS:
            raise SchemaError(f"The schema type {self.format[:40]!r} is none of {', '.join(FORMATS)}")
        if (size := len(self.text.encode(errors="replace"))) > MAX_SIZE:
            raise SchemaError(f"The schema is too large: it has {size} bytes, and the limit is {MAX_SIZE}")
        if len(self.references) > MAX_REFERENCES:
            raise SchemaError(f"The schema has more than {MAX_REFERENCES} references")
        if size + sum(len(text.encode(errors="replace")) for _, text in self.references) > MAX_TOTAL_SIZE:
            raise SchemaError(f"The schema and its references have more than {MAX_TOTAL_SIZE} bytes")
        if not self.text.strip():
            raise SchemaError("The schema is empty")


def read_json(text: str) -> Any:
    too_deep = SchemaError(f"The schema is nested more than {MAX_DEPTH} levels deep")
    try:
        document = json.loads(text.removeprefix("\ufeff"))
        json.dumps(document, allow_nan=False)  # Python reads NaN and Infinity, and other clients do not.
    except RecursionError:
        raise too_deep from None
    except ValueError as error:
        raise SchemaError(f"The schema is not valid JSON: {error}") from None
    level = [document]
    for _ in range(MAX_DEPTH + 1):
        containers = [each for each in level if isinstance(each, dict | list)]
        if not containers:
            return document
        level = [inner for each in containers for inner in (each.values() if type(each) is dict else each)]
    raise too_deep


def canonical_json(value: Any) -> str:
    """One text for all equal values. JavaScript and Go print 1.0 as 1."""
    value = json.loads(json.dumps(value), parse_float=lambda s: int(n) if (n := float(s)).is_integer() else n)
    return json.dumps(value, sort_keys=True, separators=(",", ":"))
