"""Filters, sorts and pages a list as its query parameters ask, in time slices.

* `page` and `page_size` ask for one page, which comes in an object with the numbers of all.
* `name` keeps the items whose name contains a text, or with `use_regex=true` a pattern, in either case of letters.
  As in RabbitMQ, it applies only together with `page`.
* `sort` names a field, and `sort_reverse=true` reverses the order. The default order is RabbitMQ's.
* `columns` names the fields to keep. Here and in `sort`, a dot leads into an object, as in `arguments.x-queue-type`.

A list holds only references to records. The JSON of an item is made when the client is ready to read it.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from http import HTTPStatus
from operator import attrgetter, itemgetter
from typing import Any, Final, Generic, NamedTuple, TypeVar

from odradek.common.slices import Steps, in_order, run
from odradek.node.amqp.policies.patterns import NamePattern
from odradek.node.api.management.answer import LongAnswer, ShortAnswer, array_parts, encode
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import ManagementError, bad_request

PAGE_SIZE: Final = 100
PAGE_SIZE_MAX: Final = 500
_COLUMNS_MAX: Final = 200
_ITEM_BYTES: Final = 256
"""About what a list holds for each item until it is sent."""

T = TypeVar("T")
Fields = dict[str, Any]
Describe = Callable[[T], Fields]


class ItemKind(NamedTuple, Generic[T]):
    """How to list one kind of item."""

    place: Callable[[T], Any]
    """Gives the key of the default order."""
    prepare: Callable[[Sequence[T]], Awaitable[Describe[T]]]
    """Gathers what is needed to describe these items, such as the counts of queues."""
    name: Callable[[T], str] = attrgetter("name")


class _Page(NamedTuple):
    """The page that a client asks for. The first has the number 1."""

    number: int
    size: int


def plain_kind(place: Callable[[T], Any], describe: Describe[T]) -> ItemKind[T]:
    """Return a kind of item whose record has all its fields."""

    async def prepare(_: Sequence[T]) -> Describe[T]:
        return describe

    return ItemKind(place, prepare)


def one_item(call: ManagementCall, fields: Fields) -> ShortAnswer:
    return ShortAnswer(_chosen(fields, _columns_of(call)))


async def listed(call: ManagementCall, items: list[T], kind: ItemKind[T]) -> LongAnswer:
    """Answer with a list, or with one page of it. Raises ManagementError."""
    page = _page_of(call)
    columns = _columns_of(call)
    total_count = len(items)
    call.claim.hold(call.claim.size + total_count * _ITEM_BYTES)
    if is_search(call):
        items = await run(_with_name(call, items, kind))
    items = await run(in_order(items, kind.place))
    describe = None
    if sort := call.query.get("sort"):
        describe = await kind.prepare(items)
        items = await run(_sorted_by(sort.split("."), items, describe))
    if call.flag("sort_reverse"):
        items.reverse()
    shown = _items_on(page, items) if page else items
    describe = describe or await kind.prepare(shown)
    parts = array_parts(_chosen(describe(item), columns) for item in shown)
    if page is None:
        return LongAnswer(parts)
    numbers = {
        "filtered_count": len(items),
        "item_count": len(shown),
        "page": page.number,
        "page_count": -(-len(items) // page.size),
        "page_size": page.size,
        "total_count": total_count,
    }
    return LongAnswer(_page_parts(numbers, parts))


# -- pages


def _page_of(call: ManagementCall) -> _Page | None:
    if "page" not in call.query:
        return None
    page = _Page(_number(call, "page", 1), _number(call, "page_size", PAGE_SIZE))
    if page.number < 1 or not 1 <= page.size <= PAGE_SIZE_MAX:
        reason = f"page begins at 1, and page_size is 1 to {PAGE_SIZE_MAX}: not {page.number} and {page.size}"
        raise ManagementError(HTTPStatus.BAD_REQUEST, reason, name="invalid_pagination_parameters")
    return page


def _number(call: ManagementCall, name: str, default: int) -> int:
    text = call.query.get(name, str(default))
    if not re.fullmatch("-?[0-9]{1,18}", text):
        raise bad_request(f"{name} must be a whole number, not {text[:100]!r}")
    return int(text)


def _items_on(page: _Page, items: list[T]) -> list[T]:
    start = (page.number - 1) * page.size
    if page.number > 1 and start >= len(items):
        reason = f"Page out of range, page: {page.number} page size: {page.size}, len: {len(items)}"
        raise ManagementError(HTTPStatus.BAD_REQUEST, reason, name="page_out_of_range")
    return items[start : start + page.size]


def _page_parts(numbers: Fields, items: Iterator[str]) -> Iterator[str]:
    yield encode(numbers).removesuffix("}") + ',"items":'
    yield from items
    yield "}"


# -- names


def is_search(call: ManagementCall) -> bool:
    """Whether a list is filtered by name."""
    return "page" in call.query and bool(call.query.get("name"))


def _with_name(call: ManagementCall, items: list[T], kind: ItemKind[T]) -> Steps[list[T]]:
    is_wanted = _name_test(call)
    found = []
    for item in items:
        if is_wanted(kind.name(item)):
            found.append(item)
        yield
    return found


def _name_test(call: ManagementCall) -> Callable[[str], bool]:
    text = call.query["name"]
    if not call.flag("use_regex"):
        lower_text = text.lower()
        return lambda name: lower_text in name.lower()
    with suppress(ValueError):  # a pattern with lookarounds takes no flags, and so tells the cases apart
        return NamePattern(f"(?i){text}").is_in
    try:
        return NamePattern(text).is_in
    except ValueError as error:
        raise bad_request(f"name is no pattern that Odradek can use: {error}") from None


# -- fields


def _sorted_by(path: list[str], items: list[T], describe: Describe[T]) -> Steps[list[T]]:
    keyed = []
    for item in items:
        keyed.append((_sort_key(_value_at(path, describe(item))), item))
        yield
    keyed = yield from in_order(keyed, itemgetter(0))
    return [item for _, item in keyed]


def _sort_key(value: object) -> tuple[float, str]:
    """Put missing values first, then numbers, then texts and objects."""
    if value is None:
        return -float("inf"), ""
    if isinstance(value, int | float):
        return value, ""
    return float("inf"), value if isinstance(value, str) else encode(value)


def _value_at(path: list[str], fields: Fields) -> object:
    value: Any = fields
    for name in path:
        if not isinstance(value, dict):
            return None
        value = value.get(name)
    return value


def asks_for(call: ManagementCall, fields: Collection[str]) -> bool:
    """Whether the client wants one of these fields, or a part of one."""
    columns = _columns_of(call)
    return not columns or any(path[0] in fields for path in columns)


def _columns_of(call: ManagementCall) -> list[list[str]]:
    """Return the path of each field that the client wants. No path stands for all fields."""
    names = [one for one in call.query.get("columns", "").split(",") if one]
    if len(names) > _COLUMNS_MAX:
        raise bad_request(f"columns may name {_COLUMNS_MAX} fields")
    return [one.split(".") for one in names]


def _chosen(fields: Fields, columns: list[list[str]]) -> Fields:
    if not columns:
        return fields
    chosen = {}
    for name, value in fields.items():
        inner = [path[1:] for path in columns if path[0] == name]
        if [] in inner:
            chosen[name] = value
        elif inner and isinstance(value, dict):
            chosen[name] = _chosen(value, inner)
    return chosen
