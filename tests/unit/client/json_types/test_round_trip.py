import html
import itertools
import threading
import traceback
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import date, datetime, timedelta
from enum import Flag
from functools import cached_property
from typing import Annotated, Any, Generic, Literal, NamedTuple, NotRequired, TypedDict, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import AliasChoices, AliasGenerator, AliasPath, BaseModel, ConfigDict, Field, Json, SecretStr
from pydantic.alias_generators import to_camel

from odradek.client import json_as, json_deserializer, json_serializer

T = TypeVar("T")
DAY = date(2026, 1, 31)
BERLIN = ZoneInfo("Europe/Berlin")
Bound = TypeVar("Bound", bound="Purge")
SECRET = "hunter2"


def model(name, config=None, /, **fields):
    return pydantic.create_model(name, __config__=config, **fields)


@dataclass(frozen=True, slots=True)
class Paid:
    cents: int
    event_id: UUID = field(init=False, default_factory=uuid4)


@dataclass(frozen=True)
class PaidLate(Paid):
    days: int = 1


@dataclass
class Signup:
    password: InitVar[str]
    digest: str = field(init=False)
    tags: list[str] = field(default_factory=list)

    def __post_init__(self, password):
        self.digest = password[::-1]


@dataclass
class Mail:
    to: str
    sent_on: Any = field(init=False)

    def __post_init__(self):
        self.to = self.to.lower()
        self.sent_on = DAY


@pydantic.dataclasses.dataclass
class Page:
    page_id: int = Field(0, alias="pageId")


class Purge(BaseModel):
    dry_run: bool = Field(False, serialization_alias="dryRun")


class Square(BaseModel, extra="forbid", strict=True):
    day: date
    side: int = Field(serialization_alias="Side")

    @pydantic.computed_field(alias="Area")
    def area(self) -> int:
        return self.side**2


class OpenSquare(Square, extra="allow"):
    pass


class Guarded(BaseModel):
    name: str
    _lock = pydantic.PrivateAttr(default_factory=threading.Lock)
    _seen: int = 1

    @cached_property
    def upper(self):
        return self.name.upper()


class Tree(BaseModel):
    type: str = Field("", serialization_alias="Type")
    default: list["Tree"] = []


class Box(BaseModel, Generic[T]):
    item: T


class Wrapper(BaseModel, Generic[Bound]):
    event: Bound


class Access(Flag):
    READ = 1
    WRITE = 2


class Remark(NamedTuple):
    text: str = None


@dataclass
class Grant:
    access: Access
    remark: Remark
    note: str = None


@dataclass
class Receipt:
    payments: list[Paid]
    purge: Purge | None = None


class Express(Purge):
    hours: int


CAMEL = ConfigDict(alias_generator=AliasGenerator(serialization_alias=to_camel))
Opened = model("Opened", CAMEL, event_type=(Literal["opened"], "opened"))
Closed = model("Closed", CAMEL, event_type=(Literal["closed"], "closed"))
ARRIVING = [
    model("Either", event=(Opened | Closed, Field(discriminator="event_type")))(event=Closed()),
    Paid(950),
    PaidLate(950),
    Grant(Access.READ, Remark()),
    model("Loose", note=(str, None), purge=(Purge, None))(),
    Signup("abc"),
    Mail("Ann@example.org"),
    Page(pageId=3),
    Purge(dry_run=True),
    Square(day=DAY, side=2),
    OpenSquare(day=DAY, side=2, colour="red"),
    Tree(type="a", default=[Tree(type="b")]),
    Box[Purge](item=Purge(dry_run=True)),
    model("Read", size=(int, Field(0, validation_alias="Size")))(Size=3),
    model("Path", size=(int, Field(0, validation_alias=AliasPath("box", 0))))(box=[3]),
    model("Choice", size=(int, Field(0, validation_alias=AliasChoices("a", "b"))))(b=3),
    model("Camel", CAMEL, page_size=(int, 0))(page_size=3),
    model("Nested", all=(dict[str, list[Purge | int]], ...))(all={"a": [Purge(dry_run=True), 1]}),
    model("Parsed", numbers=(Json[list[int]], ...))(numbers="[1]"),
]


@pytest.mark.parametrize("sent", ARRIVING, ids=lambda one: type(one).__name__)
def test_an_object_arrives_as_it_was_sent(sent):
    kind = type(sent)
    assert json_as(kind)(json_serializer(sent)) == sent
    nested = {"all": [sent, 1]}
    assert json_as(dict[str, list[kind | int]])(json_serializer(nested)) == nested


@pytest.mark.parametrize("access", [Access(0), Access.READ | Access.WRITE])
def test_combined_flags_arrive(access):
    assert json_as(Access)(json_serializer(access)) == access
    with pytest.raises(ValueError, match="must be one of"):
        json_as(Access)(b"4")


def test_a_subclass_in_a_field_of_a_dataclass_is_known_by_its_fields():
    late = PaidLate(950, days=3)
    sent = Receipt([Paid(1), late], Express(hours=1))
    assert json_as(Receipt)(json_serializer(sent)) == sent
    assert json_as(Receipt | Grant)(json_serializer(sent)) == sent
    assert type(json_as(Paid)(json_serializer(late))) is Paid
    assert type(json_as(Paid | Grant)(json_serializer(late))) is Paid
    newer = b'{"payments":[{"cents":1,"event_id":"%s","days":"many"}]}' % late.event_id.hex.encode()
    assert type(json_as(Receipt)(newer).payments[0]) is Paid


def test_subclasses_with_the_same_fields_are_not_guessed(caplog):
    base = make_dataclass("Step", [("order", int)])
    kinds = [make_dataclass(name, [("reason", str)], bases=(base,)) for name in ("Held", "Dropped")]
    assert json_as(list[base])(json_serializer([kinds[0](1, "late")])) == [base(1)]
    assert "read as Step, but may be Held or Dropped" in caplog.text


@dataclass(frozen=True)
class Step:
    order: int


def step(name, *fields):
    return make_dataclass(name, fields, bases=(Step,), frozen=True)


class Steps(TypedDict):
    first: Step
    rest: NotRequired["Steps"]


Skipped, Timed = step("Skipped"), step("Timed", ("seconds", int))
Held, Dropped = step("Held", ("reason", str)), step("Dropped", ("reason", str))
Won, Tied = (step(name, ("result", Literal[name], name)) for name in ("Won", "Tied"))
Unreadable = step("Unreadable", ("key", UUID | str))


@pytest.mark.parametrize(
    ("hint", "harmless", "changed"),
    [
        (Step, Step(1), Skipped(1)),
        (Step | None, None, Held(1, "late")),
        (Step, Won(1), Unreadable(1, "a")),
        (list[Step], [Timed(1, 2), Tied(1)], [Timed(1, 2), Dropped(1, "late")]),
        (dict[str, frozenset[Step]], {}, {"a": frozenset([Skipped(1)])}),
        (Steps, {"first": Step(1)}, {"first": Step(1), "rest": {"first": Skipped(1)}}),
        (Step | Held, Held(1, "late"), Timed(1, 2)),
        (tuple[Step, Skipped], (Step(1), Skipped(2)), (Skipped(1), Skipped(2))),
        (list[Step] | Skipped, Skipped(1), [Skipped(1)]),
        (Box, Box[int](item=1), type("Crate", (Box,), {"__module__": __name__})(item=1)),
    ],
)
def test_a_subclass_that_would_be_read_as_another_class_is_refused(hint, harmless, changed):
    plan = make_dataclass("Plan", [("steps", hint)])
    assert json_as(plan)(json_serializer(plan(harmless))) == plan(harmless)
    assert json_as(plan)(json_serializer(plan(changed), check=False)) != plan(changed)
    with pytest.raises(TypeError, match=r"Plan.steps holds a \w+, which would be read as a (Step|Box)"):
        json_serializer(plan(changed))


def test_a_subclass_is_refused_once_another_one_has_its_fields():
    plan = make_dataclass("Plan", [("steps", Step)])
    kinds = [step("Paused", ("until", int))]
    json_serializer(plan(kinds[0](1, 2)))
    kinds.append(step("Delayed", ("until", int)))
    with pytest.raises(TypeError, match="holds a Paused"):
        json_serializer(plan(kinds[0](1, 2)))


def test_the_bytes_of_an_alias_stay_and_both_names_are_read():
    assert json_serializer(Purge(dry_run=True)) == b'{"dryRun":true}'
    assert json_as(Purge)(b'{"dry_run":true}').dry_run
    assert not Purge.model_validate_json(b'{"dryRun":true}').dry_run, "the class itself is unchanged"


def test_other_extra_fields_stay_forbidden():
    with pytest.raises(pydantic.ValidationError, match="for Square\ncolour"):
        json_as(Square)(b'{"day":"2026-01-31","side":1,"colour":"red"}')


def test_a_class_still_sets_the_field_that_a_message_lacks_or_has_with_another_type():
    @dataclass
    class Job:
        lock: threading.Event = field(init=False, default_factory=threading.Event)
        tries: int = field(init=False, default=0)

    for data in (b"{}", b'{"lock":1,"tries":"many"}'):
        job = json_as(Job)(data)
        assert (job.tries, type(job.lock)) == (0, threading.Event)
    assert json_as(Mail)(b'{"to":"ANN"}').to == "ann"


@dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@dataclass
class Tagged:
    tags: list[str]

    def __post_init__(self):
        self.tags.append("new")


@dataclass
class Scaled:
    factor: InitVar[int]

    def __post_init__(self, factor):
        self.scale = factor


@dataclass
class Stamped:
    stamp: UUID | str = field(init=False, default_factory=uuid4)


@dataclass
class Parsed:
    day: date

    def __post_init__(self):
        self.day = date.fromisoformat(self.day)


def guarded(seen):
    made = Guarded(name="a")
    made._seen = seen
    assert made.upper == "A"
    return made


Login = model("Login", token=(SecretStr | None, None))
Shipped, Lost = model("Shipped", order=(int, ...)), model("Lost", order=(int, ...))
Dotted = Annotated[date, pydantic.PlainSerializer(lambda day: day.strftime("%d.%m.%Y"))]
Doubled = Annotated[str, pydantic.AfterValidator(lambda text: text * 2)]
Masked = Annotated[str, Field(min_length=5), pydantic.PlainSerializer(lambda text: text[:2])]
REFUSED = {
    "Price.cents": Price(3),
    "Tagged.tags": Tagged([]),
    "Parsed raises TypeError": Parsed("2026-01-31"),
    "Scaled.scale": Scaled(2),
    "Stamped.stamp": Stamped(),
    "Login.token": Login(token=SECRET),
    "Key.data": model("Key", data=(pydantic.SecretBytes, ...))(data=SECRET.encode()),
    "Pin.code": model("Pin", code=(pydantic.Secret[int], ...))(code=1234),
    "Keys.all": model("Keys", all=(set[SecretStr], ...))(all={SECRET}),
    "Free.data": model("Free", data=(dict[str, Any], ...))(data={SECRET: [SecretStr(SECRET)]}),
    "Box[Any].item": Box[Any](item=SecretStr(SECRET)),
    "Login.token ": Box[Any](item=Login(token=SECRET)),
    "Users.all[1].token": model("Users", all=(list[Login], ...))(all=[Login(), Login(token=SECRET)]),
    "Hidden.pin": model("Hidden", pin=(str, Field("", exclude=True)))(pin=SECRET),
    "Needed.pin": model("Needed", pin=(str, Field(exclude=True)), note=(str, SECRET))(pin=SECRET),
    "Guarded._seen": guarded(seen=2),
    "Sale.day": model("Sale", day=(Dotted, Field(serialization_alias="Day")))(day=DAY),
    "Twice.text": model("Twice", text=(Doubled, ...))(text=SECRET),
    "Card.number": model("Card", number=(Masked, ...))(number=SECRET),
    "Plan.step": model("Plan", step=(Purge, ...))(step=Express(hours=1)),
    "News.event": model("News", event=(Shipped | Lost, ...))(event=Lost(order=1)),
    "Due.day": model("Due", day=(str | date, ...))(day=DAY),
    "Order.paid.event_id": model("Order", paid=(Paid, ...))(paid=Paid(950)),
}


@pytest.mark.parametrize("name", REFUSED)
def test_an_object_that_would_change_is_refused_by_name_and_without_its_values(name):
    sent = REFUSED[name]
    before = repr(sent)
    for value in (sent, {"all": [sent]}):
        with pytest.raises(TypeError, match="would not arrive as it was sent") as raised:
            json_serializer(value)
        assert name in str(raised.value)
        assert SECRET not in "".join(traceback.format_exception(raised.value))
        assert "json_serializer, check=False" in str(raised.value)
        assert json_serializer(value, check=False)
    assert repr(sent) == before


def test_a_secret_in_a_dataclass_is_refused_by_name():
    @dataclass
    class Account:
        tokens: list[SecretStr]

    with pytest.raises(TypeError, match=r"tokens\[0\]: .*SecretStr.*in a field of Account"):
        json_serializer(Account([SecretStr(SECRET)]))


def test_a_harmless_first_value_does_not_hide_a_change():
    @dataclass
    class Fee(Price):
        pass

    for harmless, changed in ((Fee(0), Fee(3)), (Login(), Login(token=SECRET)), (guarded(1), guarded(2))):
        json_serializer(harmless)
        with pytest.raises(TypeError, match="would not arrive"):
            json_serializer(changed)


@pytest.mark.parametrize(
    ("declared", "harmless", "changed"),
    [
        ((SecretStr, ...), "", SECRET),
        ((Annotated[float, pydantic.PlainSerializer(lambda number: round(number, 1))], ...), 1.5, 1.55),
        ((str, Field(default_factory=lambda: "a", exclude=True)), "a", "b"),
    ],
)
def test_a_validator_elsewhere_in_a_model_does_not_hide_a_later_change(declared, harmless, changed):
    stripped = Annotated[str, pydantic.AfterValidator(lambda text: text.strip())]
    kind = model("Form", name=(stripped, "a"), value=declared)
    json_serializer(kind(value=harmless))
    with pytest.raises(TypeError, match=r"Form\.value"):
        json_serializer(kind(value=changed))


def test_a_harmless_first_value_hides_no_later_change():
    @dataclass
    class Comment:
        text: str

        def __post_init__(self):
            self.text = html.escape(self.text)

    escaped = model("Comment", text=(Annotated[str, pydantic.AfterValidator(html.escape)], ...))
    for kind in (Comment, escaped):
        json_serializer(kind(text="hello"))
        with pytest.raises(TypeError, match=r"Comment\.text"):
            json_serializer(kind(text="Tom & Jerry"))


def test_a_field_that_cannot_be_copied_is_sent_with_a_warning(caplog):
    class Guarded(dict):
        def __init__(self, **items):
            super().__init__(items)
            self.lock = threading.Lock()

    @dataclass
    class Report:
        counts: Guarded

        def __post_init__(self):
            assert self.counts

    assert json_serializer(Report(Guarded(a=1))) == b'{"counts":{"a":1}}'
    assert "Report has a field that cannot be copied" in caplog.text


def test_a_generated_id_is_not_used_up_at_each_send():
    ids = itertools.count()

    @dataclass
    class Numbered:
        number: int = field(init=False, default_factory=ids.__next__)

    sent = Numbered()
    for _ in range(5):
        json_serializer(sent)
    assert next(ids) == 2


def test_a_verdict_that_rests_on_more_than_the_message_is_only_logged(caplog):
    taken = set()

    def claim(name):
        if name in taken:
            raise ValueError("taken")
        taken.add(name)
        return name

    @dataclass
    class Seat:
        name: str

        def __post_init__(self):
            claim(self.name)

    unique = model("Unique", name=(Annotated[str, pydantic.AfterValidator(claim)], ...))
    of_context = pydantic.AfterValidator(lambda name, info: info.context[name])
    scoped = model("Scoped", name=(Annotated[str, of_context], ...))
    for sent in (Seat("a"), unique(name="b"), scoped.model_validate({"name": "c"}, context={"c": "c"})):
        assert json_deserializer(json_serializer(sent)) == {"name": sent.name}
        assert caplog.messages[-1].startswith(type(sent).__name__)


def test_a_filled_private_cache_is_logged_once_and_stops_no_send(caplog):
    class Cached(BaseModel):
        _total: int | None = None
        _rates: dict[str, int] = {}

    sent = Cached()
    json_serializer(sent)
    for total in (0, 1):
        sent._total = sent._rates["a"] = total
        assert json_serializer(sent) == b"{}"
    assert [text.split()[0] for text in caplog.messages] == ["Cached._total", "Cached._rates"]


@dataclass
class Envelope(Generic[T]):
    event: T
    paid: Paid
    kind: Literal["envelope"] = field(init=False, default="envelope")


class Folder(BaseModel):
    children: list["Folder"] = []
    parent: "Folder | None" = Field(None, exclude=True)

    def model_post_init(self, _context):
        for child in self.children:
            child.parent = self


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize(
    "sent",
    [
        Folder(children=[Folder()]),
        guarded(seen=1),
        Box[Any](item={1: (DAY, uuid4(), {2, 3}), "purge": Purge(), "price": Mail("a")}),
        model("Boxed", box=(Box[int], ...))(box=Box[int](item=1)),
        model("Unvalidated", url=(pydantic.HttpUrl, "https://a.example"), wait=(timedelta, 30))(),
        model("Autumn", all=(set[datetime], ...))(all={datetime(2026, 10, 25, 2, 30, tzinfo=BERLIN)}),
        Wrapper(event=Express(hours=1)),
        model("Unused", pin=(str, Field("", exclude=True)))(),
        Envelope(DAY, PaidLate(1)),
    ],
    ids=lambda one: type(one).__name__,
)
def test_an_object_whose_json_has_all_its_data_is_sent(sent):
    assert isinstance(json_deserializer(json_serializer(sent)), dict)


FRAME = b"\0\0\0\0\7"


@pytest.mark.parametrize(
    ("read", "payload", "expected"),
    [
        (json_deserializer, b'{"a": 1}', {"a": 1}),
        (json_as(str), b'"key"', "key"),
        (json_as(int), b"42", 42),
        (json_as(Purge), b'{"dryRun":true}', Purge(dry_run=True)),
    ],
)
def test_the_id_of_a_json_schema_is_skipped(read, payload, expected):
    assert read(FRAME + payload) == expected


@pytest.mark.parametrize("read", [json_deserializer, json_as(int), json_as(Purge)])
@pytest.mark.parametrize("payload", [b"\6tea\2", b"\n12345", b"\0\x08\x01", b"\0" + b"1", b""])
def test_avro_and_protobuf_are_named(read, payload):
    with pytest.raises(ValueError, match=r"schema 7, and is not JSON: for Avro or Protobuf"):
        read(FRAME + payload)


@pytest.mark.parametrize("encoding", ["utf-16-be", "utf-32-be"])
def test_json_that_begins_with_a_zero_byte_is_still_read(encoding):
    assert json_deserializer('{"a":1}'.encode(encoding)) == {"a": 1}
