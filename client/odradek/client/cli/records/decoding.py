"""Decodes the keys and values of `odradek consume --decode` with the schemas of the registry."""

from __future__ import annotations

import argparse
import json
from typing import Any, Final
from uuid import UUID

from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.json_lines import as_json, as_json_line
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
        framed = [{name: await self._framed(record, name) for name in names} for record in records]
        values = (value for one in framed for value in one.values())
        found = await decode_all(values, self._schemas.schema, self._worker, _POLL_LENGTH_MAX)
        printed = []
        for record, its in zip(records, framed, strict=True):
            parts = {name: found[data] for name, data in its.items() if data in found}
            for name, one in parts.items():
                if one.error:
                    complain(f"{record.message_id}: the {name} is {printable(one.error)}")
            texts: dict[str, Any] = {name: one.json.encode() for name, one in parts.items() if one.json}
            shown = record._replace(**texts)
            if printer is as_json_line:
                printed.append(_json_line(shown, parts, self._schemas.guids))
            else:
                printed.append(printer(shown))
        return printed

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
    return printer(record._replace(**{name: b""})) != printer(record._replace(**{name: b"x"}))


def _json_line(record: ConsumerRecord, parts: dict[str, Decoded], guids: dict[int, str]) -> bytes:
    """Format a record for `-f json`. Decoded JSON is put in as text, which keeps all digits of its numbers."""
    encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
    fields = {name: encode(value) for name, value in as_json(record).items()}
    for name, one in parts.items():
        decoded = {name: one.json, f"{name}_schema_id": str(one.schema_id)}
        if one.schema_id in guids:
            decoded[f"{name}_schema_guid"] = encode(guids[one.schema_id])
        fields |= decoded if one.json else {f"{name}_error": encode(one.error)}
    return b"{%s}\n" % ",".join(f'"{name}":{text}' for name, text in fields.items()).encode()
