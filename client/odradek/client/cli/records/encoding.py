"""Encodes the keys and values of `odradek produce --encode` with the schemas of the registry."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator, Callable, Sequence
from functools import cache
from typing import NamedTuple
from uuid import UUID

from odradek.client.cli import exits
from odradek.client.cli.arguments.schema_choice import choice_of
from odradek.client.cli.output.printing import complain
from odradek.client.cli.records.columns import InputColumns, InputRecord, LineField, indexes_by, picked
from odradek.client.cli.records.input_format import InputFormat
from odradek.client.cli.records.input_reader import InputBatch
from odradek.client.cli.records.schema_cache import SchemaCache
from odradek.client.schemas.registry import path_of
from odradek.client.text.wording import printable
from odradek.common import text_files
from odradek.proto.schemas import exact_json
from odradek.proto.schemas.encoding.wire import Encoded, InputForm, WriterSchema, encode_all
from odradek.proto.schemas.schema import SchemaError
from odradek.proto.schemas.worker import SchemaWorker

_Text = tuple[bytes, InputForm]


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
            records = self._completed(self._without_blanks(batch.records))
            errors: dict[int, str] = {}
            for part in self._options.encode:
                records = await self._encode_part(part, records, errors)
            count = len(records.values)
            for index in sorted(errors):
                refusal = ValueError(f"{self._place(batch.file, records.numbers[index])}{errors[index]}")
                if not self._options.skip_bad:
                    yield InputBatch(batch.file, records.taken(range(index)))
                    raise refusal
                on_bad(refusal)
            yield InputBatch(
                batch.file, records.taken([index for index in range(count) if index not in errors])
            )

    async def encode_key(self, key: bytes) -> bytes:
        """Encode the key of --tombstone. Raises CommandError and OdradekError."""
        errors: dict[int, str] = {}
        records = InputColumns.of_records([InputRecord(None, key)])
        if "key" in self._options.encode:
            records = await self._encode_part("key", records, errors)
        if errors:
            raise exits.CommandError(errors[0])
        return records.keys[0] or b""

    def _without_blanks(self, records: InputColumns) -> InputColumns:
        """Leave out blank lines, unless they mean something."""
        options = self._options
        has_lines = options.format is None and not options.whole_files
        if not has_lines or "value" not in options.encode or options.empty_is_tombstone:
            return records
        rows = enumerate(zip(records.keys, records.values, strict=True))
        return records.taken([at for at, (key, value) in rows if key is not None or (value or b"").strip()])

    def _completed(self, records: InputColumns) -> InputColumns:
        """Apply the options that change what there is to encode."""
        options = self._options
        if (given := self._given_key()) is not None:
            records = records._replace(keys=[given if key is None else key for key in records.keys])
        if options.whole_files and "value" in options.encode:
            texts = [text_files.decode(value or b"") for value in records.values]
            records = records._replace(values=[text.encode(errors="surrogateescape") for text in texts])
        if options.empty_is_tombstone:
            values = zip(records.values, _json_fields(records, "value"), strict=True)
            records = records._replace(
                values=[value if value or (field and field.schema_id) else None for value, field in values]
            )
        return records

    def _given_key(self) -> bytes | None:
        key: str | None = self._options.key
        return None if key is None else key.encode(errors="surrogateescape")

    def _place(self, file: str, number: int) -> str:
        unit = self._options.format.unit if isinstance(self._options.format, InputFormat) else "line"
        name = "" if file == "-" else f"{file}: "
        return f"{name}{unit} {number} of the input: " if number else name

    async def _encode_part(self, part: str, records: InputColumns, errors: dict[int, str]) -> InputColumns:
        """Return the records with encoded keys or values. `errors` gets the reasons for those that do not fit."""
        data = list(records.keys if part == "key" else records.values)
        headers = list(records.headers)
        # A deserializer that finds a schema's GUID in a header expects no id before the data.
        outdated = f"__{part}_schema_id"
        for wanted, (indexes, texts) in self._groups(part, records, data).items():
            try:
                found = await self._encode_group(wanted, texts)
            except exits.CommandError as error:
                if error.exit_code != exits.NOT_FOUND or 0 in indexes:
                    raise
                found = [Encoded(error=str(error))] * len(texts)  # The records before it are still written.
            for index, (encoded, why) in zip(indexes, found, strict=False):
                data[index] = encoded
                if why:
                    errors.setdefault(index, why)
                if headers[index]:
                    headers[index] = tuple(header for header in headers[index] if header[0] != outdated)
        records = records._replace(headers=headers)
        return records._replace(keys=data) if part == "key" else records._replace(values=data)

    def _groups(
        self, part: str, records: InputColumns, data: Sequence[bytes | None]
    ) -> dict[_Wanted, tuple[list[int], list[_Text]]]:
        """Return the indexes and the texts of the keys or values that are to be encoded, for each schema."""
        given = self._given_key() if part == "key" else None
        sources = (
            records.topics,
            _json_fields(records, part),
            [one is None for one in data],
            [one == given for one in data],
        )
        groups: dict[_Wanted, tuple[list[int], list[_Text]]] = {}
        for (topic, field, is_null, is_option), some in indexes_by(*sources).items():
            if is_null or (form := self._form(part, field, is_option=is_option)) is None:
                continue
            found = picked(data, some)
            if field and field.is_string and field.schema_id:
                found = [exact_json.quoted(one.decode()).encode() for one in found]
            indexes, texts = groups.setdefault(self._wanted(part, topic, field), ([], []))
            indexes += some
            texts += [(one, form) for one in found]
        return groups

    async def _encode_group(self, wanted: _Wanted, texts: list[_Text]) -> list[Encoded]:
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

    def _form(self, part: str, field: LineField | None, *, is_option: bool) -> InputForm | None:
        """Return the form that its source gives a key or value; None if it is not to be encoded."""
        options = self._options
        if field:
            return InputForm.CELL if field.is_string and not field.schema_id else InputForm.JSON
        if options.format == "json" and not is_option:
            return None
        if options.format == "csv" and not is_option:
            return InputForm.ROW if part == "value" and options.value_column is None else InputForm.CELL
        return InputForm.KEY if part == "key" else InputForm.JSON

    def _wanted(self, part: str, named_topic: str | None, field: LineField | None) -> _Wanted:
        topic = self._options.topic
        if topic == "-":
            topic = named_topic or topic
        if field:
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


def _json_fields(records: InputColumns, part: str) -> list[LineField | None]:
    return [fields.get(part) if fields else None for fields in records.json_fields]


@cache
def _warn_of_plain_copies(subject: str) -> None:
    complain(f"there is no subject {subject!r}, so records that had no schema are copied as they are")
