"""Describes a type to pydantic, as a stand-in that reads the same JSON and makes the program's objects.

pydantic guesses in a union without a discriminator, and a program's dataclass cannot be given one from outside. So the
stand-in of a dataclass is a typed dict of its fields' stand-ins, which is passed to the class's constructor. A model
is read by its own rules: see `models`."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Flag
from functools import partial
from types import GenericAlias, NoneType
from typing import Annotated, Any, Final, Literal, NotRequired, Required, Union, get_args, get_origin

from pydantic import AfterValidator, Field, GetPydanticSchema, Json, Tag, TypeAdapter
from typing_extensions import TypedDict  # before Python 3.12, pydantic refuses that of `typing`

from odradek.client.json_types import hints, unions
from odradek.client.json_types.decimals import EXACT_DECIMAL
from odradek.client.json_types.models import checked_model
from odradek.client.json_types.subclasses import refusing_subclasses
from odradek.client.json_types.writing import field_names, plain

_DATE: Final = r"\d{4}-\d\d-\d\d"
_DURATION_WITHOUT_MONTHS: Final = r"^[+-]?P[^M]*(T.*)?$"
_union: Final[Any] = Union
_json: Final[Any] = Json


class StandIns:
    """Builds the stand-ins for one type and its parts."""

    def __init__(self, *, refuses_subclasses: bool) -> None:
        self._refuses_subclasses = refuses_subclasses
        self.inner_classes: list[type] = []
        """The dataclasses and models in whose place a message may have a subclass."""
        self._begun: list[Any] = []
        """The types met so far. A list, because a hint need not be hashable."""
        self._built: dict[int, Any] = {}
        """The stand-ins, by their type's index in `_begun`."""

    @property
    def has_decimals(self) -> bool:
        return Decimal in self._begun

    def of_message(self, hint: Any, name: str) -> Any:
        """Return the stand-in of a whole message. A program may name a base class, to read only its fields."""
        inner = hints.unwrapped(hint)
        return self._of_object(inner, name) if unions.shape_of(inner) == "object" else self.of(hint, name)

    def of(self, hint: Any, at: str) -> Any:
        """Return the stand-in of the type of the field `at`. Raises TypeError."""
        if hint not in self._begun:
            self._begun.append(hint)
            self._built[self._begun.index(hint)] = self._build(hint, at)
        index = self._begun.index(hint)
        if index in self._built:
            return self._built[index]
        return deferred(lambda: self._built[index])  # the type contains itself

    def _build(self, hint: Any, at: str) -> Any:
        members = hints.members_of(hint)
        if len(members) > 1:
            return self._of_union(members, at)
        if members[0] is not hint:
            return self.of(members[0], at)
        match unions.shape_of(hint):
            case "any":
                return Any
            case "object":
                return self._of_inner_object(hint, at)
            case "array":
                return self._of_array(hint, at)
            case "choice":
                return _of_choice(hint)
        return _of_single(hint, at)

    def _of_union(self, members: list[Any], at: str) -> Any:
        unions.refuse_confusable(members, at)
        classes = unions.objects_among(members)
        tried = [one for one in members if one not in classes[1:] and one is not NoneType]
        tried.sort(key=_rank)
        choices = [
            self._of_tagged(classes, at) if one in classes and len(classes) > 1 else self.of(one, at)
            for one in tried
        ]
        union = choices[0]
        if len(choices) > 1:
            labelled = (Annotated[one, Tag(hints.name_of(hint))] for one, hint in zip(choices, tried))
            union = Annotated[_union[*labelled], Field(union_mode="left_to_right")]
        return _union[union, None] if NoneType in members else union

    def _of_tagged(self, classes: list[Any], at: str) -> Any:
        tag = unions.tag_of(classes, at)
        return Annotated[_union[*(self._of_object(one, at) for one in classes)], Field(discriminator=tag)]

    def _of_array(self, hint: Any, at: str) -> Any:
        kind = hints.origin_of(hint)
        if hints.is_named_tuple(kind):
            items = [self._of_field(hint, name, kind._field_defaults.get(name, ...)) for name in kind._fields]
            lengths = range(len(items) - len(kind._field_defaults), len(items) + 1)
            tuples = _union[*(GenericAlias(tuple, tuple(items[:n])) for n in lengths)]
            return Annotated[tuples, AfterValidator(lambda values: kind(*values))]
        arguments = [one if one is ... else self.of(one, at) for one in get_args(hint)]
        return kind[*arguments] if arguments else hint

    def _of_inner_object(self, hint: Any, at: str) -> Any:
        stand_in = self._of_object(hint, at)
        if get_origin(hint) or field_names(hint) is None:
            return stand_in
        self.inner_classes.append(hint)
        return refusing_subclasses(hint, stand_in, at) if self._refuses_subclasses else stand_in

    def _of_object(self, hint: Any, at: str) -> Any:
        kind = hints.origin_of(hint)
        if hints.is_model(kind):
            return checked_model(kind)
        if dataclasses.is_dataclass(kind):
            constructor = _Constructor(kind)
            defaults = {field.name: field.default for field in dataclasses.fields(kind)}
            fields = {name: self._of_field(hint, name, default) for name, default in defaults.items()}
            return Annotated[
                _typed_dict(kind, fields, constructor.required), AfterValidator(constructor.make)
            ]
        if hints.is_typed_dict(kind):
            declared = hints.field_hints(hint)
            required = {name for name, one in declared.items() if _is_required_key(kind, name, one)}
            return _typed_dict(kind, {name: self._of_field(hint, name) for name in declared}, required)
        if len(get_args(hint)) != 2:
            return hint
        key, item = get_args(hint)
        return kind[self._of_key(key, at), self.of(item, at)]

    def _of_field(self, owner: Any, name: str, default: Any = ...) -> Any:
        stand_in = self.of(hints.field_hints(owner)[name], f"{hints.name_of(owner)}.{name}")
        return _union[stand_in, None] if default is None else stand_in  # `note: str = None` writes null

    def _of_key(self, hint: Any, at: str) -> Any:
        """JSON puts a key in quotes even if it is a number."""
        members = hints.members_of(hint)
        if not any(map(unions.is_quoted, members)):
            return _json[self.of(hint, at)]
        if not all(map(unions.is_quoted, members)):
            raise TypeError(f"{at} has keys of text and of other types, and JSON has a string for both")
        return self.of(hint, at)


def deferred(stand_in: Callable[[], Any]) -> Any:
    """Return a type that pydantic looks up when it builds the validator."""
    return Annotated[Any, GetPydanticSchema(lambda _, handler: handler.generate_schema(stand_in()))]


def _rank(member: Any) -> int:
    """Return a member's place in the order of trial. `Literal[1]` takes true too, and a float or a Decimal takes 1."""
    order = [bool, "choice", int, float, Decimal]
    kind = "choice" if unions.shape_of(member) == "choice" else member
    return order.index(kind) if kind in order else len(order)


def _typed_dict(kind: Any, fields: Mapping[str, Any], required: set[str]) -> Any:
    marked = {name: Required[one] if name in required else NotRequired[one] for name, one in fields.items()}
    return TypedDict(kind.__name__, marked)  # type: ignore[operator]


def _is_required_key(kind: Any, name: str, hint: Any) -> bool:
    # A typed dict does not see these markers in annotations that are strings.
    if get_origin(hint) in (Required, NotRequired):
        return get_origin(hint) is Required
    return name in kind.__required_keys__


class _Constructor:
    """Makes a dataclass of the values of its fields. Raises TypeError if its constructor needs more than these."""

    def __init__(self, kind: Any) -> None:
        self._kind = kind
        fields = dataclasses.fields(kind)
        self._keywords = {field.name: _keyword_of(kind, field.name) for field in fields if field.init}
        self._takes_all_by_name = all(self._keywords.get(field.name) == field.name for field in fields)
        # Ask the constructor instead of the fields, because a dataclass may have its own, with other defaults.
        signature = inspect.signature(kind)
        try:
            signature.bind(**dict.fromkeys(self._keywords.values()))
        except TypeError as error:
            raise TypeError(f"{kind.__name__} cannot be made of its fields: {error}") from None
        needed = {name for name, one in signature.parameters.items() if one.default is one.empty}
        self.required = {name for name, keyword in self._keywords.items() if keyword in needed}

    def make(self, values: dict[str, Any]) -> Any:
        if self._takes_all_by_name:
            return self._kind(**values)
        made = self._kind(**{self._keywords[name]: values[name] for name in values if name in self._keywords})
        for name in values.keys() - self._keywords.keys():  # the fields with `init=False`
            with suppress(AttributeError):  # a property without a setter
                object.__setattr__(made, name, values[name])  # also in a frozen class
        return made


def _keyword_of(kind: Any, name: str) -> str:
    """Return the name under which the constructor takes a field. That of a pydantic dataclass takes an alias."""
    field = getattr(kind, "__pydantic_fields__", {}).get(name)
    return getattr(field, "alias", None) or name


def _of_choice(hint: Any) -> Any:
    """Read an enum or a `Literal` from what is written for its values, which pydantic does only for some."""
    if isinstance(hint, type) and issubclass(hint, Flag):
        return Annotated[int, AfterValidator(partial(_flags, hint))]
    meant = unions.choices_of(hint)
    written = [plain(one) for one in meant]
    if all(one is other for one, other in zip(written, meant, strict=True)):
        return hint
    are_literals = all(isinstance(one, str | int) for one in written)
    read: Any = Literal[*written] if are_literals else Any
    return Annotated[read, AfterValidator(lambda value: meant[written.index(value)])]


def _flags(kind: type[Flag], value: int) -> Flag:
    if (flags := kind(value)).value != value:  # some classes drop unknown bits
        raise ValueError(f"{value} is not a valid {kind.__name__}")
    return flags


def _of_single(hint: Any, at: str) -> Any:
    if hint is bytes or hasattr(hint, "get_secret_value"):
        raise TypeError(f"{at} is declared as {hints.name_of(hint)}, which only a pydantic model can carry")
    if hint is Decimal:
        return EXACT_DECIMAL
    if isinstance(hint, type) and issubclass(hint, date):
        # pydantic would take "20260131" for seconds since 1970, and refuse an old offset such as +00:53:28. It also
        # does not recognise these classes once freezegun has replaced them.
        pattern = rf"^{_DATE}[Tt ]" if issubclass(hint, datetime) else rf"^{_DATE}$"
        return Annotated[str, Field(pattern=pattern), AfterValidator(partial(_from_iso, hint))]
    if hint is timedelta:  # pydantic would take a month for 30 days
        parse = TypeAdapter(timedelta).validate_strings
        return Annotated[
            str, Field(pattern=_DURATION_WITHOUT_MONTHS), AfterValidator(lambda text: parse(text))
        ]
    return hint


def _from_iso(kind: type[date], text: str) -> date:
    return kind.fromisoformat(text.partition("[")[0].upper())  # Java adds the zone's name in brackets
