"""Finds the records of a batch that do not name a schema of their subject. Pure.

A record names a schema by a zero byte and an id of 4 bytes, or by a one and a GUID of 16. These begin the header
`__key_schema_id` or `__value_schema_id` if there is one, and otherwise the key or value. Nothing after them is read.

A null key or value passes, so that tombstones do. So does a softly deleted version, which consumers can still fetch.

No schema is parsed. So where subjects are named after a type, any name counts that has no hyphen of its own.

Source: Confluent's pages "Validate Broker-side Schema IDs" and "Wire format".
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final
from uuid import UUID

from odradek.common.slices import Steps
from odradek.node.schemas.state import RegistryState
from odradek.proto.kafka.compression import NONE, CompressionError, decompress_steps
from odradek.proto.kafka.record_batch import HEADER_SIZE, parse_header
from odradek.proto.kafka.records import Header, RecordError, read_runs
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log_config import BY_TOPIC_NAME, BY_TYPE_NAME, LogConfig
from odradek.storage.validation.batch_validator import MAX_DECOMPRESSED_BYTES, MAX_RECORD_ERRORS, RecordFault

_ID_MAGIC: Final = b"\0"
_GUID_MAGIC: Final = b"\1"
_PREFIX_BYTES: Final = {_ID_MAGIC: 5, _GUID_MAGIC: 17}


class _SubjectRule:
    """Which schemas the keys or the values of a topic may name. `part` is "key" or "value"."""

    def __init__(self, topic: str, part: str, strategy: str, state: RegistryState) -> None:
        self.part = part
        self.header = f"__{part}_schema_id"
        self.causes: dict[bytes, str] = {}
        """What `look_up` has returned for the schemas that exist."""
        self._topic = topic
        self._strategy = strategy
        self._state = state
        self._subject_start = "" if strategy == BY_TYPE_NAME else f"{topic}-"

    def __str__(self) -> str:
        subject = self._subject_start + (self.part if self._strategy == BY_TOPIC_NAME else "<type name>")
        return f"Topic '{self._topic}' takes a {self.part} only with a schema of subject '{subject}'"

    def look_up(self, prefix: bytes) -> str:
        """Return why a record must not name the schema with this id or GUID, or ""."""
        ids: Collection[int]
        if prefix.startswith(_ID_MAGIC):
            schema_id = int.from_bytes(prefix)
            name = f"id {schema_id}"
            ids = [schema_id] if schema_id in self._state.schemas else []
        else:
            guid = str(UUID(bytes=prefix[1:]))
            name = f"GUID {guid}"
            ids = self._state.ids_of_guid(guid)
        if not ids:
            return f"its schema {name} is not in the registry"
        cause = "" if any(map(self._allows, ids)) else f"its schema {name} is of another subject"
        self.causes[prefix] = cause
        return cause

    def _allows(self, schema_id: int) -> bool:
        if self._strategy != BY_TOPIC_NAME:
            return any(map(self._is_named_after_type, self._state.subjects_of(schema_id)))
        versions = self._state.subjects.get(self._subject_start + self.part, {})
        newest_first = reversed(versions.values())  # most records have the newest
        return any(schema_id == one.id or schema_id in one.other_ids for one in newest_first)

    def _is_named_after_type(self, subject: str) -> bool:
        name = subject.removeprefix(self._subject_start)
        return subject.startswith(self._subject_start) and "-" not in name and name not in ("key", "value")


class IdCheck:
    """One check of one batch, against the schemas that the node knows now."""

    def __init__(self, topic: str, config: LogConfig, state: RegistryState) -> None:
        self.faults: list[RecordFault] = []
        """Why the first invalid records are invalid."""
        self.invalid_records = 0
        self.has_unknown_id = False
        """Whether a later state of the registry might accept more records."""
        self.is_over = False
        self._rules: list[_SubjectRule] = []
        if config.validates_keys:
            self._rules.append(_SubjectRule(topic, "key", config.confluent_key_subject_name_strategy, state))
        if config.validates_values:
            self._rules.append(
                _SubjectRule(topic, "value", config.confluent_value_subject_name_strategy, state)
            )

    def run(self, batch: Buffer) -> Steps[None]:
        """Check a batch whose header is valid."""
        try:
            yield from self._check_records(batch)
        except (CompressionError, RecordError):  # the log refuses it, and says what is wrong
            self.faults.clear()
            self.invalid_records = 0
            self.has_unknown_id = False
        self.is_over = True

    def _check_records(self, batch: Buffer) -> Steps[None]:
        header = parse_header(batch)
        area: Buffer = memoryview(batch)[HEADER_SIZE:]
        if header.codec != NONE:
            area = yield from decompress_steps(header.codec, area, MAX_DECOMPRESSED_BYTES)
        place = 0
        for records in read_runs(area, header.record_count, 0, 0):
            for record in records:
                for rule in self._rules:
                    data = getattr(record, rule.part)
                    if data is not None and (cause := self._cause(rule, data, record.headers)):
                        self._refuse(place, rule, cause)
                        break
                place += 1
            yield

    def _cause(self, rule: _SubjectRule, data: bytes, headers: Sequence[Header]) -> str:
        """Return why a key or value is invalid, or ""."""
        header = dict(headers).get(rule.header) if headers else None
        carrier = data if header is None else header
        size = _PREFIX_BYTES.get(carrier[:1])
        if size is None or len(carrier) < size:
            where = "it" if header is None else f"its header {rule.header}"
            return f"{where} does not begin with a schema id"
        prefix = carrier[:size]
        cause = rule.causes.get(prefix)
        if cause is None:
            cause = rule.look_up(prefix)
        if cause:
            self.has_unknown_id = True
        return cause

    def _refuse(self, place: int, rule: _SubjectRule, cause: str) -> None:
        self.invalid_records += 1
        if len(self.faults) < MAX_RECORD_ERRORS:
            self.faults.append(RecordFault(place, f"{rule}, and {cause}"))
