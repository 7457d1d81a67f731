"""Messages outlast a release in their queues, and workers of two releases share a queue during a deployment.

The bytes here are those that 0.6.0 wrote for the values beside them. Never change them."""

import enum
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any, Generic, Literal, NamedTuple, NotRequired, TypedDict, TypeVar
from uuid import UUID, uuid4

import pydantic
import pytest

from odradek.client import json_as, json_serializer

T = TypeVar("T")
DAY = date(2026, 1, 31)
MOMENT = datetime(2026, 1, 31, 8, 0, 0, 123456, UTC)
EAST = timezone(timedelta(hours=5, minutes=30))

Colour = enum.Enum("Colour", {"RED": "red"})
Level = enum.Enum("Level", {"LOW": 1})
Corner = enum.Enum("Corner", {"TOP": (0, 1)})
Access = enum.Flag("Access", ["READ", "WRITE"])


@dataclass
class Placed:
    order: int
    type: Literal["placed"] = field(default="placed", init=False)


@dataclass
class Refunded:
    order: int
    amount: Decimal
    type: Literal["refunded"] = "refunded"


@dataclass
class Envelope(Generic[T]):
    event: T
    note: str | None = None
    remark: str = None


@dataclass(frozen=True, slots=True)
class Paid:
    cents: int
    event_id: UUID = field(init=False, default_factory=uuid4)


class Row(TypedDict):
    day: date
    rest: NotRequired["Row"]


class Point(NamedTuple):
    x: int
    y: float = 0.5


class Upload(pydantic.BaseModel):
    file_id: int = pydantic.Field(alias="fileId")
    path: PurePosixPath
    content: bytes
    at: datetime
    sizes: dict[int, Decimal] = {}
    note: str | None = None


class Image(pydantic.BaseModel):
    content: pydantic.Base64Bytes


@pydantic.dataclasses.dataclass
class Page:
    page_id: int = pydantic.Field(0, alias="pageId")


PAID = Paid(950)
object.__setattr__(PAID, "event_id", UUID(int=7))
UPLOAD = Upload(fileId=1, path="/a/b", content="é".encode(), at=MOMENT, sizes={2: "1.10"})

# fmt: off
STORED = [
    (Placed | Refunded, Refunded(7, Decimal("12.10")),
     '{"order":7,"amount":"12.10","type":"refunded"}'),
    (Envelope[list[Placed | Refunded]], Envelope([Placed(7)], "Zoë\n"),
     '{"event":[{"order":7,"type":"placed"}],"note":"Zoë\\n","remark":null}'),
    (Paid, PAID,
     '{"cents":950,"event_id":"00000000-0000-0000-0000-000000000007"}'),
    (Row, {"day": DAY, "rest": {"day": DAY}},
     '{"day":"2026-01-31","rest":{"day":"2026-01-31"}}'),
    (Point, Point(1),
     '[1,0.5]'),
    (Upload, UPLOAD,
     '{"fileId":1,"path":"/a/b","content":"é","at":"2026-01-31T08:00:00.123456Z","sizes":{"2":"1.10"},"note":null}'),
    (Envelope[Image], Envelope(Image(content=b"/wA=")),
     '{"event":{"content":"/wA="},"note":null,"remark":null}'),
    (Page, Page(pageId=3),
     '{"page_id":3}'),
    (list[datetime], [MOMENT, MOMENT.astimezone(EAST), datetime.combine(DAY, time(8))],
     '["2026-01-31T08:00:00.123456Z","2026-01-31T13:30:00.123456+05:30","2026-01-31T08:00:00"]'),
    (datetime, datetime(1890, 1, 31, 8, tzinfo=timezone(timedelta(minutes=53, seconds=28))),
     '"1890-01-31T08:00:00+00:53:28"'),
    (tuple[date, time, time], (date(1, 1, 1), time(8), time(8, 1, 2, 3000, UTC)),
     '["0001-01-01","08:00:00","08:01:02.003000Z"]'),
    (list[timedelta], [timedelta(0), timedelta(400), timedelta(1, 7384, 5), -timedelta(seconds=0.5)],
     '["PT0S","P1Y35D","P1DT2H3M4.000005S","-PT0.5S"]'),
    (list[Decimal], [Decimal("12.10"), Decimal("-1E+30"), Decimal("12345678901234567890.10")],
     '["12.10","-1E+30","12345678901234567890.10"]'),
    (tuple[Colour, Level, Corner, Literal[Colour.RED]], (Colour.RED, Level.LOW, Corner.TOP, Colour.RED),
     '["red",1,[0,1],"red"]'),
    (list[Access], [Access(0), Access.READ | Access.WRITE],
     '[0,3]'),
    (tuple[set[str], frozenset[int], tuple[int, ...]], ({"b", "c", "a"}, frozenset([9, 10]), (2, 1)),
     '[["a","b","c"],[10,9],[2,1]]'),
    (Envelope[tuple[int, int, float, bool]], Envelope((2**70, -(2**63) - 1, 0.1 + 0.2, True)),
     '{"event":[1180591620717411303424,-9223372036854775809,0.30000000000000004,true],"note":null,"remark":null}'),
    (Envelope[dict[int | None, dict[float, dict[bool, int]]]], Envelope({1: {1.5: {True: 1}}, None: {}}),
     '{"event":{"1":{"1.5":{"true":1}},"null":{}},"note":null,"remark":null}'),
    (dict[UUID, dict[date, dict[Decimal, int]]], {UUID(int=7): {DAY: {Decimal("1.10"): 1}}},
     '{"00000000-0000-0000-0000-000000000007":{"2026-01-31":{"1.10":1}}}'),
    (dict[Colour, dict[Level, dict[Access, int]]], {Colour.RED: {Level.LOW: {Access.WRITE: 1}}},
     '{"red":{"1":{"2":1}}}'),
    (Envelope[Any], Envelope({"a": [1, 1.5, None]}),
     '{"event":{"a":[1,1.5,null]},"note":null,"remark":null}'),
]
# fmt: on


@pytest.mark.parametrize(("kind", "value", "data"), STORED, ids=range(len(STORED)))
def test_a_stored_message_is_read_and_is_written_with_the_same_bytes(kind, value, data):
    read = json_as(kind)(data.encode())
    assert (read, type(read)) == (value, type(value))
    assert json_serializer(value) == json_serializer(read) == data.encode()
