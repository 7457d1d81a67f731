import asyncio
from argparse import Namespace

import pytest

from odradek.client.cli import exits
from odradek.client.cli.records.columns import InputColumns, InputRecord
from odradek.client.cli.records.input_format import RECORD_BYTES_MAX
from odradek.client.cli.records.input_reader import only
from odradek.client.cli.records.sending import InputSender, WrittenRecords
from odradek.client.errors import InvalidRecordError, OdradekError, SendFailedError
from odradek.client.outgoing.record_checks import RecordChecker
from odradek.client.queue_options import checked_options
from odradek.client.records import RecordMetadata
from odradek.proto import queue_headers as names

LARGE = bytes(RECORD_BYTES_MAX + 1)


class Cluster:
    """The producer and the checks, for topics that lack partition 9. Only the topic "plain" has no queue."""

    def __init__(self):
        self.lists = []

    async def send_many(
        self, topic, values, keys=None, *, headers=None, partition=None, timestamps_ms=None, **queue
    ):
        RecordChecker({}, RECORD_BYTES_MAX).check_many(
            topic, values, keys, headers, partition, timestamps_ms, options=checked_options(queue)
        )
        if queue and topic == "plain":
            raise InvalidRecordError("INVALID_RECORD", "no queue")
        if values:
            self.lists.append((partition, b"".join(values)))
        return asyncio.Future()

    async def destination(self, topic, partition):
        if partition == 9:
            raise exits.CommandError("no partition 9")
        return topic or "t", partition

    async def check(self, records):
        pass

    async def flush(self):
        pass


async def sent(*records, **for_queue):
    """Send records, each an `InputRecord` or a partition and a value. Return the lists and the error."""
    cluster, written = Cluster(), WrittenRecords(verbose=False)
    listed = [
        one if isinstance(one, InputRecord) else InputRecord(one[1], partition=one[0]) for one in records
    ]
    options = Namespace(key=None, header=[], timestamp=None, empty_is_tombstone=False, for_queue=for_queue)
    await InputSender(options, cluster, cluster, written).send_all(only(listed), cluster)
    return cluster.lists, written.error


async def test_each_partition_gets_one_list():
    assert await sent((0, b"a"), (1, b"b"), (0, b"c"), (1, b"d")) == ([(0, b"ac"), (1, b"bd")], None)


async def test_a_record_without_a_partition_passes_no_other():
    lists, _ = await sent((0, b"a"), (None, b"b"), (None, b"c"), (0, b"d"))
    assert lists == [(0, b"a"), (None, b"bc"), (0, b"d")]


@pytest.mark.parametrize("refused", [(9, b"x"), (0, LARGE)])
async def test_the_records_before_a_refused_one_are_sent(refused):
    lists, error = await sent((0, b"a"), (0, b"b"), (0, b"c"), refused, (0, b"d"))
    assert b"".join(values for _, values in lists) == b"abc" and error is not None


@pytest.mark.parametrize("partition", [0, 1, 2])
@pytest.mark.parametrize(
    "fault",
    [
        {"value": LARGE},
        {"timestamp_ms": 2**62},
        {"topic": "plain"},
        {"topic": "\ud800"},
        {"headers": ((names.TTL_MS, b"soon"),)},
    ],
    ids=["size", "time", "no queue", "name", "header"],
)
async def test_among_several_partitions_just_the_records_before_a_refused_one_are_sent(fault, partition):
    refused = InputRecord(b"x", partition=partition)._replace(**fault)
    lists, error = await sent((0, b"a"), (1, b"b"), (0, b"c"), refused, (0, b"d"), (1, b"e"), priority=7)
    assert sorted(b"".join(values for _, values in lists)) == sorted(b"abc") and error is not None


async def test_a_list_that_partly_fails_is_counted_and_printed_in_its_turn(capsys):
    written, first, second = WrittenRecords(verbose=True), asyncio.Future(), asyncio.Future()
    written.watch(first)
    written.watch(second)
    second.set_result([RecordMetadata("t", 0, 1, 0)])
    await asyncio.sleep(0)
    refusal = OdradekError("INVALID_RECORD", "no key")
    first.set_exception(SendFailedError({1: refusal}, {0: RecordMetadata("t", 0, 0, 0)}))
    await asyncio.sleep(0)
    assert (written.count, written.error) == (2, refusal)
    assert capsys.readouterr().out == "t/0@0\nt/0@1\n"


def test_columns_are_in_the_order_of_a_records_fields():
    assert [name.replace("s", "") for name in InputColumns._fields] == [
        name.replace("s", "") for name in InputRecord._fields
    ]
