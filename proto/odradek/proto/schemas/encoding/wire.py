"""Encodes JSON in Confluent's wire format: a zero byte, the id of a schema in four bytes, and the data.

The work is done in a `SchemaWorker`, whose limits of time and memory hold for whatever a schema or a text has in it."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum, auto
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from odradek.proto.schemas.encoding.cells import RowWriter, json_of_row, readings
from odradek.proto.schemas.encoding.values import Misfit, as_utf8, parsed
from odradek.proto.schemas.schema import CACHED_SCHEMAS, Schema, SchemaError
from odradek.proto.schemas.worker import SchemaWorker

WriteText = Callable[[str], bytes]

_LINE_END: Final = re.compile(r"[\r\n]\s*")


class InputForm(IntEnum):
    """How a text stands for a value. Where it has several readings, the first that fits the schema is taken."""

    JSON = auto()
    KEY = auto()
    """JSON, or else a string that was typed without its quotes."""
    CELL = auto()
    """A string, or else the JSON that it spells, such as a number."""
    ROW = auto()
    """A JSON object of cells. An empty cell is a missing field, or else null, or else an empty string."""


class Unencoded(NamedTuple):
    """A key or value as the user has given it, in UTF-8."""

    text: bytes
    form: InputForm = InputForm.JSON


class Encoded(NamedTuple):
    """A key or value in the wire format, or else the reason why it does not fit."""

    data: bytes = b""
    error: str = ""


class WriterSchema(NamedTuple):
    """The schema to write with. `message` is the name of a Protobuf message, if the user has chosen one."""

    id: int
    schema: Schema
    message: str = ""


async def encode_all(
    target: WriterSchema, texts: Sequence[tuple[bytes, InputForm]], worker: SchemaWorker
) -> list[Encoded]:
    """Encode each text, an `Unencoded` or a pair like it. Raises SchemaError if the schema is of no use for any."""
    try:
        # Plain tuples are pickled several times faster than named ones.
        found = await worker.run(from_json, target, [(text, form) for text, form in texts])
        return list(map(Encoded._make, found))
    except SchemaError as error:
        if not texts:
            raise
        await encode_all(target, [], worker)
        if len(texts) == 1:
            return [Encoded(error=str(error))]
    # One that exceeds the worker's limits must not spoil the others.
    return [(await encode_all(target, [one], worker))[0] for one in texts]


def from_json(target: WriterSchema, texts: Sequence[tuple[bytes, InputForm]]) -> list[tuple[bytes, str]]:
    """Do the work of `encode_all` in this process. Return for each text its data and "", or no data and a reason."""
    writers = _writers(target.schema, target.message)
    header = b"\0" + target.id.to_bytes(4)
    results = []
    for text, form in texts:
        try:
            results.append((header + writers[form](text.decode()), ""))
        except Misfit as misfit:
            results.append((b"", str(misfit)))
        except UnicodeDecodeError as error:
            results.append((b"", f"it is not UTF-8 at byte {error.start + 1}: save it as UTF-8"))
        except RecursionError:
            results.append((b"", "it is nested too deeply"))
    return results


@lru_cache(CACHED_SCHEMAS)
def _writers(schema: Schema, message: str) -> dict[InputForm, WriteText]:
    """Return the function that writes the payload of a text, for each form. Raises SchemaError."""
    if message and schema.format != "PROTOBUF":
        raise SchemaError('only a Protobuf schema has messages to choose: name an Avro record in "@type"')
    write: WriteText
    write_cells: WriteText
    # Only the worker loads libraries, and of those for formats only one.
    from msgspec.json import decode

    if schema.format == "JSON":
        from odradek.proto.schemas.encoding import json_schema
        from odradek.proto.schemas.json_schema.parsing import parse

        root = parse(schema).root
        validate = partial(json_schema.validate, root)
        write = write_cells = partial(_checked, validate)
        rows = RowWriter(partial(_checked_row, validate), partial(json_schema.column_kind, root))
    elif schema.format == "AVRO":
        from odradek.proto.schemas.encoding import avro

        write = partial(_converted, avro.writer(schema))
        of_cells = avro.writer(schema, for_cells=True)
        write_cells = partial(_converted, of_cells)
        rows = RowWriter(lambda row, _: of_cells(row), partial(avro.column_kind, schema))
    else:
        from odradek.proto.schemas.encoding.protobuf import ProtobufWriter

        writer = ProtobufWriter(schema, message)
        write = write_cells = partial(_converted, writer.write)
        rows = RowWriter(lambda row, _: writer.write(row), writer.column_kind)
    return {
        InputForm.JSON: write,
        InputForm.KEY: partial(_key, write),
        InputForm.CELL: lambda text: _first_that_fits(write_cells, text, readings(text)),
        InputForm.ROW: lambda text: rows.write(decode(text)),
    }


def _converted(write: Callable[[Any], bytes], text: str) -> bytes:
    return write(parsed(text))


def _checked(validate: Callable[[Any], None], text: str) -> bytes:
    """Keep valid JSON as it is written, but for its line ends: a key must keep its bytes to keep its partition."""
    validate(parsed(text))
    return _one_line(text)


def _checked_row(validate: Callable[[Any], None], row: dict[str, Any], cells: dict[str, str]) -> bytes:
    validate(row)
    return _one_line(json_of_row(row, cells))


def _one_line(text: str) -> bytes:
    return as_utf8(_LINE_END.sub("", text.strip()))


def _key(write: WriteText, text: str) -> bytes:
    if text.lstrip().startswith(("{", "[", '"')):
        return write(text)
    return _first_that_fits(write, text, readings(text)[::-1])


def _first_that_fits(write: WriteText, text: str, choices: list[str]) -> bytes:
    for reading in choices:
        with suppress(Misfit):
            return write(reading)
    # This raises the most helpful refusal: that of the JSON, if the text is JSON or begins as an object.
    return write(text if text.lstrip().startswith("{") else readings(text)[-1])
