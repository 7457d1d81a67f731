"""Encodes the keys and values of `odradek produce --encode` with the schemas of the registry."""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from functools import cache
from typing import NamedTuple
from uuid import UUID

from odradek.client.cli import exits
from odradek.client.cli.arguments.schema_choice import choice_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.input_format import InputFormat, InputRecord, LineField
from odradek.client.cli.records.input_reader import InputBatch
from odradek.client.cli.records.schema_cache import SchemaCache
from odradek.client.schemas.registry import path_of
from odradek.client.text.wording import printable
from odradek.common import text_files
from odradek.proto.schemas import exact_json
from odradek.proto.schemas.encoding.wire import Encoded, InputForm, Unencoded, WriterSchema, encode_all
from odradek.proto.schemas.schema import SchemaError
from odradek.proto.schemas.worker import SchemaWorker


class _Wanted(NamedTuple):
    """All that decides the schema of a key or a value."""

    part: str
    topic: str
    line_id: int | None = None
    """The schema that a line of `-f json` names."""
    line_guid: UUID | None = None
    is_plain_copy: bool = False
    """`consume` has printed it without a schema."""


class RecordEncoder:
    """Replaces the JSON in records by Confluent's wire format. It looks up each schema once."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._schemas = SchemaCache(options)
        self._targets: dict[_Wanted, WriterSchema | None] = {}
        self._worker = SchemaWorker()

    def close(self) -> None:
        self._worker.close()
        self._schemas.close()

    async def encode(
        self, batches: AsyncIterator[InputBatch], on_bad: Callable[[ValueError], None]
    ) -> AsyncIterator[InputBatch]:
        """Yield the encoded records. After those before one that does not fit, raise ValueError, or with --skip-bad
        call `on_bad`. Raises CommandError and OdradekError if a schema cannot be had."""
        async for batch in batches:
            records = [self._completed(one) for one in batch.records if not self._is_blank(one)]
            results = {part: await self._encode_part(part, records) for part in self._options.encode}
            done: list[InputRecord] = []
            for index, record in enumerate(records):
                parts = {part: found[index] for part, found in results.items() if index in found}
                try:
                    done.append(_with_parts(record, parts))
                except ValueError as error:
                    refusal = ValueError(f"{self._place(batch.file, record)}{error}")
                    if not self._options.skip_bad:
                        yield InputBatch(batch.file, done)
                        raise refusal from None
                    on_bad(refusal)
            yield InputBatch(batch.file, done)

    async def encode_key(self, key: bytes) -> bytes:
        """Encode the key of --tombstone. Raises CommandError and OdradekError."""
        found = (
            await self._encode_part("key", [InputRecord(None, key)]) if "key" in self._options.encode else {}
        )
        if found and found[0].error:
            raise exits.CommandError(found[0].error)
        return found[0].data if found else key

    def _is_blank(self, record: InputRecord) -> bool:
        options = self._options
        is_bare_line = options.format is None and not options.whole_files and record.key is None
        has_meaning = options.empty_is_tombstone or "value" not in options.encode
        return is_bare_line and not has_meaning and not (record.value or b"").strip()

    def _completed(self, record: InputRecord) -> InputRecord:
        """Apply the options that change what there is to encode."""
        options = self._options
        if record.key is None and options.key is not None:
            record = record._replace(key=options.key.encode(errors="surrogateescape"))
        if options.whole_files and "value" in options.encode:
            text = text_files.decode(record.value or b"")
            record = record._replace(value=text.encode(errors="surrogateescape"))
        field = _json_field(record, "value")
        if options.empty_is_tombstone and not record.value and not (field and field.schema_id):
            record = record._replace(value=None)
        return record

    def _place(self, file: str, record: InputRecord) -> str:
        unit = self._options.format.unit if isinstance(self._options.format, InputFormat) else "line"
        name = "" if file == "-" else f"{file}: "
        return f"{name}{unit} {record.number} of the input: " if record.number else name

    async def _encode_part(self, part: str, records: list[InputRecord]) -> dict[int, Encoded]:
        """Encode the keys or the values, and return them by the indexes of their records."""
        groups: dict[_Wanted, dict[int, Unencoded]] = defaultdict(dict)
        for index, record in enumerate(records):
            if text := self._text(part, record):
                groups[self._wanted(part, record)][index] = text
        results: dict[int, Encoded] = {}
        for wanted, texts in groups.items():
            try:
                found = await self._encode_group(wanted, list(texts.values()))
            except exits.CommandError as error:
                if error.exit_code != exits.NOT_FOUND or min(texts) == 0:
                    raise
                found = [Encoded(error=str(error))] * len(texts)  # The records before it are still written.
            results.update(zip(texts, found, strict=False))
        return results

    async def _encode_group(self, wanted: _Wanted, texts: list[Unencoded]) -> list[Encoded]:
        """Return a result for each text, or none if they are written without a schema."""
        try:
            if wanted not in self._targets:
                self._targets[wanted] = await self._look_up(wanted)
            if (target := self._targets[wanted]) is None:
                return []
            found = await encode_all(target, texts, self._worker)
        except SchemaError as error:
            raise exits.CommandError(f"cannot encode the {wanted.part}s: {printable(str(error))}") from None
        start = f"the {wanted.part} does not fit schema {target.id}"
        return [Encoded(error=f"{start}: {printable(one.error)}") if one.error else one for one in found]

    def _text(self, part: str, record: InputRecord) -> Unencoded | None:
        """Return a key or value with the form that its source gives it; None if it is not to be encoded."""
        options = self._options
        data = getattr(record, part)
        if data is None:
            return None
        if field := _json_field(record, part):
            if field.is_string and field.schema_id:
                return Unencoded(exact_json.dumps(data.decode()).encode())
            return Unencoded(data, InputForm.CELL if field.is_string else InputForm.JSON)
        is_option = (
            part == "key" and options.key is not None and data == options.key.encode(errors="surrogateescape")
        )
        if options.format == "json" and not is_option:
            return None
        if options.format == "csv" and not is_option:
            return Unencoded(
                data, InputForm.ROW if part == "value" and options.value_column is None else InputForm.CELL
            )
        return Unencoded(data, InputForm.KEY if part == "key" else InputForm.JSON)

    def _wanted(self, part: str, record: InputRecord) -> _Wanted:
        topic = self._options.topic
        if topic == "-":
            topic = record.topic or topic
        if field := _json_field(record, part):
            is_plain_copy = field.is_copy and field.is_string and not field.schema_id
            return _Wanted(part, topic, field.schema_id, field.schema_guid, is_plain_copy)
        return _Wanted(part, topic)

    async def _look_up(self, wanted: _Wanted) -> WriterSchema | None:
        choice = choice_of(self._options, wanted.part)
        subject = choice.subject or f"{wanted.topic}-{wanted.part}"
        if wanted.topic == "-" and not (choice.id or choice.subject):
            raise exits.usage(
                "TOPIC is -, but the input does not name a topic: use %t or json in -f, or name a topic"
            )
        if choice.names_a_schema:
            schema_id = choice.id or await self._id_of(subject, choice.version or "latest")
        else:
            schema_id = await self._default_id(subject, await self._id_of_line(wanted))
        if schema_id is None:
            self._check_may_be_plain(wanted, subject)
            return None
        if (schema := await self._schemas.schema(schema_id)) is None:
            raise exits.CommandError(f"the registry has no schema with the id {schema_id}", exits.NOT_FOUND)
        return WriterSchema(schema_id, schema, choice.message or "")

    async def _id_of(self, subject: str, version: str) -> int | None:
        found = await self._schemas.get(path_of("subjects", subject, "versions", version))
        return found.get("id") if found else None

    async def _id_of_line(self, wanted: _Wanted) -> int | None:
        """Return this registry's id for a line's schema. In a line from another cluster, the id may mean another."""
        if wanted.line_id is None or wanted.line_guid is None:
            return wanted.line_id
        await self._schemas.schema(wanted.line_id)
        if self._schemas.guids.get(wanted.line_id) == str(wanted.line_guid):
            return wanted.line_id
        return await self._schemas.id_of_guid(wanted.line_guid)

    async def _default_id(self, subject: str, line_id: int | None) -> int | None:
        """Return the subject's latest schema. A copy keeps its own, unless the subject has only others."""
        latest = await self._id_of(subject, "latest")
        if line_id is None or latest in (None, line_id):
            return line_id or latest
        uses = await self._schemas.get(f"/schemas/ids/{line_id}/versions?deleted=true")
        return line_id if any(one["subject"] == subject for one in uses) else latest

    def _check_may_be_plain(self, wanted: _Wanted, subject: str) -> None:
        """Raise CommandError, unless a key or value whose subject is missing is to be written as it is."""
        choice = choice_of(self._options, wanted.part)
        is_demanded = choice.names_a_schema or choice.message is not None
        if not is_demanded and wanted.part == "key" and "value" in self._options.encode:
            return
        if not is_demanded and wanted.is_plain_copy:
            _warn_of_plain_copies(subject)
            return
        version = f"version {choice.version} of the " if choice.version not in (None, "latest") else ""
        raise exits.CommandError(
            f"the registry has no {version}subject {subject!r} for the {wanted.part}s: see `odradek schema list`",
            exits.NOT_FOUND,
        )


def _json_field(record: InputRecord, part: str) -> LineField | None:
    return record.json_fields.get(part) if record.json_fields else None


def _with_parts(record: InputRecord, parts: dict[str, Encoded]) -> InputRecord:
    """Return a record with its encoded key and value. Raises ValueError if one does not fit."""
    for one in parts.values():
        if one.error:
            raise ValueError(one.error)
    # A deserializer that finds a schema's GUID in a header expects no id before the data.
    outdated = [f"__{part}_schema_id" for part in parts]
    return record._replace(
        key=parts["key"].data if "key" in parts else record.key,
        value=parts["value"].data if "value" in parts else record.value,
        headers=tuple(header for header in record.headers if header[0] not in outdated),
    )


@cache
def _warn_of_plain_copies(subject: str) -> None:
    complain(f"there is no subject {subject!r}, so records that had no schema are copied as they are")
