"""Which names a command of Celery revokes, and how many of them a node keeps."""

import json
import tracemalloc
from base64 import b64encode
from random import Random

import pytest
from kombu.serialization import dumps

from odradek.common.slices import finish
from odradek.node.amqp.revocations import memory
from odradek.node.amqp.revocations.memory import RevocationMemory, Revoker
from odradek.node.amqp.revocations.names import names_of_task, revoked_by
from odradek.node.amqp.revocations.task_index import TaskIndex
from odradek.proto.amqp.tables import field_of

SERIALIZERS = ["json", "pickle", "msgpack", "yaml"]
TASK_IDS = ["0b7c6f0e-52a4-4a0b-9d6e-0d8f0b6f3c11", "order: 17", "42", "x" * 300]


def name_of(task_id):
    (name,) = names_of_task({"task": field_of("remind"), "id": field_of(task_id)})
    return name


def command(serializer, method, **arguments):
    """Return the body and the content type with which kombu sends a command."""
    message = {
        "method": method,
        "arguments": arguments,
        "destination": ["w@host"],
        "timeout": 1.5,
        "n": 43_690,
    }
    content_type, _, body = dumps(message, serializer)
    return body.encode() if isinstance(body, str) else body, content_type.encode()


def revoked(body, content_type):
    return set(finish(revoked_by(body, content_type)))


@pytest.mark.parametrize("serializer", SERIALIZERS)
def test_a_revocation_names_its_tasks_with_each_serializer(serializer):
    for task_id in TASK_IDS:
        assert name_of(task_id) in revoked(*command(serializer, "revoke", task_id=task_id, terminate=False))
    names = set(map(name_of, TASK_IDS))
    assert names <= revoked(*command(serializer, "terminate", signal="KILL", task_id=TASK_IDS))
    assert names <= revoked(*command(serializer, "revoke_by_stamped_headers", headers={"order": TASK_IDS}))
    assert not revoked(*command(serializer, "query_task", ids=["revoked-1"]))


def test_a_signed_revocation_and_one_of_the_command_line_name_their_tasks():
    body, content_type = command("json", "revoke_by_stamped_headers", headers=["order=17"])
    signed = b64encode(b"\0\1".join([b"c2lnbmVy", b"c2lnbmF0dXJl", content_type, b"utf-8", body]))
    assert revoked(body, content_type) == revoked(signed, b"application/data") == {name_of("17")}


@pytest.mark.parametrize(
    "body",
    [
        b'"revoke"',
        b'{"method": "revoke"',
        b'{"method": "revoke", "arguments": ["a"]}',
        b'{"method": ["revoke"], "arguments": {"task_id": "a"}}',
        b'{"method": "revoke", "arguments": {"task_id": [null, {}, ["a"]]}}',
        b'{"method": "revoke_by_stamped_headers", "arguments": {"headers": ["a", 1]}}',
        b"[" * 100_000 + b'"revoke"',
        json.dumps({"method": "revoke", "arguments": {"task_id": "a" * 5_000_000}}).encode(),
    ],
    ids=lambda body: body[:60],
)
def test_a_malformed_command_revokes_nothing(body):
    assert not revoked(body, b"application/json")
    assert not revoked(body, b"application/data")


def test_a_command_of_very_many_values_takes_no_memory():
    body = b'{"method": "revoke", "arguments": {"task_id": [' + b"{}," * 1_000_000 + b"1]}}"
    tracemalloc.start()
    try:
        assert not revoked(body, b"application/json")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(body)


@pytest.mark.parametrize("serializer", SERIALIZERS)
def test_a_damaged_command_raises_nothing(serializer):
    body, content_type = command(serializer, "revoke", task_id=TASK_IDS[:2])
    random, outcomes = Random(0), set()
    for _ in range(200):
        damaged = bytearray(body)
        damaged[random.randrange(len(body))] = random.randrange(256)
        outcomes.add(name_of(TASK_IDS[0]) in revoked(bytes(damaged), content_type))
    assert outcomes == {True, False}


def test_a_client_that_floods_the_memory_displaces_only_its_own_revocations(monkeypatch):
    monkeypatch.setattr(memory, "SIZE_MAX", 100)
    quiet, loud = Revoker("/", "User:quiet", "", True), Revoker("/", "User:loud", "", True)
    known = RevocationMemory()
    known.add(quiet, [-1])
    for name in range(1000):
        known.add(loud, [name])
    assert dict(known.revoked_among("/", {-1, 0, 999})) == {quiet: {-1}, loud: {999}}
    assert len(known.since(0)) == 33
    assert [list(one.names) for one in known.since(known.last_number - 2)] == [[998], [999]]


def test_the_memory_forgets_the_client_that_has_been_silent_longest():
    known = RevocationMemory()
    for number in range(memory.REVOKERS_MAX + 1):
        known.add(Revoker(f"host-{number}", "User:a", "", True), [1])
    assert not known.has_any("host-0")
    assert known.has_any("host-1")


def test_the_index_forgets_tasks_that_are_due_or_deleted():
    index = TaskIndex()
    for offset, due_ms in enumerate([900, 100, 900, 900]):
        index.add(7, offset, due_ms)
    index.add(7 + 2**20, 7, 900)
    finish(index.prune(1, 500))
    assert list(index.offsets_of(7)) == [2, 3]
    assert index.count == 3
