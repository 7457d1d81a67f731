"""The orders that the loads write and read. They come from a seed, so every turn of a size has the same ones."""

import csv
import io
import json
import random
from functools import cache

_COMPACT = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_CITIES = "Prague", "São Paulo", "Zürich", "Kraków", "東京", "New York", "Αθήνα", "Oslo"
_WORDS = [
    "leave",
    "at",
    "the",
    "door,",
    "fragile",
    '"gift"',
    "bitte",
    "läuten",
    "第二",
    "floor",
    "a\\b",
    "42",
]
_FIELDS = {
    "id": ("long", "int64"),
    "customer": ("string", "string"),
    "city": ("string", "string"),
    "article": ("string", "string"),
    "quantity": ("int", "int32"),
    "price": ("double", "double"),
    "paid": ("boolean", "bool"),
    "weight": ("long", "int64"),
    "note": ("string", "string"),
}
"""The type of each field in Avro and in Protobuf."""
AVRO_SCHEMA = json.dumps(
    {
        "type": "record",
        "name": "Order",
        "fields": [{"name": name, "type": kind} for name, (kind, _) in _FIELDS.items()],
    }
)
PROTOBUF_SCHEMA = 'syntax = "proto3";\nmessage Order {\n%s}\n' % "".join(  # noqa: UP031
    f"  {kind} {name} = {number};\n" for number, (name, (_, kind)) in enumerate(_FIELDS.items(), 1)
)


def _order(number, chance):
    words = 1 + int(chance.expovariate(1 / 10))
    return {
        "id": number,
        "customer": f"customer-{chance.randrange(5000)}",
        "city": chance.choice(_CITIES),
        "article": chance.randbytes(chance.randint(3, 12)).hex(),
        "quantity": chance.randint(1, 500),
        "price": round(chance.uniform(0.5, 2000), 2),
        "paid": chance.random() < 0.7,
        "weight": chance.randrange(10 ** chance.randint(1, 10)),
        "note": " ".join(chance.choices(_WORDS, k=words)),
    }


@cache
def orders(count):
    """Dicts with nine fields, whose `id` counts from 0. As JSON, they have about 210 bytes on average."""
    chance = random.Random(count)
    return [_order(number, chance) for number in range(count)]


def as_json(value):
    return _COMPACT.encode(value).encode()


@cache
def records(count):
    """The key and the value of each order."""
    return [(order["customer"].encode(), as_json(order)) for order in orders(count)]


def values(count):
    return [value for _, value in records(count)]


def text_of(size, seed):
    """A line of that many bytes."""
    return random.Random(seed).randbytes(size).hex()[:size].encode()


def as_lines(lines):
    return b"".join(line + b"\n" for line in lines)


def cells_of(order):
    """An order as a row of CSV has it."""
    return {name: cell if isinstance(cell, str) else json.dumps(cell) for name, cell in order.items()}


def as_csv(count):
    text = io.StringIO()
    writer = csv.DictWriter(text, list(_FIELDS))
    writer.writeheader()
    writer.writerows(map(cells_of, orders(count)))
    return text.getvalue().encode()
