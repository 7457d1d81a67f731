"""Finds the records of a batch that do not name a schema of their subject. Pure.

A record names a schema by a zero byte and an id of 4 bytes, or by a one and a GUID of 16. These begin the header
`__key_schema_id` or `__value_schema_id` if there is one, and otherwise the key or value. Nothing after them is read.

A null key or value passes, so that tombstones do. So does a softly deleted version, which consumers can still fetch.

Source: Confluent's pages "Validate Broker-side Schema IDs" and "Wire format".
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final
from uuid import UUID

from odradek.common.slices import Steps
from odradek.node.schemas.state import RegistryState
from odradek.proto.kafka.compression import NONE, CompressionError, decompress_steps
from odradek.proto.kafka.record_batch import HEADER_SIZE, parse_header
from odradek.proto.kafka.records import Header, RecordError, read_runs
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log_config import LogConfig
from odradek.storage.validation.batch_validator import MAX_DECOMPRESSED_BYTES, MAX_RECORD_ERRORS, RecordFault

_ID_MAGIC: Final = b"\0"
_GUID_MAGIC: Final = b"\1"
_PREFIX_BYTES: Final = {_ID_MAGIC: 5, _GUID_MAGIC: 17}


class IdCheck:
    """One check of one batch, against the schemas that the node knows now."""

    def __init__(self, topic: str, config: LogConfig, state: RegistryState) -> None:
        self.faults: list[RecordFault] = []
        """Why the first invalid records are invalid."""
        self.invalid_records = 0
        self.has_unknown_id = False
        """Whether a later state of the registry might accept more records."""
        self.is_over = False
        self._topic = topic
        self._state = state
        switches = {"key": config.validates_keys, "value": config.validates_values}
        self._parts = [part for part, is_on in switches.items() if is_on]
        self._accepted: dict[str, set[bytes]] = {part: set() for part in self._parts}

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
                for part in self._parts:
                    data = getattr(record, part)
                    if data is not None and (cause := self._cause(part, data, record.headers)):
                        self._refuse(place, part, cause)
                        break
                place += 1
            yield

    def _cause(self, part: str, data: bytes, headers: Sequence[Header]) -> str:
        """Return why a key or value is invalid, or ""."""
        header = dict(headers).get(f"__{part}_schema_id") if headers else None
        carrier = data if header is None else header
        size = _PREFIX_BYTES.get(carrier[:1])
        if size is None or len(carrier) < size:
            where = "it" if header is None else f"its header __{part}_schema_id"
            return f"{where} does not begin with a schema id"
        prefix = carrier[:size]
        if prefix in self._accepted[part]:
            return ""
        cause = self._look_up(f"{self._topic}-{part}", prefix)
        if cause:
            self.has_unknown_id = True
        else:
            self._accepted[part].add(prefix)
        return cause

    def _look_up(self, subject: str, prefix: bytes) -> str:
        state = self._state
        if prefix.startswith(_ID_MAGIC):
            schema_id = int.from_bytes(prefix)
            name = f"id {schema_id}"
            exists = schema_id in state.schemas
            is_of_subject = exists and schema_id in _ids_of(state, subject)
        else:
            guid = str(UUID(bytes=prefix[1:]))
            name = f"GUID {guid}"
            exists = state.id_of_guid(guid) != 0
            is_of_subject = exists and any(
                guid in state.guids.get(one, ()) for one in _ids_of(state, subject)
            )
        if is_of_subject:
            return ""
        return f"its schema {name} is {'of another subject' if exists else 'not in the registry'}"

    def _refuse(self, place: int, part: str, cause: str) -> None:
        self.invalid_records += 1
        if len(self.faults) < MAX_RECORD_ERRORS:
            rule = (
                f"Topic '{self._topic}' takes a {part} only with a schema of subject '{self._topic}-{part}'"
            )
            self.faults.append(RecordFault(place, f"{rule}, and {cause}"))


def _ids_of(state: RegistryState, subject: str) -> Iterator[int]:
    """Yield the ids of a subject, beginning with the newest, which most records have."""
    for version in reversed(state.subjects.get(subject, {}).values()):
        yield version.id
        yield from version.other_ids
