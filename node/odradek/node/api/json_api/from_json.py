"""Turns the JSON of a request into protobuf's encoding. Pure.

msgspec parses one object or list at a time, and leaves each of its members as `Raw` text. So the descriptor leads,
nothing is built that does not belong, and the JSON of a key or value keeps its exact bytes. Each such pass blocks the
event loop, which is why `serving` limits the body.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable
from functools import cache
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass
from msgspec import DecodeError, Raw, ValidationError
from msgspec.json import Decoder, encode

from odradek.common.slices import Steps
from odradek.common.text_files import MARK
from odradek.node.api.grpc.arguments import RECORDS_MAX
from odradek.node.api.grpc.paging import PAGE_SIZE_MAX
from odradek.node.api.grpc.refusal import invalid
from odradek.node.api.json_api import outline
from odradek.node.api.json_api.fields import JsonField, fields_of, members_of
from odradek.node.api.json_api.scalars import FieldError, conversion_of, unexpected
from odradek.node.gateway.browse.runs import HEADERS_MAX

ELEMENTS_MAX: Final = 100_000
"""The limit of each list or map that has none of its own."""
OWN_LIMITS: Final = {
    "odradek.v1.ListGroupLagsRequest.group_ids": PAGE_SIZE_MAX,
    "odradek.v1.PublishRequest.records": RECORDS_MAX,
    "odradek.v1.Record.headers": HEADERS_MAX,
}
ELEMENTS_IN_ALL_MAX: Final = 250_000
"""The limit of all lists and maps of a request together."""

_STEP_BYTES: Final = 4096
_ELEMENT_BYTES: Final = 64
"""A step converts about `_STEP_BYTES` of text, and each element counts this much more."""
_NULL: Final = Raw(b"null")
_LIST: Final = Decoder(list[Raw])
_MAP: Final = Decoder(dict[str, Raw])

_Member = tuple[JsonField, Callable[[Raw], Any] | None]
"""A field, and the conversion of its values if they are scalars."""


def to_protobuf(
    descriptor: Any, body: bytes | bytearray, elements_max: int = ELEMENTS_MAX, *, means_base64: bool = True
) -> Steps[bytes]:
    """Encode the message that `body` has as JSON. No text is the empty message. Raises StatusError.

    `elements_max` limits each list and map that has no limit of its own. Unless the client `means_base64`, a key or
    value in base64 must look like no word."""
    if body.startswith((b"\xff\xfe", b"\xfe\xff")):
        raise invalid("the request is in UTF-16: send it in UTF-8")
    if body.startswith(MARK.encode()):
        body = body[len(MARK.encode()) :]
    message = GetMessageClass(descriptor)()
    try:
        if body and not body.isspace():
            yield from _JsonReader(elements_max, means_base64).read(message, Raw(body))
    except FieldError as error:
        path = error.path.removeprefix(".")
        raise invalid(f"{path}: {error}", field=path) if path else invalid(str(error)) from None
    except (DecodeError, UnicodeDecodeError) as error:
        place = re.search(r"\(byte (\d+)\)", str(error))
        near = body[max(0, int(place[1]) - 16) : int(place[1]) + 8] if place else body[-24:]
        raise invalid(
            f"the request is not JSON in UTF-8: {error}, near {near.decode(errors='replace')!r}"
        ) from None
    except RecursionError:
        raise invalid(f"the JSON has more than {outline.DEPTH_MAX} levels: send it as text") from None
    yield
    return bytes(message.SerializeToString())


@cache
def _members_by_name(descriptor: Any, means_base64: bool) -> dict[str, _Member]:
    members: dict[str, _Member] = {}
    for field in members_of(descriptor):
        value = fields_of(field.type)[1] if field.is_map else field
        is_scalar = value.kind != "message" and value.format != "json"
        convert = conversion_of(value, means_base64=means_base64) if is_scalar else None
        members[field.name] = members[field.json_name] = field, convert
    return members


class _NameCheck:
    """Ends the parsing of an object at a name that is unknown or repeated. msgspec would keep the last of a name."""

    descriptor: Any
    unseen: dict[str, _Member]

    def check(self, _: type, name: str) -> str:
        if self.unseen.pop(name, None):
            return name
        if name in _members_by_name(self.descriptor, True):
            raise FieldError(f"{name} is given already")
        known = ", ".join(one.json_name for one in members_of(self.descriptor)) or "no fields"
        raise FieldError(f"unknown field {name[:100]!r}: {self.descriptor.name} has {known}")


class _JsonReader:
    """Fills the message of one request, within the limits of its lists. Raises FieldError.

    A list is counted when it is found, and converted later. So all headers of a Publish are counted first."""

    def __init__(self, elements_max: int, means_base64: bool) -> None:
        self._elements_max = elements_max
        self._means_base64 = means_base64
        self._elements_left = ELEMENTS_IN_ALL_MAX
        self._step_bytes = 0
        self._lists: deque[Steps[None]] = deque()
        self._names = _NameCheck()
        self._object = Decoder(dict[object, Raw], dec_hook=self._names.check)

    def read(self, message: Any, text: Raw) -> Steps[None]:
        try:
            yield from self._fill(message, message.DESCRIPTOR, text, "")
            while self._lists:
                yield from self._lists.popleft()
        finally:
            self._lists.clear()  # they refer to this reader

    def _fill(self, message: Any, descriptor: Any, text: Raw, path: str) -> Steps[None]:
        known = _members_by_name(descriptor, self._means_base64)
        self._names.descriptor = descriptor
        self._names.unseen = known.copy()
        try:
            members: dict[Any, Raw] = self._object.decode(text)
        except ValidationError:
            raise unexpected("an object", text) from None
        if len(text) > _STEP_BYTES:
            yield
        given: dict[int | str, str] = {}
        for name, value in members.items():
            field, convert = known[name]
            if value == _NULL and field.format != "json":
                continue
            try:
                if (earlier := given.setdefault(field.oneof or field.number, name)) != name:
                    raise FieldError(f"{earlier} is given already")
                if field.is_repeated:
                    limit = OWN_LIMITS.get(f"{descriptor.full_name}.{field.name}", self._elements_max)
                    elements = yield from self._elements(field, value, limit)
                    if elements:
                        values = getattr(message, field.name)
                        self._lists.append(self._add(values, field, convert, elements, f"{path}.{name}"))
                elif convert:
                    setattr(message, field.attribute, convert(value))
                elif field.format == "json":
                    setattr(message, field.attribute, (yield from _exact(value)))
                else:
                    getattr(message, field.name).SetInParent()
                    yield from self._fill(getattr(message, field.name), field.type, value, f"{path}.{name}")
            except FieldError as error:
                error.path = error.path or f"{path}.{name}"
                raise

    def _elements(self, field: JsonField, text: Raw, limit: int) -> Steps[Any]:
        """Parse a list or a map, and count its elements against `limit` and against that of the request."""
        is_too_long = False
        if len(text) > ELEMENTS_IN_ALL_MAX:  # it may have too many elements even to parse it
            data = bytes(text)
            if data.count(b",") > ELEMENTS_IN_ALL_MAX:
                is_too_long = yield from outline.has_more_than(limit, data)
            yield
        try:
            elements = () if is_too_long else (_MAP if field.is_map else _LIST).decode(text)
        except ValidationError:
            raise unexpected("an object" if field.is_map else "a list", text) from None
        if is_too_long or len(elements) > limit:
            raise FieldError(f"the list has more than {limit} elements: divide it among several calls")
        self._elements_left -= len(elements)
        if self._elements_left < 0:
            raise FieldError(
                f"the request's lists have more than {ELEMENTS_IN_ALL_MAX} elements in all: divide it into several"
            )
        return elements

    def _add(self, values: Any, field: JsonField, convert: Any, elements: Any, path: str) -> Steps[None]:
        to_key = field.is_map and conversion_of(fields_of(field.type)[0], means_base64=True)
        for place, text in elements.items() if to_key else enumerate(elements):
            self._step_bytes += _ELEMENT_BYTES + len(text)
            if self._step_bytes > _STEP_BYTES:
                self._step_bytes = 0
                yield
            try:
                if to_key:
                    values[to_key(Raw(encode(place)))] = convert(text)
                elif convert:
                    values.append(convert(text))
                else:
                    yield from self._fill(values.add(), field.type, text, f"{path}[{place}]")
            except FieldError as error:
                error.path = error.path or f"{path}[{encode(place).decode()[:100]}]"
                raise


def _exact(text: Raw) -> Steps[bytes]:
    """Return the JSON of a key or value as it was written, if a response could have it as JSON too."""
    data = bytes(text)
    if not data.isascii() and not (yield from outline.is_utf8(data)):
        raise FieldError("the JSON is not in UTF-8")
    if outline.may_exceed(data) and (excess := (yield from outline.excess_of(data))):
        raise FieldError(f"the JSON has {excess}: send it as text")
    return data
