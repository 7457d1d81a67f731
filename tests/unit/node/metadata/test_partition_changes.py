import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.node.metadata.image import PartitionImage
from odradek.node.metadata.partition_changes import PartitionChanges, decode_indexes
from odradek.node.metadata.records import PartitionChangesRecord

BEFORE = PartitionImage((1, 2, 3), (1, 2, 3), 1, 4, 9, directories=(b"a" * 16, b"b" * 16, b"c" * 16))


def encode_indexes(numbers):
    changes = PartitionChanges()
    for number in numbers:
        changes.add(b"t" * 16, number, BEFORE, BEFORE._replace(isr=(1,)))
    return changes.records[0].changes[0].topics[0].partitions


@given(st.sets(st.integers(0, 100_000), min_size=1, max_size=50).map(sorted))
def test_a_set_of_numbers_survives_its_code(numbers):
    assert list(decode_indexes(encode_indexes(numbers))) == numbers


def test_neighbours_cost_a_byte_each():
    assert len(encode_indexes(range(3_000))) == 3_000
    assert len(encode_indexes([5, 5 + 254])) == 2
    assert len(encode_indexes([5, 5 + 255])) == 1 + 5
    with pytest.raises(AssertionError):
        encode_indexes([3, 3])


def test_equal_changes_share_a_group_whatever_their_epochs():
    changes = PartitionChanges()
    for number in range(10):
        before = PartitionImage((1, 2), (1, 2), 1, number, number * 2)
        after = PartitionImage((1, 2), (2,), 2, number + 1, number * 2 + 1)
        changes.add(b"t" * 16 if number < 6 else b"u" * 16, number, before, after)
    changes.add(b"u" * 16, 99, BEFORE, BEFORE)
    assert changes.count == 10
    (record,) = changes.records
    assert isinstance(record, PartitionChangesRecord)
    (change,) = record.changes
    assert [(one.topic_id, list(decode_indexes(one.partitions))) for one in change.topics] == [
        (b"t" * 16, [0, 1, 2, 3, 4, 5]),
        (b"u" * 16, [6, 7, 8, 9]),
    ]
