"""`json_as`, which builds a reader for a type from the readers of its parts."""

from __future__ import annotations

import dataclasses
import json
import logging
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from decimal import Decimal
from enum import Enum, Flag
from functools import lru_cache, partial
from types import NoneType
from typing import Any, Final, Literal, NotRequired, Required, TypeVar, get_args, get_origin, overload

from odradek.client.json_types import values
from odradek.client.json_types.constructors import DataclassConstructor
from odradek.client.json_types.fit import Fit, Reader, with_floats
from odradek.client.json_types.framing import without_schema_id
from odradek.client.json_types.hints import field_hints, members_of, name_of, unwrapped
from odradek.client.json_types.model_schemas import model_reader
from odradek.client.json_types.models import is_model, read_model
from odradek.client.json_types.objects import ObjectField, ObjectReader, read_named_tuple, read_or_leave_out
from odradek.client.json_types.subclasses import SubclassReader
from odradek.client.json_types.text import string_form_of
from odradek.client.json_types.unions import UnionMember, read_union
from odradek.client.json_types.writing import CACHED_CLASSES, unchecked_json

T = TypeVar("T")
_COLLECTIONS: Final[Mapping[Any, type]] = {
    list: list,
    Sequence: list,
    set: set,
    frozenset: frozenset,
    Set: frozenset,
}
_WARNINGS_REMEMBERED: Final = 256

log = logging.getLogger(__name__)


@overload
def json_as(kind: type[T]) -> Callable[[bytes], T]: ...
@overload
def json_as(kind: Any) -> Callable[[bytes], Any]: ...
def json_as(kind: Any) -> Callable[[bytes], Any]:
    """Return a deserializer that reads JSON as `kind`, such as a dataclass, a pydantic model or a union of them.

    `kind` and its fields may be str, int, float, bool, None, Any, datetime, date, time, timedelta, UUID, Decimal,
    enums, literals, lists, sets, tuples, dicts, unions, dataclasses, typed dicts, named tuples and models. `json_as`
    raises TypeError for another type, and for a union such as `UUID | str`, whose members JSON cannot tell apart.

    The deserializer ignores unknown fields. It raises ValueError, with the path of the field, for a missing field or a
    value of the wrong type. Of a union it takes the member whose fields fit best, and raises ValueError if several
    write the same fields: give each of them a `Literal` field then. Inside a model, pydantic's own rules apply.

    The best fit is the member that ignores the fewest fields, then the one that needs the fewest defaults, and then the
    one with the exact types. Times and durations are read from ISO 8601, and never from a number, which has no unit.
    A dataclass's field is read as the subclass that has written it, if that adds fields and the reader has imported it.

    The id of a JSON Schema before the JSON, as in Confluent's wire format, is skipped.
    """
    if is_model(kind):
        return partial(_deserialize_model, kind)
    readers = _Readers()
    read = readers.of(kind)
    if isinstance(read, SubclassReader):  # the program has asked for this very class
        read = read.as_declared
    parse_float = _exact_number if readers.has_decimals else None
    name = name_of(kind)

    def deserialize(data: bytes) -> Any:
        fit = Fit()
        made = read(json.loads(without_schema_id(data), parse_float=parse_float), name, fit)
        if fit.problems:
            _, message = fit.problems[0]
            raise ValueError(message)
        if fit.doubt:
            raise ValueError(fit.doubt)
        if fit.guess:
            _warn_once(fit.guess)
        return made

    return deserialize


deserializer_of: Final = lru_cache(CACHED_CLASSES)(json_as)


def _deserialize_model(kind: Any, data: bytes) -> Any:
    return model_reader(kind)(without_schema_id(data))


@lru_cache(maxsize=_WARNINGS_REMEMBERED)
def _warn_once(guess: str) -> None:
    log.warning("%s", guess)


def _exact_number(text: str) -> Decimal:
    try:
        return Decimal(text)
    except ArithmeticError:
        raise ValueError(f"the number {text:.80} is out of range") from None


class _Readers:
    """Builds the readers for one call of `json_as`."""

    def __init__(self) -> None:
        self.has_decimals = False
        """Whether the type has a Decimal, so that the numbers of the JSON must not be parsed as floats."""
        self._begun: list[Any] = []
        """The types met so far. A list, because a hint need not be hashable."""
        self._built: dict[int, Reader] = {}
        """The readers, by their type's index in `_begun`."""

    def of(self, hint: Any) -> Reader:
        """Return the reader of a type. Raises TypeError."""
        if hint in self._begun:
            index = self._begun.index(hint)
            # A type that contains itself has no reader yet.
            return self._built.get(index) or (lambda value, at, fit: self._built[index](value, at, fit))
        index = len(self._begun)
        self._begun.append(hint)
        members = members_of(hint)
        self._built[index] = self._of_union(members) if len(members) > 1 else self._of_one(members[0])
        return self._built[index]

    def _of_union(self, members: list[Any]) -> Reader:
        texts = [one for one in members if isinstance(one, type) and string_form_of(one)]
        if texts and str in members:
            raise TypeError(
                f"json_as cannot tell {name_of(texts[0])} from str, because JSON has a string for both: "
                "declare one of them, or a field for each"
            )
        if NoneType in members:
            others = [one for one in members if one is not NoneType]
            read = self._of_union(others) if len(others) > 1 else self.of(others[0])
            return partial(values.read_optional, read)
        return partial(read_union, [UnionMember(name_of(one), self.of(one)) for one in members])

    def _of_one(self, hint: Any) -> Reader:
        origin = get_origin(hint) or hint
        arguments = get_args(hint)
        if hint is Any:
            return self._read_any
        if origin is Literal:
            return _choice_reader(arguments)
        if origin in _COLLECTIONS:
            item = self.of(arguments[0] if arguments else Any)
            return partial(values.read_collection, _COLLECTIONS[origin], item)
        if origin is tuple:
            return self._of_tuple(arguments or (Any, ...))
        if origin in (dict, Mapping):
            return self._of_dict(*(arguments or (str, Any)))
        if isinstance(origin, type) and (read := self._of_value(origin) or self._of_object(origin, hint)):
            has_subclasses = hint is origin and (is_model(origin) or dataclasses.is_dataclass(origin))
            return SubclassReader(origin, read, deserializer_of) if has_subclasses else read
        raise TypeError(
            f"json_as cannot make {hint!r} of JSON: use a pydantic model, or your own deserializer"
        )

    def _read_any(self, value: Any, at: str, fit: Fit) -> Any:
        return with_floats(value) if self.has_decimals else value

    def _of_tuple(self, arguments: tuple[Any, ...]) -> Reader:
        if arguments[-1] is ...:
            return partial(values.read_collection, tuple, self.of(arguments[0]))
        return partial(values.read_tuple, [self.of(one) for one in arguments])

    def _of_dict(self, key: Any, item: Any) -> Reader:
        key_type = None if unwrapped(key) in (str, Any) else UnionMember(name_of(key), self.of(key))
        return partial(values.read_dict, key_type, self.of(item))

    def _of_value(self, kind: type) -> Reader | None:
        if kind in (str, int, bool, NoneType):
            return partial(values.read_exact, kind)
        if kind is float:
            return values.read_float
        if issubclass(kind, Flag):
            return partial(values.read_flags, kind, _choice_reader(list(kind)))
        if issubclass(kind, Enum):
            return _choice_reader(list(kind))
        if form := string_form_of(kind):
            self.has_decimals |= form.kind is Decimal
            return partial(values.read_text, kind, form)
        return None

    def _of_object(self, kind: Any, hint: Any) -> Reader | None:
        if is_model(kind):
            return partial(read_model, kind)
        if dataclasses.is_dataclass(kind):
            hints = field_hints(hint)
            constructor = DataclassConstructor(kind)
            fields = [
                self._dataclass_field(one, hints[one.name], one.name in constructor.required)
                for one in dataclasses.fields(kind)
            ]
            return ObjectReader(constructor.make, fields)
        if hasattr(kind, "__required_keys__"):
            hints = field_hints(hint)
            fields = [
                self._field(name, one, _is_required_key(kind, name, one)) for name, one in hints.items()
            ]
            return ObjectReader(dict, fields)
        if hasattr(kind, "_field_defaults"):
            defaults = kind._field_defaults
            hints = field_hints(hint)
            fields = [
                self._field(name, hints.get(name, Any), name not in defaults, defaults.get(name, ...))
                for name in kind._fields
            ]
            return partial(read_named_tuple, kind._fields, ObjectReader(kind, fields))
        return None

    def _field(self, name: str, hint: Any, is_required: bool, default: Any = ...) -> ObjectField:
        read = self.of(hint)
        if default is None:  # `note: str = None` writes null
            read = partial(values.read_optional, read)
        return ObjectField(name, read, is_required, is_tag=_is_tag(hint))

    def _dataclass_field(self, field: dataclasses.Field[Any], hint: Any, is_required: bool) -> ObjectField:
        if field.init or _is_tag(hint):
            return self._field(field.name, hint, is_required, field.default)
        return ObjectField(field.name, partial(read_or_leave_out, self._of_any_class(hint)), is_required)

    def _of_any_class(self, hint: Any) -> Reader | None:
        """Return the reader of a type, or None if JSON cannot hold the type."""
        known = len(self._begun)
        try:
            return self.of(hint)
        except (TypeError, NameError):
            del self._begun[known:]
            self._built = {index: read for index, read in self._built.items() if index < known}
            return None


def _is_tag(hint: Any) -> bool:
    return get_origin(unwrapped(hint)) is Literal


def _is_required_key(kind: Any, name: str, hint: Any) -> bool:
    # A typed dict does not see these markers in annotations that are strings.
    if get_origin(hint) in (Required, NotRequired):
        return get_origin(hint) is Required
    return name in kind.__required_keys__


def _choice_reader(meant: Sequence[Any]) -> Reader:
    choices = []
    for one in meant:
        with suppress(TypeError, ValueError):  # no message can have a value that JSON cannot represent
            choices.append(values.NamedValue(json.loads(unchecked_json(one)), one))
    return partial(values.read_choice, choices)
