"""What a policy may have, and which of its keys win over a queue's arguments."""

from datetime import date

import pytest

from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.policies.keys import winning_arguments
from odradek.node.amqp.policies.policy import Policy, check_policy
from odradek.proto.amqp.tables import field_of, value_of
from odradek.proto.queue_options import TIME_MS_MAX

VALID = {"pattern": ".*", "definition": {"message-ttl": 5}}
QUORUM = {"x-queue-type": "quorum"}


def test_a_policy_has_rabbitmqs_defaults_and_survives_its_record():
    policy = Policy.from_json("/", "p", VALID)
    assert check_policy(policy) == []
    assert Policy.from_record(policy.to_record()).to_json() == VALID | {
        "vhost": "/",
        "name": "p",
        "apply-to": "all",
        "priority": 0,
    }


def test_keys_for_storage_are_kept_with_a_note():
    definition = {"ha-mode": "nodes", "ha-params": ["a", "b"], "expires": 1}
    policy = Policy("/", "p", "", definition)
    first, second = check_policy(policy)
    assert "'ha-mode' has no effect" in first and "'ha-params' has no effect" in second
    assert Policy.from_record(policy.to_record()).definition == definition


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"pattern": None}, "pattern must be a regular expression, not none"),
        ({"pattern": "("}, "the pattern '(' cannot be used"),
        ({"pattern": "\ud800"}, "cannot be used"),
        ({"apply-to": "topics"}, "apply-to must be one of all, queues"),
        ({"apply-to": ["all"]}, "apply-to must be one of"),
        ({"priority": "1"}, "priority must be a whole number"),
        ({"priority": 2**31}, "priority must be a whole number"),
        ({"definition": {}}, "at least one key"),
        ({"definition": [1]}, "definition must be an object"),
        ({"definition": {"max-age": "1D", "federation-upstream": "a"}}, "['max-age', 'federation-upstream']"),
        ({"definition": {"message-ttl": "5"}}, "message-ttl must be a whole number from 0"),
        ({"definition": {"max-length": True}}, "max-length must be a whole number"),
        ({"definition": {"expires": 0}}, "expires must be a whole number from 1"),
        ({"definition": {"overflow": "drop-tail"}}, "overflow must be one of drop-head"),
        ({"definition": {"dead-letter-exchange": "é" * 128}}, "a text of at most 255 bytes"),
        ({"definition": {"ha-params": date(2020, 1, 1)}}, "only JSON values"),
        ({"definition": {"ha-params": "a" * 5000}}, "may have 4096 bytes"),
    ],
)
def test_a_mistake_is_refused_by_name(fields, reason):
    with pytest.raises(AmqpError) as refusal:
        check_policy(Policy.from_json("/", "p", VALID | fields))
    assert "invalid policy 'p' in vhost '/'" in str(refusal.value) and reason in str(refusal.value)


@pytest.mark.parametrize(
    ("key", "of_policy", "of_argument", "others", "effective"),
    [
        ("message-ttl", 1, 2, {}, 1),
        ("message-ttl", 2, 1, {}, 1),
        ("message-ttl", 2**62, None, {}, TIME_MS_MAX),
        ("expires", 2, 1, {}, 1),
        ("max-length", 0, 5, {}, 0),
        ("max-length", 5, 0, {}, 0),
        ("max-length-bytes", 5, False, {}, 5),
        ("consumer-timeout", 5, 6, {}, 5),
        ("dead-letter-exchange", "a", "", {}, ""),
        ("dead-letter-routing-key", "a", "b", {}, "b"),
        ("dead-letter-strategy", "at-least-once", "at-most-once", QUORUM, "at-most-once"),
        ("overflow", "drop-head", "reject-publish", {}, "reject-publish"),
        ("overflow", "drop-head", "reject-publish", QUORUM, "drop-head"),
        ("delivery-limit", 3, -1, QUORUM, 3),
        ("delivery-limit", -1, 3, QUORUM, 3),
        ("delivery-limit", 100_000, None, QUORUM, -1),
        ("delivery-limit", 100_000, 3, QUORUM, 3),
        ("queue-leader-locator", "client-local", "balanced", {}, "client-local"),
        ("alternate-exchange", "a", None, {}, None),
    ],
)
def test_which_of_policy_and_argument_wins(key, of_policy, of_argument, others, effective):
    arguments = others if of_argument is None else others | {f"x-{key}": of_argument}
    declared = {name: field_of(value) for name, value in arguments.items()}
    merged = declared | winning_arguments({key: of_policy}, declared)
    assert value_of(merged.get(f"x-{key}")) == effective


def test_the_arguments_of_a_policy_keep_the_order_in_which_queues_have_stored_them():
    definition = {
        "message-ttl": 1,
        "expires": 1,
        "dead-letter-exchange": "a",
        "dead-letter-routing-key": "a",
        "dead-letter-strategy": "at-most-once",
        "max-length": 1,
        "max-length-bytes": 1,
        "overflow": "drop-head",
        "delivery-limit": 1,
        "consumer-timeout": 1,
        "queue-leader-locator": "balanced",
    }
    assert list(winning_arguments(dict(sorted(definition.items())), {})) == [f"x-{key}" for key in definition]
