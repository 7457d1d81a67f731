"""Decodes the keys and values of `odradek consume --decode` with the schemas of the registry."""

from __future__ import annotations

import argparse
from typing import Any, Final
from uuid import UUID

from msgspec import UNSET, Raw

from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.json_output import JsonLine, as_json_lines, lines_of, printed
from odradek.client.cli.records.record_format import RecordPrinter
from odradek.client.cli.records.schema_cache import SchemaCache
from odradek.client.records import ConsumerRecord
from odradek.client.text.wording import printable
from odradek.proto.schemas.decoding.wire import Decoded, decode_all
from odradek.proto.schemas.worker import SchemaWorker

_POLL_LENGTH_MAX: Final = 256 * 1024 * 1024


class RecordDecoder:
    """Formats records with JSON in place of their encoded keys and values."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._schemas = SchemaCache(options)
        self._ids: dict[UUID, int] = {}
        self._worker = SchemaWorker()

    def close(self) -> None:
        self._worker.close()
        self._schemas.close()

    async def format(self, records: list[ConsumerRecord], printer: RecordPrinter) -> list[bytes]:
        """Return the output for each record, with its key and value as JSON where they have a schema.

        Raises OdradekError if the registry does not answer, so that a group does not pass these records by."""
        names = [name for name in self._options.decode if records and _prints(printer, records[0], name)]
        framed = {
            name: [await self._framed(one, name) if one.headers else getattr(one, name) for one in records]
            for name in names
        }
        values = (data for column in framed.values() for data in column)
        found = await decode_all(values, self._schemas.schema, self._worker, _POLL_LENGTH_MAX)
        decoded = {name: [found.get(data) for data in column] for name, column in framed.items()}
        absent = [None] * len(records)
        rows = list(zip(records, decoded.get("key", absent), decoded.get("value", absent), strict=True))
        for record, key, value in rows:
            for name, one in ("key", key), ("value", value):
                if one and one.error:
                    complain(f"{record.message_id}: the {name} is {printable(one.error)}")
        if printer is not as_json_lines:
            return printer([_with_json(*row) for row in rows])
        lines = lines_of(records)
        for name, column in decoded.items():
            for line, one in zip(lines, column, strict=True):
                if one:
                    self._add_decoded(line, name, one)
        return printed(lines)

    def _add_decoded(self, line: JsonLine, name: str, decoded: Decoded) -> None:
        """Put a key or value into its line of JSON as text, which keeps all digits of its numbers."""
        if not decoded.json:
            setattr(line, f"{name}_error", decoded.error)
            return
        setattr(line, name, Raw(decoded.json))
        setattr(line, f"{name}_base64", UNSET)
        setattr(line, f"{name}_schema_id", decoded.schema_id)
        setattr(line, f"{name}_schema_guid", self._schemas.guids.get(decoded.schema_id, UNSET))

    async def _framed(self, record: ConsumerRecord, name: str) -> Any:
        """Return the key or value with its schema's id in front, also if a header names the schema by its GUID."""
        data, header = getattr(record, name), dict(record.headers).get(f"__{name}_schema_id") or b""
        if data is None or len(header) < 17 or header[0] != 1:
            return data
        if not self._ids.get(guid := UUID(bytes=header[1:17])):
            self._ids[guid] = await self._schemas.id_of_guid(guid) or 0
        if self._ids[guid]:
            return self._ids[guid].to_bytes(5) + header[17:] + data  # the rest is Protobuf's message indexes
        complain(f"{record.message_id}: the {name} is not decoded: the registry has no id for schema {guid}")
        return None


def _prints(printer: RecordPrinter, record: Any, name: str) -> bool:
    empty, filled = printer([record._replace(**{name: b""}), record._replace(**{name: b"x"})])
    return empty != filled


def _with_json(record: ConsumerRecord, key: Decoded | None, value: Decoded | None) -> ConsumerRecord:
    return record._replace(
        key=key.json.encode() if key and key.json else record.key,
        value=value.json.encode() if value and value.json else record.value,
    )
