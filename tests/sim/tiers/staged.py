"""A simulated cluster with tiered storage, whose bucket a test can slow down, stop and watch."""

import asyncio
from collections import Counter
from functools import partial
from typing import NamedTuple

from tests.sim.bucket import SimulatedBucket
from tests.sim.settings.stage import Stage

from odradek.common.object_store.store import StoreUnavailableError
from odradek.node.metadata.tiers import NO_TIER
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL, iter_headers, iter_records

DELETE_DELAY_S = 20
SETTINGS = {
    "odradek.remote.storage.url": "s3://bucket",
    "odradek.remote.storage.delete.delay.ms": DELETE_DELAY_S * 1000,
}
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": 0, "retention.ms": -1}
SMALL_SEGMENTS = {"internal.segment.bytes": 400}
"""Five batches of `fill`."""
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)


class WatchedBucket(SimulatedBucket):
    """It counts its requests by verb. Those on names that contain `hanging` wait until that changes."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.requests = Counter()
        self.bytes_read = 0
        self.parts_read = 0
        """The requests for trailers and blocks, without those that only check whether a file is there."""
        self.is_away = False
        self.delay_s = 0
        self.hanging = None
        self.troubled = None
        """The only nodes for which it is away or hangs, or None for all."""

    async def _pass(self, verb, name):
        self.requests[verb] += 1
        await asyncio.sleep(self.delay_s)
        if self.troubled is not None and asyncio.get_running_loop().owner not in self.troubled:
            return
        while self.hanging is not None and self.hanging in name:  # noqa: ASYNC110 (virtual time)
            await asyncio.sleep(0.5)
        if self.is_away:
            raise StoreUnavailableError("the bucket is away")

    async def read_part(self, name, position, size):
        self.parts_read += size > 1
        await self._pass("read", name)
        self.bytes_read += size
        return await super().read_part(name, position, size)

    async def write(self, name, data):
        await self._pass("write", name)
        await super().write(name, data)

    async def delete(self, name):
        await self._pass("delete", name)
        await super().delete(name)


class Fetched(NamedTuple):
    """What a consumer gets of one partition."""

    error: str
    offsets: list
    """Those of the records, without markers."""
    log_start: int
    aborted: list


class TieredStage(Stage):
    def __init__(self, settings=(), brokers=1, **more):
        super().__init__(SETTINGS | dict(settings), brokers, **more)
        self.client.ask = partial(self.client.ask, timeout_s=30)
        self.bucket = self.cluster.bucket = WatchedBucket()

    def create_tiered(self, name, configs=(), replicas=(1,)):
        self.create(name, TIERED | SMALL_SEGMENTS | dict(configs), replicas)

    def fill(self, name, count, **fields):
        """Write records, one in each batch, and wait for the uploads."""
        self.write(name, times=count, **fields)
        self.wait(2)

    def transact(self, name, producer, count, first_sequence=0):
        for sequence in range(first_sequence, first_sequence + count):
            self.write(name, txn="writer", attributes=TRANSACTIONAL, base_sequence=sequence, **producer)

    def end_transaction(self, producer, *, commits):
        """Return the producer with its next epoch."""
        answer = self.ask("END_TXN", 5, transactional_id="writer", committed=commits, **producer)
        assert not answer.error_code, answer
        self.wait(0.2)
        return {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}

    def tier(self, name):
        return self.node.broker._node.image.tiers.get((self.topic_ids[name], 0), NO_TIER)

    def objects(self, name):
        return sorted(one for one in self.bucket.objects if one.startswith(self.topic_ids[name].hex()))

    def local_bytes(self, name, node=None):
        """Return the size of the segment files that a node has of a topic, even if they wait for their removal."""
        disk = (node or self.node).disk
        return sum(disk.size(path) for path in disk.files() if f"/{name}-0/" in path and ".log" in path)

    def listed(self, name, timestamp, to=None, **more):
        topics = [{"name": name, "partitions": [{"timestamp": timestamp, **more}]}]
        return self.ask("LIST_OFFSETS", to=to, replica_id=-1, topics=topics).topics[0].partitions[0]

    def offset(self, name, timestamp, to=None, **more):
        listed = self.listed(name, timestamp, to, **more)
        return ErrorCode(listed.error_code).name if listed.error_code else listed.offset

    def trim(self, name, offset):
        topics = [{"name": name, "partitions": [{"offset": offset}]}]
        (result,) = self.ask("DELETE_RECORDS", topics=topics, timeout_ms=5000).topics[0].partitions
        assert not result.error_code, result
        return result.low_watermark

    def fetch_all(self, positions, *, to=None, bytes_max=1 << 20, **fields):
        """Send one Fetch for partition 0 of several topics, given with their offsets."""
        topics = [
            {"topic": name, "partitions": [{"fetch_offset": offset, "partition_max_bytes": bytes_max}]}
            for name, offset in positions.items()
        ]
        response = self.ask("FETCH", 12, to=to, topics=topics, **{"min_bytes": 1} | fields)
        return {topic.topic: _fetched(topic.partitions[0]) for topic in response.responses}

    def fetch(self, name, offset, **fields):
        return self.fetch_all({name: offset}, **fields)[name]

    def read_from(self, name, offset, **fields):
        """Return the offsets of all records from `offset` on."""
        offsets = []
        while (fetched := self.fetch(name, offset, **fields)).offsets:
            offsets += [one for one in fetched.offsets if one >= offset]
            offset = offsets[-1] + 1
        assert fetched.error == "NONE", fetched
        return offsets

    def seconds_of(self, action):
        began_us = self.scheduler.now_us
        result = action()
        return result, (self.scheduler.now_us - began_us) / 1e6


def _fetched(answer):
    records = answer.records or b""
    batches = [at for at, header in iter_headers(records) if not header.is_control]
    return Fetched(
        error=ErrorCode(answer.error_code).name,
        offsets=[record.offset for at in batches for record in iter_records(records, at)],
        log_start=answer.log_start_offset,
        aborted=[one.first_offset for one in answer.aborted_transactions or ()],
    )
