"""A transactional producer that sends exactly the requests that a test names, also wrong ones.

`ask(api, version, **fields)` is a coroutine that returns the response: of a node in memory, or `over(connection)`.
"""

import asyncio
import itertools

from tests.support.clients.kafka_messages import build
from tests.support.waiting import until

from odradek.common.slices import finish
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, request_frame_steps
from odradek.proto.kafka.record_batch import TRANSACTIONAL, build_batch, iter_headers, iter_records
from odradek.proto.kafka.records import Record

V1 = {"PRODUCE": 9, "TXN_OFFSET_COMMIT": 3, "END_TXN": 3}
V2 = {"PRODUCE": 12, "TXN_OFFSET_COMMIT": 5, "END_TXN": 5}
TRANSIENT = {
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
}
_names = itertools.count()


def over(connection):
    async def ask(api, version, **fields):
        key = ApiKey[api]
        header = RequestHeader(int(key), version, 1, "raw")
        connection.send(b"".join(finish(request_frame_steps(header, build(request_class(key), fields)))))
        frame = connection.receive()
        return decode(
            response_class(key), version, frame, decode_response_header(frame, int(key), version)[1]
        )

    return ask


class RawProducer:
    """Methods return the name of the error. `epoch=-1` and `pid=1` are added to the producer's own in one request."""

    def __init__(self, ask, versions, topic="t", name=None, *, retries=0):
        self.ask, self.versions, self.topic, self.retries = ask, versions, topic, retries
        self.name = name or f"raw-{topic}-{next(_names)}"
        self.producer_id = self.epoch = -1
        self._sequences = {}

    def twin(self):
        """Another instance with the same transactional id."""
        return RawProducer(self.ask, self.versions, self.topic, self.name, retries=self.retries)

    def _identity(self, pid=0, epoch=0):
        return {
            "transactional_id": self.name,
            "producer_id": self.producer_id + pid,
            "producer_epoch": self.epoch + epoch,
        }

    async def _call(self, api, version, error_of, **fields):
        for retries in range(self.retries, -1, -1):
            self.response = await self.ask(api, version, **fields)
            error = ErrorCode(error_of(self.response)).name
            if not retries or error not in TRANSIENT | {"NOT_ENOUGH_REPLICAS"}:
                break
            await asyncio.sleep(0.02)
        return error

    async def _renewing(self, api, version, **fields):
        error = await self._call(api, version, lambda response: response.error_code, **fields)
        if error == "NONE" and self.response.producer_id >= 0:
            self.producer_id, self.epoch = self.response.producer_id, self.response.producer_epoch
        return error

    async def init(self, timeout_ms=60_000, version=5, **wrong):
        """Like a new instance at first, and like one that wants a new epoch after that."""
        identity = self._identity(**wrong)
        return await self._renewing(
            "INIT_PRODUCER_ID", version, transaction_timeout_ms=timeout_ms, **identity
        )

    async def add(self, *indexes, topic=None, version=3, **wrong):
        fields = {f"v3_and_below_{name}": value for name, value in self._identity(**wrong).items()}
        topics = [{"name": topic or self.topic, "partitions": list(indexes or [0])}]

        def last_error(response):
            (result,) = response.results_by_topic_v3_and_below
            self.errors = {
                one.partition_index: one.partition_error_code for one in result.results_by_partition
            }
            return self.errors[topics[0]["partitions"][-1]]

        return await self._call(
            "ADD_PARTITIONS_TO_TXN", version, last_error, v3_and_below_topics=topics, **fields
        )

    async def produce(
        self, value=b"v", index=0, *, topic=None, version=None, named=True, plain=False, **wrong
    ):
        """Without AddPartitionsToTxn."""
        identity, topic = self._identity(**wrong), topic or self.topic
        key = topic, index, identity["producer_id"], identity["producer_epoch"]
        batch = build_batch(
            [Record(0, 1, b"k", value)],
            producer_id=key[2],
            producer_epoch=key[3],
            base_sequence=self._sequences.get(key, 0),
            attributes=0 if plain else TRANSACTIONAL,
        )
        error = await self._call(
            "PRODUCE",
            version or self.versions["PRODUCE"],
            lambda response: response.responses[0].partition_responses[0].error_code,
            transactional_id=self.name if named else None,
            acks=-1,
            timeout_ms=9000,
            topic_data=[{"name": topic, "partition_data": [{"index": index, "records": batch}]}],
        )
        self._sequences[key] = self._sequences.get(key, 0) + (error == "NONE")
        return error

    async def send(self, value=b"v", index=0):
        """As a real producer does."""
        if self.versions is V1:
            assert await self.add(index) == "NONE"
        assert await self.produce(value, index) == "NONE"

    async def add_offsets(self, group, version=3, **wrong):
        identity = self._identity(**wrong)
        return await self._call(
            "ADD_OFFSETS_TO_TXN", version, lambda one: one.error_code, group_id=group, **identity
        )

    async def commit_offsets(self, group, offset, indexes=(0,), member=(), **wrong):
        """Without AddOffsetsToTxn."""
        partitions = [{"partition_index": index, "committed_offset": offset} for index in indexes]
        return await self._call(
            "TXN_OFFSET_COMMIT",
            self.versions["TXN_OFFSET_COMMIT"],
            lambda response: max(one.error_code for one in response.topics[0].partitions),
            group_id=group,
            topics=[{"name": self.topic, "partitions": partitions}],
            **dict(member),
            **self._identity(**wrong),
        )

    async def send_offsets(self, group, offset, indexes=(0,)):
        if self.versions is V1:
            assert await self.add_offsets(group) == "NONE"
        assert await self.commit_offsets(group, offset, indexes) == "NONE"

    async def commit(self, version=None, *, committed=True, **wrong):
        version = self.versions["END_TXN"] if version is None else version
        return await self._renewing("END_TXN", version, committed=committed, **self._identity(**wrong))

    async def abort(self, **wrong):
        return await self.commit(committed=False, **wrong)

    async def state(self):
        (self.described,) = (
            await self.ask("DESCRIBE_TRANSACTIONS", 0, transactional_ids=[self.name])
        ).transaction_states
        return self.described.transaction_state or ErrorCode(self.described.error_code).name

    async def reach(self, *states):
        await until(lambda: self.state(), lambda found: found in states, timeout_s=20)


async def read_committed(ask, topic="t", index=0):
    """The values that a read_committed consumer gets, and whether an open transaction stops it."""
    values, offset, aborting = [], 0, set()
    while True:
        partitions = [{"partition": index, "fetch_offset": offset, "partition_max_bytes": 1 << 20}]
        topics = [{"topic": topic, "partitions": partitions}]
        response = await ask("FETCH", 12, isolation_level=1, max_bytes=1 << 20, topics=topics)
        (found,) = response.responses[0].partitions
        assert not found.error_code, found
        if not found.records:
            return values, found.last_stable_offset < found.high_watermark
        aborted = {(one.producer_id, one.first_offset) for one in found.aborted_transactions or ()}
        for position, header in iter_headers(found.records):
            offset = header.last_offset + 1
            begun = {one for one in aborted if one[1] <= header.last_offset}
            aborted -= begun
            aborting |= {producer_id for producer_id, _ in begun}
            if header.is_control:
                aborting.discard(header.producer_id)
            elif not (header.is_transactional and header.producer_id in aborting):
                values += [bytes(record.value) for record in iter_records(found.records, position)]
