"""Names the sections of a definitions file, and sorts the content of its documents into them. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final

from odradek.common.slices import Steps
from odradek.node.amqp.json_forms import described
from odradek.node.definitions.plan import EntryVerdict, FileEntry, ReportItem, blocking, closest, skipped
from odradek.node.definitions.reading.document import Document
from odradek.proto.amqp.names import DEFAULT_VHOST

_ABOUT_THE_FILE: Final = frozenset(
    {
        "rabbit_version",
        "rabbitmq_version",
        "odradek_version",
        "product_name",
        "product_version",
        "rabbitmq_definition_format",
        "original_cluster_name",
        "original_vhost_name",
        "explanation",
        "description",
        "metadata",
        "limits",
    }
)
_FREE_PREFIXES: Final = ("x-", "_", "$", "//")
"""People name their comments and their YAML anchors so."""
_NAME_LENGTH_MAX: Final = 255


class Section(Enum):
    """The sections, in the order in which they are checked and loaded. The value names one of its entries."""

    VHOSTS = "vhost"
    GLOBAL_PARAMETERS = "global parameter"
    PARAMETERS = "parameter"
    TOPICS = "topic"
    NATIVE_QUEUES = "native queue"
    SQS_QUEUES = "SQS queue"
    SNS_TOPICS = "SNS topic"
    POLICIES = "policy"
    EXCHANGES = "exchange"
    QUEUES = "queue"
    BINDINGS = "binding"
    USERS = "user"
    TOPIC_PERMISSIONS = "topic permission"
    PERMISSIONS = "permission"

    @property
    def key(self) -> str:
        """Its name in a file."""
        return self.name.lower()


AWS_SECTIONS: Final = (Section.SQS_QUEUES, Section.SNS_TOPICS)
_BY_KEY: Final = {section.key: section for section in Section}


@dataclass(slots=True)
class Contents:
    """The entries of all files of an import."""

    entries: dict[Section, list[FileEntry]] = field(default_factory=lambda: {one: [] for one in Section})
    strays: list[ReportItem] = field(default_factory=list)
    """The verdicts on what is no entry of a known section."""


def contents_of(documents: Mapping[str, Document]) -> Steps[Contents]:
    contents = Contents()
    for file_name, document in documents.items():
        prefix = f"{file_name}: " if file_name else ""
        is_definitions = any(key in _BY_KEY or key.endswith("_version") for key in document)
        for key, value in document.items():
            if key in _BY_KEY and isinstance(value, list):
                yield from _add_entries(contents, _BY_KEY[key], value, prefix)
            elif key == "metadata" and _chooses_queue_type(value):
                fields = {"name": DEFAULT_VHOST, "metadata": value}
                contents.entries[Section.VHOSTS].append(FileEntry(fields, f"{prefix}metadata"))
            elif verdict := _verdict_on_stray(key, value, is_definitions=is_definitions):
                contents.strays.append(
                    ReportItem("section", _printable(key), "", f"{prefix}top level", verdict)
                )
            yield
    return contents


def _chooses_queue_type(metadata: object) -> bool:
    """The export of one virtual host has its metadata at the top. RabbitMQ writes `classic` if nobody has chosen."""
    return isinstance(metadata, Mapping) and metadata.get("default_queue_type") in ("quorum", "stream")


def _add_entries(contents: Contents, section: Section, values: list[Any], prefix: str) -> Steps[None]:
    for index, value in enumerate(values):
        place = f"{prefix}{section.key}[{index}]"
        if isinstance(value, dict):
            contents.entries[section].append(FileEntry(value, place))
        else:
            verdict = blocking(f"an entry of '{section.key}' must be an object with fields, such as a name")
            contents.strays.append(ReportItem(section.value, "", "", place, verdict))
        yield


def _verdict_on_stray(key: str, value: object, *, is_definitions: bool) -> EntryVerdict | None:
    if key in _BY_KEY:
        return blocking(f"it must be a list, not {described(value)}") if value else None
    if key in _ABOUT_THE_FILE or key.startswith(_FREE_PREFIXES):
        return None
    if meant := closest(key, _BY_KEY):
        return blocking(f"there is no such section: did you mean '{meant}'?")
    if not is_definitions:
        return blocking(f"the file has none of the sections of definitions: {', '.join(_BY_KEY)}")
    return skipped("neither RabbitMQ nor Odradek has such a section")


def item_of(section: Section, entry: FileEntry, vhost: str | None, verdict: EntryVerdict) -> ReportItem:
    """Name an entry for the report, however wrong its fields are. `vhost` replaces the entry's own."""
    fields = entry.fields
    if section is Section.BINDINGS:
        name = f"{_printable(fields.get('source'))} -> {_printable(fields.get('destination'))}"
        if routing_key := _printable(fields.get("routing_key")):
            name += f" [{routing_key}]"
    elif section in (Section.PERMISSIONS, Section.TOPIC_PERMISSIONS):
        name = _printable(fields.get("user"))
    else:
        name = _printable(fields.get("name"))
    is_global = section in (Section.VHOSTS, Section.GLOBAL_PARAMETERS, Section.USERS)
    if is_global or section in (Section.TOPICS, Section.NATIVE_QUEUES, *AWS_SECTIONS):
        return ReportItem(section.value, name, "", entry.place, verdict, entry)
    shown_vhost = _printable(vhost or fields.get("vhost") or "/")
    return ReportItem(section.value, name, shown_vhost, entry.place, verdict, entry)


def _printable(value: object) -> str:
    if not isinstance(value, str | int | float):
        return ""
    return str(value)[:_NAME_LENGTH_MAX].encode(errors="backslashreplace").decode()
