"""Encodes and decodes Raft messages as protobuf (`proto/odradek/proto/v1/raft.proto`).

Each class of `core/messages` has a protobuf message of the same name and fields, or the import fails. `sender` and `to`
are not sent: they come from the stream, and so cannot be forged. Tuples and sets are repeated fields, structures are
nested messages, and `None` is an absent field. Two encoded batches of one sender may be concatenated.

The functions are generated as text and compiled at import, because closures over the fields took two to five times as
long. Measured: 2 to 3 us of CPU to write an entry or a heartbeat, 2 to 5 us to read one.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import asdict, fields, is_dataclass
from types import NoneType, UnionType
from typing import Any, Final, NamedTuple, TypeVar, Union, get_args, get_origin, get_type_hints

from google.protobuf.message import DecodeError

from odradek.proto.v1 import raft_pb2
from odradek.raft.core.messages import Message
from odradek.raft.ports import Batch
from odradek.raft.transport.handshake import HandshakeRequest, HandshakeResponse

MESSAGE_BYTES_MAX: Final = 128
"""An upper bound for the encoded size of a Raft message, not counting its entries and other variable-length values."""
REPEATED_BYTES_MAX: Final = 16 * 1024
"""Both ends remember batches up to this size with their encoding, because idle nodes repeat them."""
_ITEM_BYTES_MAX: Final = 48
"""An upper bound for the encoded overhead of an item of a repeated field, or of a nested structure."""
_ENVELOPE: Final = ("sender", "to")
_PLAIN: Final = (int, bool, str, bytes)
_T = TypeVar("_T", HandshakeRequest, HandshakeResponse)


class MalformedBatchError(ValueError):
    """A peer sent bytes that are not the protobuf message expected at this point of the stream."""


class _Kind(NamedTuple):
    """The generated functions for one class of Raft messages, and its `case` in the `oneof` of RaftMessage."""

    case: str
    write: Callable[[Message, Any], None]
    """Fills a protobuf message from a Raft message."""
    read: Callable[[int, int, Any], Message]
    """Builds a Raft message from the sender, the receiver and a protobuf message."""
    weigh: Callable[[Message], int]


def encode_batch(batch: Batch) -> bytes:
    request = raft_pb2.ExchangeRequest()
    add = request.batch.messages.add
    for group_id, message in batch:
        kind = _KINDS[type(message)]
        kind.write(message, getattr(add(group_id=group_id), kind.case))
    return request.SerializeToString()


def decode_batch(data: bytes, sender: int, to: int) -> list[tuple[int, Message]]:
    """Decode a batch of Raft messages from node `sender`. Message types of a later release are skipped. Raises
    MalformedBatchError."""
    try:
        request = raft_pb2.ExchangeRequest.FromString(data)
    except DecodeError as error:
        raise MalformedBatchError(str(error)) from error
    if not request.HasField("batch"):
        raise MalformedBatchError("a batch was expected")
    batch = []
    try:
        for item in request.batch.messages:
            case = item.WhichOneof("kind")
            if case is not None:
                batch.append((item.group_id, _BY_CASE[case].read(sender, to, getattr(item, case))))
    except ValueError as error:  # a class refuses its values
        raise MalformedBatchError(str(error)) from error
    return batch


def weigh(message: Message) -> int:
    """Return an upper bound for the bytes that `message` takes in a batch."""
    return MESSAGE_BYTES_MAX + _KINDS[type(message)].weigh(message)


def encode_handshake(handshake: HandshakeRequest) -> bytes:
    return raft_pb2.ExchangeRequest(handshake=_to_proto(handshake)).SerializeToString()


def decode_handshake(data: bytes) -> HandshakeRequest:
    """Decode the first ExchangeRequest of a stream. Raises MalformedBatchError."""
    try:
        request = raft_pb2.ExchangeRequest.FromString(data)
    except DecodeError as error:
        raise MalformedBatchError(str(error)) from error
    if not request.HasField("handshake"):
        raise MalformedBatchError("a handshake was expected")
    return _from_proto(HandshakeRequest, request.handshake)


def _to_proto(value: HandshakeRequest) -> raft_pb2.HandshakeRequest:
    return raft_pb2.HandshakeRequest(**{field.name: getattr(value, field.name) for field in fields(value)})


def _from_proto(cls: type[_T], message: object) -> _T:
    return cls(**{field.name: getattr(message, field.name) for field in fields(cls)})


def encode_handshake_response(response: HandshakeResponse) -> bytes:
    """Encode the first ExchangeResponse of a stream."""
    body = raft_pb2.HandshakeResponse(**asdict(response))
    return raft_pb2.ExchangeResponse(handshake=body).SerializeToString()


def decode_handshake_response(data: bytes) -> HandshakeResponse:
    """Decode the first ExchangeResponse of a stream. Raises MalformedBatchError."""
    try:
        response = raft_pb2.ExchangeResponse.FromString(data)
    except DecodeError as error:
        raise MalformedBatchError(str(error)) from error
    if not response.HasField("handshake"):
        raise MalformedBatchError("a handshake was expected")
    return _from_proto(HandshakeResponse, response.handshake)


# -- the codec, derived once at import


def _derive_kinds(classes: Sequence[type]) -> dict[type, _Kind]:
    """Generate the codec of each class. Raises TypeError if the classes and the schema disagree."""
    cases = {field.name for field in raft_pb2.RaftMessage.DESCRIPTOR.oneofs_by_name["kind"].fields}
    kinds = {cls: _derive_kind(cls) for cls in classes}
    if cases != {kind.case for kind in kinds.values()}:
        raise TypeError(f"classes {sorted(kind.case for kind in kinds.values())}, but schema {sorted(cases)}")
    return kinds


def _derive_kind(cls: type) -> _Kind:
    source = _CodecSource()
    lines = source.writing(cls, "value", "body", _ENVELOPE) or ["pass"]
    values = source.reading(cls, "body", _ENVELOPE)
    text = "\n".join(
        [
            "def write(value, body):",
            *(f"    {line}" for line in lines),
            "def read(sender, to, body):",
            f"    return {source.named(cls)}({', '.join([*_ENVELOPE, *values])})",
            "def weigh(value):",
            f"    return {' + '.join(source.weighing(cls, 'value', _ENVELOPE)) or '0'}",
        ]
    )
    made: dict[str, Any] = dict(source.names)
    exec(compile(text, f"<codec of {cls.__name__}>", "exec"), made)
    case = re.sub(r"(?<!^)(?=[A-Z])", "_", cls.__name__).lower()
    return _Kind(case, made["write"], made["read"], made["weigh"])


class _CodecSource:
    """Generates the source text of the codec for one message class. `names` are the classes that the text uses."""

    def __init__(self) -> None:
        self.names: dict[str, type] = {}
        self._variables = 0

    def named(self, cls: type) -> str:
        assert self.names.setdefault(cls.__name__, cls) is cls, f"two classes are named {cls.__name__}"
        return cls.__name__

    def writing(self, cls: type, value: str, body: str, omit: Sequence[str] = ()) -> list[str]:
        """Statements that fill the protobuf message `body` from `value`."""
        lines = []
        for name, kind in _fields(cls, omit):
            lines += self._writing_field(kind, f"{value}.{name}", f"{body}.{name}")
        return lines

    def reading(self, cls: type, body: str, omit: Sequence[str] = ()) -> list[str]:
        """Return the source expressions that read each constructor argument from a protobuf message."""
        return [self._reading_field(kind, body, name) for name, kind in _fields(cls, omit)]

    def weighing(self, cls: type, value: str, omit: Sequence[str] = ()) -> list[str]:
        """Return the source expressions whose sum bounds the size of a message's variable-length values."""
        terms = []
        for name, kind in _fields(cls, omit):
            terms += self._weighing_field(kind, f"{value}.{name}")
        return terms

    def _writing_field(self, kind: Any, value: str, body: str) -> list[str]:
        if kind in _PLAIN:
            return [f"{body} = {value}"]
        if (inner := _optional(kind)) is not None:
            return [f"if {value} is not None:", *_indented(self._writing_field(inner, value, body))]
        if (inner := _repeated(kind)) is None:
            return [f"{body}.SetInParent()", *self.writing(kind, value, body)]
        values = f"sorted({value})" if get_origin(kind) is frozenset else value
        if inner in _PLAIN:
            return [f"{body}.extend({values})"]
        item, add, target = self._variable("item"), self._variable("add"), self._variable("target")
        loop = [f"{target} = {add}()", *self.writing(inner, item, target)]
        return [f"{add} = {body}.add", f"for {item} in {values}:", *_indented(loop)]

    def _reading_field(self, kind: Any, body: str, name: str) -> str:
        value = f"{body}.{name}"
        if kind in _PLAIN:
            return value
        if (inner := _optional(kind)) is not None:
            return f"({self._reading_field(inner, body, name)} if {body}.HasField({name!r}) else None)"
        if (inner := _repeated(kind)) is None:
            return f"{self.named(kind)}({', '.join(self.reading(kind, value))})"
        make = "frozenset" if get_origin(kind) is frozenset else "tuple"
        if inner in _PLAIN:
            return f"{make}({value})"
        item = self._variable("item")
        return f"{make}([{self.named(inner)}({', '.join(self.reading(inner, item))}) for {item} in {value}])"

    def _weighing_field(self, kind: Any, value: str) -> list[str]:
        if kind in (bytes, str):
            return [f"len({value})" if kind is bytes else f"len({value}.encode())"]
        if kind in _PLAIN:
            return []
        if (inner := _optional(kind)) is not None:
            terms = self._weighing_field(inner, value)
            return [f"(0 if {value} is None else {' + '.join(terms)})"] if terms else []
        if (inner := _repeated(kind)) is None:
            return [str(_ITEM_BYTES_MAX), *self.weighing(kind, value)]
        item = self._variable("item")
        terms = self._weighing_field(inner, item) if inner in _PLAIN else self.weighing(inner, item)
        each = f"{_ITEM_BYTES_MAX} * len({value})"
        return [each, f"sum([{' + '.join(terms)} for {item} in {value}])"] if terms else [each]

    def _variable(self, name: str) -> str:
        self._variables += 1
        return f"{name}_{self._variables}"


def _fields(cls: type, omit: Sequence[str] = ()) -> list[tuple[str, Any]]:
    """Return a class's field names and types in constructor order, after checking them against the protobuf schema."""
    ordered = [field.name for field in fields(cls)] if is_dataclass(cls) else getattr(cls, "_fields", ())
    names = [name for name in ordered if name not in omit]
    counterpart = getattr(raft_pb2, cls.__name__, None)
    known = {field.name for field in counterpart.DESCRIPTOR.fields} if counterpart is not None else set()
    if known != set(names):
        raise TypeError(f"{cls.__name__} has {sorted(names)}, but in the schema it has {sorted(known)}")
    hints = get_type_hints(cls)
    return [(name, hints[name]) for name in names]


def _optional(kind: Any) -> Any:
    """Return X for the type `X | None`, otherwise None."""
    if get_origin(kind) not in (Union, UnionType):
        return None
    (inner,) = [option for option in get_args(kind) if option is not NoneType]
    return inner


def _repeated(kind: Any) -> Any:
    """Return X for the types `tuple[X, ...]` and `frozenset[X]`, otherwise None."""
    if (get_origin(kind) is tuple and get_args(kind)[1:] == (Ellipsis,)) or get_origin(kind) is frozenset:
        return get_args(kind)[0]
    return None


def _indented(lines: Sequence[str]) -> list[str]:
    return [f"    {line}" for line in lines]


_KINDS: Final = _derive_kinds(get_args(Message))
_BY_CASE: Final = {kind.case: kind for kind in _KINDS.values()}
