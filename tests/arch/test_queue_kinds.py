"""A queue's kind is decided once: `queues` and the folders below it ask for a behaviour, and never for a protocol."""

import ast

import pytest
from tests.support.places import ROOT

NODE = ROOT / "node/odradek/node"
_ABOVE_QUEUES = {"amqp", "api", "aws", "cli.py", "definitions", "node.py", "schemas", "server"}
_DECIDING = {"metadata/queue_kinds.py", "queues/options.py"}
_STORING = {"metadata/amqp_tables.py", "metadata/sqs_queues.py"}
"""These define the stored row."""
_NAMES_OF_A_PROTOCOL = {"AMQP_KIND", "SQS_KIND", "PREFIXES", "QUEUE_PREFIX", "has_amqp_queues"}
_TEXTS_OF_A_PROTOCOL = {"AMQP", "SQS", "amqp.", "amqp-", "sqs."}
_WORDS = (".sqs", ".is_in(", '"AMQP"', '"SQS"', '"amqp', '"sqs.', *_NAMES_OF_A_PROTOCOL)


def protocol_tests_in(source):
    if not any(word in source for word in _WORDS):  # parsing all files would take seconds
        return []
    return [ast.unparse(node) for node in ast.walk(ast.parse(source)) if _asks_for_protocol(node)]


def _asks_for_protocol(node):
    match node:
        case ast.Attribute(attr=name) | ast.alias(name=name):
            return name == "sqs" or name in _NAMES_OF_A_PROTOCOL
        case ast.Call(func=ast.Attribute(attr="is_in", value=owner)):
            return ast.unparse(owner) not in ("group", "old")  # a classic group has a method of this name
        case ast.Call(func=ast.Attribute(attr="startswith")) | ast.Compare():
            constants = [one.value for one in ast.walk(node) if isinstance(one, ast.Constant)]
            return not _TEXTS_OF_A_PROTOCOL.isdisjoint(constants)
    return False


def test_only_two_files_ask_for_a_queues_protocol():
    found = {}
    for path in NODE.rglob("*.py"):
        name = path.relative_to(NODE).as_posix()
        is_exempt = name.partition("/")[0] in _ABOVE_QUEUES or name in _DECIDING | _STORING
        if not is_exempt and (tests := protocol_tests_in(path.read_text())):
            found[name] = tests
    assert found == {}, "give `QueueKind` or `DeclaredOptions` a field for the behaviour"


@pytest.mark.parametrize(
    "source",
    [
        "queue.sqs is None",
        "queue.is_in(None)",
        'queue.protocol == "SQS"',
        'name.startswith(("sqs.", "other"))',
        "from odradek.node.metadata.queue_kinds import AMQP_KIND",
        "from odradek.proto.amqp.names import PREFIXES as DECLARED",
    ],
)
def test_a_test_for_a_protocol_is_seen(source):
    assert protocol_tests_in(source)


def test_a_message_may_name_the_protocol():
    assert not protocol_tests_in('f"an {queue.protocol} queue is no " + "SQS"')
