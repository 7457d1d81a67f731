"""The splitters that yield lists of records, as ones that yield each record."""

from odradek.client.cli.records import input_format, json_lines
from odradek.client.cli.records.columns import InputColumns, InputRecord


def rows_of(found):
    return list(map(InputRecord, *found)) if isinstance(found, InputColumns) else [found]


def _one_by_one(cut):
    return lambda *arguments, **options: (
        row for found in cut(*arguments, **options) for row in rows_of(found)
    )


lines_with_keys = _one_by_one(input_format.lines_with_keys)
read_json_lines = _one_by_one(json_lines.read_json_lines)


class InputFormat(input_format.InputFormat):
    records = _one_by_one(input_format.InputFormat.records)
