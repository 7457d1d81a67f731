"""Repeats a commit with the producer id and epoch of another cluster, as Flink does when it starts."""

from types import SimpleNamespace
from typing import NamedTuple

from tests.support.clients.kafka_messages import ask
from tests.support.clients.wire import Connection
from tests.support.waiting import wait_until

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode

DONE = ErrorCode.NONE
LOST = ErrorCode.PRODUCER_FENCED
UNKNOWN = ErrorCode.INVALID_PRODUCER_ID_MAPPING


class Committer(NamedTuple):
    """What Flink keeps of a transaction in its savepoint."""

    transactional_id: str
    producer_id: int
    producer_epoch: int


def _ask(bootstrap, key, version, **fields):
    host, _, port = bootstrap.rpartition(":")
    return ask(SimpleNamespace(connect=lambda: Connection(host, int(port))), key, version, **fields)


def _described(bootstrap, name):
    return _ask(bootstrap, ApiKey.DESCRIBE_TRANSACTIONS, 0, transactional_ids=[name]).transaction_states[0]


def committer(bootstrap, name):
    """Return the producer of a transactional id at a cluster of one node, once no marker is due."""
    wait_until(lambda: "Prepare" not in _described(bootstrap, name).transaction_state, 30, "the markers")
    found = _described(bootstrap, name)
    assert not found.error_code
    return Committer(name, found.producer_id, found.producer_epoch)


def commit_again(bootstrap, old, version=3):
    return ErrorCode(_ask(bootstrap, ApiKey.END_TXN, version, committed=True, **old._asdict()).error_code)
