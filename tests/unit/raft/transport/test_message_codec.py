"""Every message survives the wire, whatever classes the core has; nonsense is refused."""

from dataclasses import dataclass
from typing import NamedTuple, get_args, get_type_hints

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.proto.v1 import raft_pb2
from odradek.raft.core.messages import AppendRequest, Heartbeat, Message, SnapshotChunk
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import Entry
from odradek.raft.transport import message_codec
from odradek.raft.transport.handshake import HandshakeRequest, HandshakeResponse
from odradek.raft.transport.message_codec import (
    MalformedBatchError,
    decode_batch,
    decode_handshake,
    decode_handshake_response,
    encode_batch,
    encode_handshake,
    encode_handshake_response,
    weigh,
)

SENDER, TO = 7, 9
NUMBERS = st.integers(0, 2**64 - 1)
NODES = st.frozensets(st.integers(0, 2**31 - 1), max_size=5)
ENTRIES = st.builds(Entry, NUMBERS, st.integers(0, 3), st.binary(max_size=200))
CONFIGURATIONS = st.builds(
    lambda incoming, outgoing, learners: Configuration(incoming, outgoing, learners - incoming),
    NODES.filter(bool),
    NODES,
    NODES,
)
VALUES = {
    int: NUMBERS,
    bool: st.booleans(),
    bytes: st.binary(max_size=500),
    Configuration: CONFIGURATIONS,
    tuple[Entry, ...]: st.lists(ENTRIES, max_size=4).map(tuple),
}


def messages_of(kind):
    values = {name: VALUES[hint] for name, hint in get_type_hints(kind).items()}
    return st.builds(kind, **values | {"sender": st.just(SENDER), "to": st.just(TO)})


MESSAGES = st.one_of([messages_of(kind) for kind in get_args(Message)])
BATCHES = st.lists(st.tuples(st.integers(0, 2**32 - 1), MESSAGES), max_size=6)


@pytest.mark.parametrize("kind", get_args(Message), ids=lambda kind: kind.__name__)
def test_every_class_survives(kind):
    @settings(max_examples=30)
    @given(messages_of(kind))
    def check(message):
        assert decode_batch(encode_batch([(3, message)]), SENDER, TO) == [(3, message)]

    check()


@pytest.mark.ci
@settings(max_examples=30)
@given(BATCHES.filter(bool), BATCHES.filter(bool))
def test_two_encodings_after_each_other_are_one(first, second):
    assert decode_batch(encode_batch(first) + encode_batch(second), SENDER, TO) == first + second


@given(st.integers(0, 2**32 - 1), MESSAGES)
def test_nothing_is_larger_than_its_weight(group_id, message):
    assert len(encode_batch([(group_id, message)])) <= weigh(message)


def test_many_small_parts_are_not_larger_than_their_weight():
    entries = (Entry(2**64 - 1, 3, b""),) * 1000
    nodes = frozenset(range(2**31 - 1000, 2**31))
    chunk = SnapshotChunk(SENDER, TO, 1, 2, 3, Configuration(nodes), 4, 5, b"")
    for message in (AppendRequest(SENDER, TO, 1, 2, 1, 2, entries), chunk):
        assert len(encode_batch([(0, message)])) <= weigh(message)


def test_the_weight_follows_the_data():
    entries = (Entry(1, 0, b"x" * 1000), Entry(1, 0, b"y" * 500))
    message = AppendRequest(SENDER, TO, 1, 2, 1, 2, entries)
    assert 1500 <= weigh(message) <= 1500 + message_codec.MESSAGE_BYTES_MAX + 2 * 64


def test_the_envelope_is_that_of_the_stream():
    claims = Heartbeat(sender=5, to=6, term=1, commit=0)
    assert decode_batch(encode_batch([(0, claims)]), SENDER, TO) == [(0, Heartbeat(SENDER, TO, 1, 0))]


def test_a_kind_of_a_newer_sender_is_left_out():
    # Field 900 of RaftMessage, which nobody has: an empty message.
    unknown = b"\xa2\x38\x00"
    known = encode_batch([(4, Heartbeat(SENDER, TO, 1, 0))])
    body = b"\x0a" + bytes([len(unknown)]) + unknown
    newer = b"\x12" + bytes([len(body)]) + body
    assert decode_batch(known + newer, SENDER, TO) == [(4, Heartbeat(SENDER, TO, 1, 0))]


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff\xff\xff",
        encode_handshake(HandshakeRequest(1, "", 1, 1, 2)),
        encode_batch([(1, Heartbeat(1, 2, 3, 4))])[:-1],
    ],
    ids=["empty", "noise", "handshake", "cut"],
)
def test_what_is_no_batch_is_refused(data):
    with pytest.raises(MalformedBatchError):
        decode_batch(data, SENDER, TO)


def test_a_value_that_its_class_refuses_is_malformed():
    request = raft_pb2.ExchangeRequest()
    request.batch.messages.add(group_id=1).snapshot_chunk.term = 1  # no voters in its configuration
    with pytest.raises(MalformedBatchError, match="at least one voter"):
        decode_batch(request.SerializeToString(), SENDER, TO)


@given(st.binary(max_size=300))
def test_noise_never_does_more_than_be_refused(data):
    for decode in (lambda data: decode_batch(data, SENDER, TO), decode_handshake, decode_handshake_response):
        try:
            decode(data)
        except MalformedBatchError:
            continue


def test_handshakes_survive():
    handshake = HandshakeRequest(
        1, "cluster", 1, 2**64 - 1, 2, "history", is_blank=True, host="h", port=65535
    )
    accepted = HandshakeResponse(1, "", 2, 0, "history")
    assert decode_handshake(encode_handshake(handshake)) == handshake
    assert decode_handshake_response(encode_handshake_response(accepted)) == accepted
    with pytest.raises(MalformedBatchError):
        decode_handshake(encode_batch([(0, Heartbeat(1, 2, 3, 4))]))
    with pytest.raises(MalformedBatchError):
        decode_handshake_response(b"")


# -- a class that the schema does not know cannot go unnoticed


@dataclass(frozen=True)
class Unheard:
    sender: int
    to: int
    term: int


@dataclass(frozen=True)
class _Renamed:
    sender: int
    to: int
    term: int
    commitment: int


class _Shape(NamedTuple):
    name: str
    text: str | None
    numbers: tuple[int, ...]


def test_a_class_without_counterpart_fails():
    with pytest.raises(TypeError, match="Unheard"):
        message_codec._derive_kinds([*get_args(Message), Unheard])


def test_a_field_without_counterpart_fails():
    _Renamed.__name__ = "Heartbeat"
    with pytest.raises(TypeError, match="commitment"):
        message_codec._derive_kind(_Renamed)


def test_a_message_of_the_schema_without_class_fails():
    with pytest.raises(TypeError, match="heartbeat"):
        message_codec._derive_kinds([kind for kind in get_args(Message) if kind is not Heartbeat])


def test_absence_of_a_value_is_a_value(monkeypatch):
    """No message has an optional field yet: the text for one is read here."""
    monkeypatch.setattr(message_codec, "_fields", lambda cls, omit=(): list(cls.__annotations__.items()))
    source = message_codec._CodecSource()
    assert source.writing(_Shape, "v", "b") == [
        "b.name = v.name",
        "if v.text is not None:",
        "    b.text = v.text",
        "b.numbers.extend(v.numbers)",
    ]
    assert source.reading(_Shape, "b")[1:] == [
        "(b.text if b.HasField('text') else None)",
        "tuple(b.numbers)",
    ]
