"""Calls to a leader that reads from tiered storage, or waits for its uploads."""

import asyncio
from functools import partial
from itertools import chain, repeat
from types import SimpleNamespace

import pytest
from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.client.backup.saving.fetching import fetch
from odradek.client.backup.saving.unreadable_topics import AWAY_S, TopicLeftOutError, UnreadableTopics
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import PATIENCE_S, Calls
from odradek.v1.backup_service_pb2 import TopicSnapshot
from odradek.v1.log_service_pb2 import FetchedPartition, FetchRequest, FetchResponse
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_COMMITTED, ISOLATION_LEVEL_READ_UNCOMMITTED
from odradek.v1.topic_service_pb2 import ListPartitionsResponse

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


class BackedUpLeader(Leader):
    """Serves the fetches of a backup, and knows of no unreadable object."""

    async def send(self, request):
        return ListPartitionsResponse()

    def fetch_for(self, unreadable, name):
        on_unread = partial(unreadable.on_unread, TopicSnapshot(name=name, topic_id=name.encode()), 0)
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            return runner.run(fetch(self, name, 0, 3, None, waits=True, on_unread=on_unread))


def test_a_backup_has_a_topic_although_two_reads_take_two_minutes_each():
    leader = BackedUpLeader(chain(repeat(EMPTY, 240), [FULL]))
    assert leader.fetch_for(UnreadableTopics(leader, pytest.fail), "t") == FULL


@pytest.mark.parametrize(("answer", "patience_s"), [(FAILED, AWAY_S), (EMPTY, 300)], ids=["fails", "hangs"])
def test_a_backup_waits_only_once_for_a_store_that_is_away(answer, patience_s):
    leader = BackedUpLeader(repeat(answer))
    warnings = []
    unreadable = UnreadableTopics(leader, warnings.append)
    for name, least_s in ("first", patience_s), ("second", 0):
        with pytest.raises(TopicLeftOutError):
            leader.fetch_for(unreadable, name)
        assert least_s <= leader.waited_s < least_s + 5
        assert f"{name}/0 stops at offset 3" in warnings.pop()
