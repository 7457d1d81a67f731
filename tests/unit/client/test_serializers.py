import asyncio
import json

import pytest

from odradek.client import ConsumerRecord, DeserializationError, json_deserializer, json_serializer
from odradek.client.serializers import converter_of, deserializer_of, serialized


@pytest.mark.parametrize("serializer", [json_serializer, json.dumps])
@pytest.mark.parametrize("value", [{"name": "Zoë"}, 0, "", None])
def test_a_value_comes_back_and_a_tombstone_stays_one(value, serializer):
    data = serialized("value", value, serializer)
    assert (data is None) == (value is None)
    record = ConsumerRecord("t", 0, 0, 0, b"k", data)
    assert deserializer_of({"key_deserializer": bytes.decode, "value_deserializer": json_deserializer})(
        record
    ) == ("t", 0, 0, 0, "k", value, ())


@pytest.mark.parametrize(
    ("value", "serializer"), [({b"1"}, json_serializer), (float("nan"), json_serializer), ("a", len)]
)
def test_a_serializer_that_fails_is_named(value, serializer):
    with pytest.raises((TypeError, ValueError), match="value_serializer"):
        serialized("value", value, serializer)


def test_a_record_that_cannot_be_deserialized_is_named():
    record = ConsumerRecord("t", 1, 7, 0, None, b"{")
    with pytest.raises(
        DeserializationError, match="record 7 of t-1: value_deserializer raised JSON"
    ) as raised:
        deserializer_of({"value_deserializer": json_deserializer})(record)
    assert raised.value.record is record


@pytest.mark.parametrize("wrong", ["json", asyncio.sleep])
def test_only_a_plain_function_converts(wrong):
    with pytest.raises(TypeError, match=r"key_deserializer must be .*json_deserializer"):
        converter_of({"key_deserializer": wrong}, "key_deserializer")
