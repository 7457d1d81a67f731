"""The consistent-hash exchange gives each key to one destination, by weight, and moves few keys."""

from collections import Counter

import pytest

from odradek.node.amqp import arguments
from odradek.node.amqp.consistent_hash import HashedBindings
from odradek.node.amqp.errors import AmqpError
from odradek.node.metadata.amqp_tables import AmqpBindingRecord
from odradek.proto.amqp.tables import field_of, write_table

HASH = "x-consistent-hash"
KEYS = [f"customer-{number}" for number in range(3000)]


def table(values):
    return {name: field_of(value) for name, value in values.items()}


def hashed(weights, exchange_arguments=()):
    bindings = HashedBindings(write_table(table(dict(exchange_arguments))))
    for name, weight in weights.items():
        bindings.add(AmqpBindingRecord(destination=name, routing_key=str(weight)))
    return bindings


def destinations(weights, keys=KEYS):
    bindings = hashed(weights)
    return [one.destination for key in keys for one in bindings.matching([key], {}, {})]


def test_each_destination_gets_the_share_of_its_weight():
    counts = Counter(destinations({"a": 1, "b": 2, "c": 7}))
    assert counts == pytest.approx({"a": 300, "b": 600, "c": 2100}, abs=70)


@pytest.mark.ci
def test_a_hundred_equal_destinations_all_get_a_similar_share():
    counts = Counter(destinations({f"queue.{number}": 10 for number in range(100)}))
    assert len(counts) == 100
    assert 12 <= min(counts.values()) <= max(counts.values()) <= 52


def test_only_the_keys_of_a_destination_move_when_it_comes_or_goes():
    without = destinations({"a": 1, "c": 3})
    with_it = destinations({"c": 3, "b": 2, "a": 1})
    assert {new for old, new in zip(without, with_it) if old != new} == {"b"}


def test_the_heaviest_binding_of_a_destination_counts_until_it_is_removed():
    bindings, heavy = hashed({"a": 1, "b": 2}), AmqpBindingRecord(destination="a", routing_key="9")
    for change, weight in (bindings.add, 9), (bindings.remove, 1):
        change(heavy)
        chosen = [bindings.matching([key], {}, {})[0].destination for key in KEYS[:100]]
        assert chosen == destinations({"a": weight, "b": 2}, KEYS[:100])


def test_every_process_and_release_chooses_the_same():
    assert "".join(destinations({"a": 1, "b": 1, "c": 2}, KEYS[:24])) == "abccacbcbaabaaaaacccccca"


def test_a_header_counts_by_its_value_whatever_its_type():
    bindings = hashed(dict.fromkeys("abcdefgh", 1), {"hash-header": "user"})

    def chosen(key, field):
        return bindings.matching([key], {"user": field} if field else {}, {})[0].destination

    for number in range(10):
        digit = str(number).encode()
        fields = (
            b"b" + number.to_bytes(1),
            b"l" + number.to_bytes(8),
            b"S\0\0\0\1" + digit,
            b"x\0\0\0\1" + digit,
        )
        assert len({chosen(key, field) for key, field in zip(KEYS, fields)}) == 1
    assert len({chosen("key", b"b" + number.to_bytes(1)) for number in range(100)}) == 8
    assert len({chosen(key, None) for key in KEYS[:20]}) == 1


@pytest.mark.parametrize("key", ["", "0", "-1", "1.5", "1e3", "1_0", " 1", "1\n", "٣", "#"])
def test_a_binding_key_that_is_no_weight_is_refused(key):
    with pytest.raises(AmqpError, match="is its weight"):
        arguments.check_binding_key(key, HASH, "a binding")


@pytest.mark.parametrize(
    "asked",
    [{"hash-property": "type"}, {"hash-header": 1}, {"hash-header": "a", "hash-property": "timestamp"}],
)
def test_wrong_arguments_are_refused_only_where_they_count(asked):
    arguments.of_exchange(table(asked), "direct", "x")
    with pytest.raises(AmqpError, match="invalid arg 'hash-"):
        arguments.of_exchange(table(asked), HASH, "x")
    with pytest.raises(AmqpError, match="invalid arg 'hash-"):
        arguments.of_exchange(table(asked | {"x-delayed-type": HASH}), "x-delayed-message", "x")
