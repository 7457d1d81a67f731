"""RabbitMQ's permissions never become wider as ACLs."""

import itertools
import re

import pytest

from odradek.node.definitions.security.grants import KnownNames, Rights, grants_of
from odradek.node.definitions.security.patterns import UntranslatableError, matched_by
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization.acls import PREFIXED
from odradek.proto.amqp.names import resource_name

NAMES = ["".join(one) for length in (1, 2, 3) for one in itertools.product("ab._:", repeat=length)]
KNOWN = KnownNames(queues=["a_b", "a.q", "both"], exchanges=["a.x", "both"])


def granted(operation, configure="", write="", read=""):
    """Return the names of the ACLs for an operation, with * behind a prefix."""
    rights = Rights(*(matched_by(one).names for one in (configure, write, read)))
    known = KnownNames(sorted(KNOWN.queues), sorted(KNOWN.exchanges))
    return [
        acl.name + "*" * (acl.pattern_type == PREFIXED)
        for acl in grants_of("u", "/", rights, known).acls
        if (acl.resource_type, acl.operation) == (Resource.TOPIC, operation)
    ]


def allows(names, key):
    return any(key.startswith(one[:-1]) if one.endswith("*") else key == one for one in names)


@pytest.mark.parametrize(
    "pattern", [".*", "^.*$", ".+", "^$", "^a", r"^a\..*", "^a:b$", "^(a|b)$", r"^(?:a|b\.(a|b))", "^a$|^b.*"]
)
def test_a_simple_pattern_is_translated_exactly(pattern):
    names = granted(Operation.READ, read=pattern)
    assert matched_by(pattern).is_exact
    for name in NAMES:
        assert allows(names, resource_name("/", name)) == bool(re.search(pattern, name)), name
    assert not allows(names, resource_name("other", "a"))


def test_no_pattern_is_widened():
    tokens = ["^", "$", "a", "_", ":", ".", r"\.", "*", "+", "|", "(a|b)", "(a.)", "(|^)"]
    translated = 0
    for pattern in ("".join(one) for length in (1, 2, 3) for one in itertools.product(tokens, repeat=length)):
        try:
            names = granted(Operation.READ, read=pattern)
        except UntranslatableError:
            continue
        translated += 1
        allowed = [name for name in NAMES[:40] if allows(names, resource_name("/", name))]
        assert all(re.search(pattern, name) for name in allowed), pattern
    assert translated > 500


@pytest.mark.parametrize(
    "pattern", ["^a.+", ".*a", "^(?!a)", "^[ab]", r"^a\d", "(?i)^a", "^(a)?b", "(a|b)" * 9]
)
def test_other_patterns_are_refused(pattern):
    with pytest.raises(UntranslatableError):
        matched_by(pattern)


def test_an_empty_pattern_matches_nothing_and_an_underscore_only_known_names():
    assert granted(Operation.READ) == []
    assert granted(Operation.READ, read="^a_") == ["amqp.a_b"]


def test_write_reaches_queues_only_for_a_user_who_could_reach_them_in_rabbitmq():
    assert granted(Operation.WRITE, write=r"^a\.|^both$") == ["amqp.a.x"]
    assert granted(Operation.WRITE, write=r"^a\.", read=r"^a\.x$") == ["amqp.a.*"]
    assert granted(Operation.WRITE, "^c", "^c", "^c") == ["amqp.c*"]
    assert "amqp.a.*" in granted(Operation.WRITE, write=r"^(a\.|amq\.default$)")


def test_create_gives_no_way_to_messages_that_the_user_may_not_read():
    assert granted(Operation.CREATE, ".*", ".*", "^b") == ["amqp.b*"]
    assert granted(Operation.CREATE, ".*", ".*", "") == ["amqp.*"]
    assert not allows(granted(Operation.CREATE, ".*", "", ".*"), "amqp.amq.gen-abc")
