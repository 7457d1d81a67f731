"""When two logs are the same topic, although each side compacts by itself."""

import pytest

from odradek.migrate.comparing import DecidedBatch
from odradek.migrate.identity import LogComparison
from odradek.proto.kafka.record_batch import Record, build_batch, parse_header


async def log(text):
    """Yields a batch for each word. `a=1` is a value, `a` a tombstone, `-` a hole, and `!` marks an aborted one."""
    for offset, word in enumerate(text.split()):
        if word != "-":
            key, _, value = word.strip("!").encode().partition(b"=")
            data = build_batch([Record(offset, 1, key, value or None)])
            yield DecidedBatch(parse_header(data), memoryview(data), word.endswith("!"))


async def difference(original, copy, *, is_compacted, copy_start=0, is_whole=True):
    comparison = LogComparison(0, copy_start, is_compacted=is_compacted)
    await comparison.read(log(original), log(copy))
    return comparison.difference(is_whole=is_whole)


@pytest.mark.parametrize(
    ("original", "copy", "offset"),
    [
        ("a=1 b=1! c=1", "a=1 b=1! c=1", None),
        ("a=1 b=2 c=1", "a=1 b=1 c=1", 1),
        ("a=1 b=1 c=1", "a=1 b=1! c=1", 1),
        ("a=1 a=2", "- a=2", 0),
        ("- a=2", "a=1 a=2", 0),
    ],
)
async def test_every_record_of_a_plain_topic_counts(original, copy, offset):
    assert await difference(original, copy, is_compacted=False) == offset


@pytest.mark.parametrize(
    ("original", "copy", "offset"),
    [
        ("- b=1 a=2 b=2", "a=1 - a=2 b=2", None),
        ("- - b=1", "a=1 a b=1", None),
        ("- a b=1", "a=1 a b=1", None),
        ("a=1 a b=1", "- - b=1", None),
        ("- b=1", "a=1 b=1", 0),
        ("b=1 a=1 c=1", "b=1 - c=1", 1),
        ("- a c=1", "a=1 - c=1", 0),
        ("a=9 a=2", "a=1 a=2", 0),
    ],
)
async def test_the_last_values_of_a_compacted_topic_count(original, copy, offset):
    assert await difference(original, copy, is_compacted=True) == offset


async def test_records_before_the_start_of_the_copy_are_missing():
    assert await difference("a=1 b=1", "a=1 b=1", is_compacted=False, copy_start=1) == 0


async def test_a_value_may_be_replaced_beyond_the_end_of_a_partial_copy():
    assert await difference("- b=1", "a=1 b=1", is_compacted=True, is_whole=False) is None
