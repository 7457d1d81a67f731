"""What `json_serializer` sends, and what it refuses."""

import html
import threading
import traceback
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from functools import cached_property
from typing import Annotated, Any, Generic, TypedDict, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from django.db.models import IntegerChoices
from django.utils.functional import lazystr
from pydantic import BaseModel, Field, SecretStr

from odradek.client import json_deserializer, json_serializer

T = TypeVar("T")
DAY = date(2026, 1, 31)
AUTUMN = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
SECRET = "hunter2"


def model(name, /, **fields):
    return pydantic.create_model(name, **fields)


def holding(hint, value, **options):
    return make_dataclass("Holder", [("it", hint, field(**options))])(value)


@dataclass(frozen=True)
class Step:
    order: int


class Skipped(Step):
    pass


@dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@dataclass
class Parsed:
    day: date

    def __post_init__(self):
        self.day = date.fromisoformat(self.day)


class Box(BaseModel, Generic[T]):
    item: T


class Guarded(BaseModel):
    name: str
    _lock = pydantic.PrivateAttr(default_factory=threading.Lock)
    _seen: int = 1
    _cache: int | None = None

    @cached_property
    def upper(self):
        return self.name.upper()


def guarded(seen):
    made = Guarded(name="a")
    made._seen, made._cache = seen, len(made.upper)
    return made


class Folder(BaseModel):
    children: list["Folder"] = []
    parent: "Folder | None" = Field(None, exclude=True)

    def model_post_init(self, _context):
        for child in self.children:
            child.parent = self


class Stars(IntegerChoices):
    ONE = 1


class Row(TypedDict):
    a: int
    b: int


Login = model("Login", token=(SecretStr | None, None))
Comment = model("Comment", text=(Annotated[str, pydantic.AfterValidator(html.escape)], ...))
Dotted = Annotated[date, pydantic.PlainSerializer(lambda day: day.strftime("%d.%m.%Y"))]
Masked = Annotated[str, Field(min_length=5), pydantic.PlainSerializer(lambda text: text[:2])]
REFUSED = [
    ("Price.cents", Price(3)),
    ("Parsed raises TypeError", Parsed("2026-01-31")),
    ("Holder.it cannot be read back", holding(int, SECRET)),
    ("Holder.it cannot be read back", holding(int, True)),
    ("Holder.it[1].order cannot", holding(list[Step], [Step(1), Step(None)])),
    ("Holder.it cannot be read back", holding(dict[str, int], {SECRET: "5"})),
    ("Holder.it would", holding(str, UUID(int=7))),
    ("Holder.it would", holding(float, 2**70 + 1)),
    ("Holder.it would", holding(Row, {"a": 1, "b": 2, "c": SECRET})),
    ("a key of Holder.it would", holding(dict[str, int], {1: 1})),
    ("Holder.it is a Skipped, and would be read as a Step", holding(Step, Skipped(1), compare=False)),
    ("Holder.it[...][0] is a Skipped", holding(dict[str, set[Step]], {SECRET: {Skipped(1)}})),
    ("Price.cents", holding(Any, [Price(3)])),
    ("Login.token is a secret", Login(token=SECRET)),
    ("Login.token is a secret", Box[Any](item=Login(token=SECRET))),
    ("Preset.token is a secret", model("Preset", token=(SecretStr, SecretStr(SECRET)))()),
    ("Keys.all", model("Keys", all=(set[SecretStr], ...))(all={SECRET})),
    ("Free.data", model("Free", data=(dict[str, Any], ...))(data={SECRET: [SecretStr(SECRET)]})),
    ("Box[Any].item", Box[Any](item=SECRET.encode())),
    ("Hidden.pin", model("Hidden", pin=(str, Field("", exclude=True)))(pin=SECRET)),
    ("Needed.pin", model("Needed", pin=(str, Field(exclude=True)), note=(str, SECRET))(pin=SECRET)),
    ("Guarded._seen", guarded(seen=2)),
    ("Sale.Day", model("Sale", day=(Dotted, Field(alias="Day")))(Day=DAY)),
    ("Card.number", model("Card", number=(Masked, ...))(number=SECRET)),
    ("Plan.step is a Skipped", model("Plan", step=(Step, ...))(step=Skipped(1))),
    ("Due.day", model("Due", day=(str | date, ...))(day=DAY)),
]


@pytest.mark.parametrize(("cause", "sent"), REFUSED, ids=[cause for cause, _ in REFUSED])
def test_an_object_that_would_change_is_refused_by_name_and_without_its_values(cause, sent):
    before = repr(sent)
    for value in (sent, {"all": [sent]}):
        with pytest.raises(TypeError, match=r"would not arrive as it was sent.*check=False") as raised:
            json_serializer(value)
        assert cause in str(raised.value)
        assert SECRET not in "".join(traceback.format_exception(raised.value))
        assert json_serializer(value, check=False)
    assert repr(sent) == before


def test_a_harmless_first_value_hides_no_later_change():
    for harmless, changed in (Price(0), Price(3)), (Comment(text="a"), Comment(text="Tom & Jerry")):
        json_serializer(harmless)
        with pytest.raises(TypeError, match="would not arrive"):
            json_serializer(changed)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize(
    "sent",
    [
        Folder(children=[Folder()]),
        guarded(seen=1),
        Box[Any](item={1: (DAY, uuid4(), {2, 10}), "step": Skipped(1)}),
        model("Boxed", box=(Box[int], ...))(box=Box[int](item=1)),
        model("Unvalidated", url=(pydantic.HttpUrl, "https://a.example"), wait=(timedelta, 30))(),
        model("Unused", pin=(str, Field("", exclude=True)))(),
        model("Loose", data=(pydantic.JsonValue, ...))(data={"a": [1]}),
        holding(dict, {DAY: Decimal(1)}),
        holding(set[datetime], {AUTUMN}),
        holding(Row, {"b": 2, "a": 1}),
        holding(tuple[float, Decimal, list[int]], (1, 0, (1, 2))),
    ],
    ids=lambda one: type(one).__name__,
)
def test_an_object_whose_json_has_all_its_data_is_sent(sent):
    assert isinstance(json_deserializer(json_serializer(sent)), dict)


def test_the_values_of_django_are_written():
    sent = [lazystr("a"), holding(str, lazystr("b")), holding(Stars, Stars.ONE), holding(int, Stars.ONE)]
    assert json_serializer(sent) == b'["a",{"it":"b"},{"it":1},{"it":1}]'


@pytest.mark.parametrize("check", [True, False])
@pytest.mark.parametrize(
    ("value", "cause"),
    [
        (Decimal("NaN"), "not a finite number"),
        (holding(float, float("nan")), "Holder.it .* not a finite number"),
        (Box[float](item=float("inf")), "item .* not a finite number"),
        ({"scans": [b""]}, r"value.scans\[0\]: Object of type bytes"),
        (holding(Any, [SecretStr(SECRET)]), r"Holder.it\[0\]: Object of type SecretStr"),
        ({"rows": iter([1])}, "value.rows: Object of type list_iterator"),
        ([object()], r"value\[0\]: Object of type object"),
        ({(1, 2): 3}, "tuple as a key"),
        ({Decimal(1): 1, "1": 2}, "two keys"),
    ],
)
def test_what_json_cannot_hold_is_refused(value, cause, check):
    with pytest.raises((TypeError, ValueError), match=cause):
        json_serializer(value, check=check)
