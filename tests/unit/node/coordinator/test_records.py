import pytest

from odradek.common.slices import finish
from odradek.node.coordinator.records import CorruptEntryError, record_types, replay_entry
from odradek.node.groups.records import GroupTombstone
from odradek.node.groups.shard import GroupShard
from odradek.node.transactions.shard import TransactionShard
from odradek.proto.kafka.schema import Message
from odradek.raft.ports import LaterReleaseError

TYPES = record_types([*GroupShard.RECORD_TYPES, *TransactionShard.RECORD_TYPES])


def decoded(data):
    records = []
    finish(replay_entry(data, TYPES, records.append))
    return records


@pytest.mark.parametrize("key", [None, 5])
def test_a_record_needs_a_number_of_its_own(key):
    class Lock(Message, key=key, versions="0", flexible="0+"):
        pass

    with pytest.raises(ValueError, match=f"Lock needs a key of its own, not {key}"):
        record_types([*TYPES.values(), Lock])


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\x00\x00",
        bytes.fromhex("0000020000000000090267"),
        bytes.fromhex("0000020000ffffffff"),
    ],
    ids=["empty", "half header", "too short", "negative size"],
)
def test_foreign_bytes_are_refused(data):
    with pytest.raises(CorruptEntryError):
        decoded(data)


@pytest.mark.parametrize(
    ("data", "what"),
    [
        (b"\x01", "layout 1 of the groups' records"),
        (bytes.fromhex("000063000000000000"), "records of groups of type 99, version 0"),
        (bytes.fromhex("000002000900000000"), "records of groups of type 2, version 9"),
    ],
)
def test_what_only_a_later_release_can_read_is_named(data, what):
    with pytest.raises(LaterReleaseError, match=f"uses {what}, which needs a later release"):
        decoded(data)


def test_a_tagged_field_of_a_later_release_is_read_over():
    # GroupTombstone "g" with a tagged field 7 of two bytes.
    data = bytes.fromhex("0000020000000000070267010702ffff")
    assert decoded(data) == [GroupTombstone(group_id="g")]
