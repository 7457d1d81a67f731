"""In which arguments a repeated declaration of a queue must agree with the first."""

import pytest

from odradek.node.amqp import arguments
from odradek.node.amqp.errors import AmqpError
from odradek.proto.amqp.tables import field_of, write_table


@pytest.mark.parametrize("name", ["x-max-length", "x-max-length-bytes", "x-single-active-consumer"])
def test_a_repeated_declaration_may_say_false_for_a_missing_argument(name):
    with_false = write_table({name: field_of(False)})
    assert arguments.compared_of_queue(with_false) == arguments.compared_of_queue(b"")


@pytest.mark.parametrize(
    ("name", "value"),
    {
        "x-overflow": "reject-publish",
        "x-dead-letter-strategy": "at-least-once",
        "x-queue-type": "quorum",
        "x-queue-mode": "lazy",
        "x-queue-version": 2,
        "x-queue-leader-locator": "balanced",
        "x-quorum-initial-group-size": 3,
    }.items(),
)
def test_a_repeated_declaration_may_neither_add_nor_omit_an_argument_that_rabbitmq_compares(name, value):
    both = [arguments.compared_of_queue(one) for one in (write_table({name: field_of(value)}), b"")]
    for asked, current in both, both[::-1]:
        with pytest.raises(AmqpError, match=f"inequivalent arg '{name}'"):
            arguments.check_equivalent(asked, current, "a queue")
