"""Encodes JSON in Confluent's wire format: a zero byte, the id of a schema in four bytes, and the data.

The work is done in a `SchemaWorker`, whose limits of time and memory hold for whatever a schema or a text has in it."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from odradek.proto.schemas import exact_json
from odradek.proto.schemas.encoding.values import Misfit, as_utf8, parsed
from odradek.proto.schemas.schema import CACHED_SCHEMAS, Schema, SchemaError
from odradek.proto.schemas.worker import SchemaWorker

_WriteText = Callable[[str], bytes]


class InputForm(Enum):
    """How a text stands for a value. Where it has several readings, the first that fits the schema is taken."""

    JSON = auto()
    KEY = auto()
    """JSON, or else a string that was typed without its quotes."""
    CELL = auto()
    """A string, or else the JSON that it spells, such as a number."""
    ROW = auto()
    """A JSON object of cells. An empty cell is a missing field, or else null, or else an empty string."""


_CELL_FORMS: Final = (InputForm.CELL, InputForm.ROW)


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


async def encode_all(target: WriterSchema, texts: list[Unencoded], worker: SchemaWorker) -> list[Encoded]:
    """Encode each text. Raises SchemaError if the schema is of no use for any."""
    try:
        return await worker.run(from_json, target, texts)
    except SchemaError as error:
        if not texts:
            raise
        await encode_all(target, [], worker)
        if len(texts) == 1:
            return [Encoded(error=str(error))]
    # One that exceeds the worker's limits must not spoil the others.
    return [(await encode_all(target, [one], worker))[0] for one in texts]


def from_json(target: WriterSchema, texts: list[Unencoded]) -> list[Encoded]:
    """Do the work of `encode_all` in this process."""
    _writer(target.schema, target.message, for_cells=False)  # raises for the schema, also without any text
    header = b"\0" + target.id.to_bytes(4)
    results = []
    for one in texts:
        write = _writer(target.schema, target.message, for_cells=one.form in _CELL_FORMS)
        try:
            results.append(Encoded(header + _payload(write, one.text.decode(), one.form)))
        except Misfit as misfit:
            results.append(Encoded(error=str(misfit)))
        except UnicodeDecodeError as error:
            results.append(Encoded(error=f"it is not UTF-8 at byte {error.start + 1}: save it as UTF-8"))
        except RecursionError:
            results.append(Encoded(error="it is nested too deeply"))
    return results


@lru_cache(CACHED_SCHEMAS)
def _writer(schema: Schema, message: str, *, for_cells: bool) -> _WriteText:
    # Only the worker loads the libraries.
    from odradek.proto.schemas.encoding import avro, json_schema, protobuf
    from odradek.proto.schemas.json_schema.parsing import parse

    if message and schema.format != "PROTOBUF":
        raise SchemaError('only a Protobuf schema has messages to choose: name an Avro record in "@type"')
    if schema.format == "JSON":
        return partial(_checked, partial(json_schema.validate, parse(schema).root))
    if schema.format == "AVRO":
        write = avro.writer(schema, for_cells=for_cells)
    else:
        write = protobuf.ProtobufWriter(schema, message).write
    return lambda text: write(parsed(text))


def _checked(validate: Callable[[Any], None], text: str) -> bytes:
    """Keep valid JSON as it is written, but for its line ends: a key must keep its bytes to keep its partition."""
    validate(parsed(text))
    return as_utf8(re.sub(r"[\r\n]\s*", "", text.strip()))


def _payload(write: _WriteText, text: str, form: InputForm) -> bytes:
    if form is InputForm.ROW:
        return _row(write, parsed(text))
    if form is InputForm.JSON or (form is InputForm.KEY and text.lstrip().startswith(("{", "[", '"'))):
        return write(text)
    readings = _readings(text)
    for reading in reversed(readings) if form is InputForm.KEY else readings:
        with suppress(Misfit):
            return write(reading)
    # This raises the most helpful refusal: that of the JSON, if the text is JSON or begins as an object.
    return write(text if text.lstrip().startswith("{") else readings[-1])


def _readings(cell: str) -> list[str]:
    """Return the JSON of a cell as a string, and then the cell itself if it is JSON."""
    as_string = exact_json.dumps(cell)
    if cell in ("TRUE", "FALSE", "True", "False"):  # as spreadsheets and data frames save them
        return [as_string, cell.lower()]
    try:
        exact_json.loads(cell)
    except ValueError:
        return [as_string]
    return [as_string, cell.strip()]


def _row(write: _WriteText, cells: dict[str, str]) -> bytes:
    """Write a row, trying the next reading of each cell that the schema refuses. The reading "" omits the field."""
    readings = {name: _readings(cell) if cell else ["", "null", '""'] for name, cell in cells.items()}
    starts = {name: f"{exact_json.dumps(name)}:" for name in cells}
    while True:
        members = [starts[name] + left[0] for name, left in readings.items() if left[0]]
        try:
            return write("{" + ",".join(members) + "}")
        except Misfit as misfit:
            left = readings.get(str(misfit.path[0]), []) if misfit.path else []
            if len(left) < 2:
                raise
            del left[0]
