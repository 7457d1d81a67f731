"""Tests of the conversions between RabbitMQ's JSON and the records of AMQP."""

from __future__ import annotations

from typing import Any

import pytest

from odradek.node.amqp import json_forms
from odradek.node.amqp.json_forms import FormError
from odradek.proto.amqp.tables import write_table


def test_values_get_the_types_that_rabbitmq_gives_them() -> None:
    table = json_forms.table_from_json({"n": 1, "f": 1.0, "t": True, "s": "1", "l": [1], "o": {}, "v": None})
    letters = {name: field[:1] for name, field in table.items()}
    assert letters == {"n": b"l", "f": b"d", "t": b"t", "s": b"S", "l": b"A", "o": b"F", "v": b"V"}


def test_a_queue_and_an_exchange_come_back_as_they_were_read() -> None:
    arguments = {"x-message-ttl": 5, "team": {"names": ["ä", 1.5, False]}}
    queue = {"name": "q", "vhost": "v", "durable": False, "auto_delete": True, "arguments": arguments}
    exchange = {**queue, "type": "topic", "internal": True}
    assert json_forms.queue_to_json(json_forms.queue_from_json("v", "q", queue, is_durable=True)) == queue
    read = json_forms.exchange_from_json("v", "q", exchange, is_durable=True)
    assert json_forms.exchange_to_json(read) == exchange


def test_the_arguments_of_a_client_equal_those_from_json_whatever_their_order_and_widths() -> None:
    of_client = write_table({"size": b"b\7", "kind": b"x\0\0\0\1a"})
    entry = {"arguments": {"kind": "a", "size": 7}}
    binding = json_forms.binding_from_json("e", "q", entry, is_to_exchange=False)
    assert json_forms.as_from_json(of_client) == binding.arguments


def nested(depth: int) -> Any:
    return [nested(depth - 1)] if depth else 1


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ({"durable": "yes"}, "'durable' must be true or false, not the text 'yes'"),
        ({"type": 1.1}, "'type' must be a text in quotes, not the number 1.1"),
        ({"type": "ä" * 128}, "may have 255 bytes"),
        ({"arguments": ["a"]}, "must be an object, not a list"),
        ({"arguments": {"a": 2**63}}, "'a' cannot be a very large number"),
        ({"arguments": {"a": "\ud800"}}, "half of a Unicode character"),
        ({"arguments": {"a": nested(32)}}, "nested more than 32 deep"),
        ({"arguments": {"a": [0] * 5000}}, "more than 4096 values"),
    ],
)
def test_a_wrong_field_is_named(entry: dict[str, Any], reason: str) -> None:
    with pytest.raises(FormError, match=reason):
        json_forms.exchange_from_json("/", "e", entry, is_durable=True)
