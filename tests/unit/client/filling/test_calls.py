"""Calls to a leader that reads from tiered storage, or waits for its uploads."""

import asyncio
from itertools import chain, repeat
from types import SimpleNamespace

import pytest
from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import PATIENCE_S, Calls
from odradek.v1.log_service_pb2 import FetchedPartition, FetchRequest, FetchResponse
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_COMMITTED, ISOLATION_LEVEL_READ_UNCOMMITTED

EMPTY = FetchedPartition(high_watermark=9, last_stable_offset=5)
FULL = FetchedPartition(high_watermark=9, last_stable_offset=5, record_batches=b"batch")
FAILED = FetchedPartition(error={"reason": "KAFKA_STORAGE_ERROR", "retriable": True})


class Leader(Calls):
    """Gives the Fetch calls these answers."""

    def __init__(self, answers):
        self.told = []
        self.waited_s = 0
        self._answers = iter(answers)
        connection = SimpleNamespace(is_replaced=lambda _: False, backoff_ms=lambda _: 1000)
        super().__init__(connection, self.told.append)

    async def _call_leader(self, topic, index, request):
        self.waited_s = asyncio.get_running_loop().time()
        return FetchResponse(partitions=[next(self._answers)])

    def fetch(self, offset, isolation_level=ISOLATION_LEVEL_READ_UNCOMMITTED):
        request = FetchRequest(partitions=[{"topic": "t", "offset": offset}], isolation_level=isolation_level)
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            return runner.run(self.send_to_leader("t", 0, request)).partitions[0]


@pytest.mark.parametrize("answer", [EMPTY, FAILED], ids=["slow", "away"])
def test_a_fetch_is_repeated_until_it_has_its_records(answer):
    leader = Leader(chain(repeat(answer, 30), [FULL]))
    assert leader.fetch(8) == FULL
    assert len(leader.told) == 1 and "offset 8" in leader.told[0]


def test_a_fetch_outlasts_two_reads_of_two_minutes():
    assert Leader(chain(repeat(EMPTY, 240), [FULL])).fetch(8) == FULL


@pytest.mark.parametrize("answer", [EMPTY, FAILED], ids=["slow", "away"])
def test_a_fetch_fails_in_the_end_and_names_the_offset(answer):
    leader = Leader(repeat(answer))
    with pytest.raises(OdradekError, match=r"t/0: its leader .* offset 3 .*tiered storage"):
        leader.fetch(3)
    assert leader.waited_s >= PATIENCE_S


def test_a_fetch_is_empty_at_the_end_and_after_a_divergence():
    assert Leader([EMPTY]).fetch(9) == EMPTY
    assert Leader([EMPTY]).fetch(5, isolation_level=ISOLATION_LEVEL_READ_COMMITTED) == EMPTY
    diverging = FetchedPartition(high_watermark=9, diverging={"end_offset": 2})
    assert Leader([diverging]).fetch(3) == diverging


def test_a_throttled_call_is_repeated_for_as_long_as_that_lasts():
    throttled = FetchedPartition(error={"reason": "THROTTLING_QUOTA_EXCEEDED", "retriable": True})
    leader = Leader(chain(repeat(throttled, 600), [FAILED, FULL]))
    assert leader.fetch(8) == FULL and leader.waited_s > 600
