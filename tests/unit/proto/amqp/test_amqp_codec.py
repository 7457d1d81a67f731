"""Field tables and properties against pamqp, and the names of queues."""

from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pamqp import commands, decode, encode

from odradek.node.metadata.topic_names import name_error
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.properties import read_properties, write_properties
from odradek.proto.amqp.tables import (
    NESTING_MAX,
    MalformedError,
    field_of,
    read_table,
    table_field,
    value_of,
    write_table,
)

names = st.text(max_size=8)
values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3),
)


@pytest.mark.ci
@given(st.dictionaries(names, values, max_size=4))
def test_a_table_is_read_as_pamqp_wrote_it_and_written_back_unchanged(table):
    data = encode.field_table(table)[4:]
    assert {name: value_of(one) for name, one in read_table(data).items()} == table
    assert write_table(read_table(data)) == data


@pytest.mark.parametrize("value", [True, False, -5, 2**40, "ž"])
def test_pamqp_reads_our_values(value):
    assert decode.embedded_value(field_of(value))[1] == value


def test_a_decimal_is_a_number():
    assert value_of(encode.encode_table_value(Decimal("1.25"))) == 1.25


@pytest.mark.parametrize("data", [b"\1", b"\1a", b"\1aI\0\0", b"\1aS\0\0\0\2x", b"\1a?", b"\1aA\0\0\0\1I"])
def test_a_damaged_table_is_refused(data):
    with pytest.raises(MalformedError):
        read_table(data)


def test_nesting_has_a_limit():
    table = {}
    for _ in range(NESTING_MAX - 1):
        table = {"a": table_field(table)}
    assert read_table(write_table(table)) == table
    with pytest.raises(MalformedError, match="nested 32 deep"):
        read_table(write_table({"a": table_field(table)}))


def test_properties_come_back_as_they_were_and_none_may_be_cut_short():
    data = commands.Basic.Properties(content_type="a/b", headers={"n": 1}, priority=3, app_id="x").marshal()
    properties, headers = read_properties(data)
    assert (properties["priority"], properties["app_id"], value_of(headers["n"])) == (b"\3", b"x", 1)
    assert write_properties(properties, headers) == data
    for size in range(len(data)):
        with pytest.raises(MalformedError):
            read_properties(data[:size])


def test_each_name_is_a_topic_of_its_own():
    odd = resource_name("/", "a b").removeprefix("amqp.")
    pairs = [("/", "a b"), ("/", "a_b"), ("/", odd), ("/", "v.a"), ("v", "a"), ("v.a", "b"), ("v", "a.b")]
    pairs += [("ž" * 127, "x" * 255), ("ž" * 127, "x" * 254), ("/", "")]
    keys = [resource_name(*pair) for pair in pairs]
    assert len(set(keys)) == len(keys) and not any(map(name_error, keys))
    assert keys[1] == "amqp.a_b" and keys[4] == "amqp-v.a"
