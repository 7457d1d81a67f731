"""Lanes of Kafka's protocol: records, transactions, committed offsets and share groups."""

from __future__ import annotations

import asyncio
from functools import partial
from itertools import count
from typing import Any, Final

from tests.sim.setup_and_end import create_topics
from tests.sim.sick.lane import Lane, Role
from tests.sim.sick.probe import Probe
from tests.sim.transacting import fetch_fields, visible

from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch, iter_headers, iter_records

_WAIT_MS: Final = 500
_PRODUCE_TIMEOUT_MS: Final = 30_000
_ACCEPT: Final = 1


class RecordLane(Lane):
    """A producer with acks=all, and a consumer."""

    async def create(self, probe: Probe) -> None:
        await create_topics([self.tp], probe.client)

    def roles(self) -> list[Role]:
        return [self.write, self.read]

    async def write(self, probe: Probe) -> None:
        async for number in self.numbers(probe):
            await self._produce(probe, number, None)

    async def _produce(self, probe: Probe, number: int, transactional_id: str | None, **batch: Any) -> None:
        record = Record(0, self._world.cluster.nodes[0].clock.now_ms(), None, b"%d" % number)
        topic = {"name": self.name, "partition_data": [{"records": build_batch([record], **batch)}]}
        response = await probe.call(
            self.tp,
            "PRODUCE",
            12,
            transactional_id=transactional_id,
            acks=-1,
            timeout_ms=_PRODUCE_TIMEOUT_MS,
            topic_data=[topic],
        )
        offset = response.responses[0].partition_responses[0].base_offset
        self._world.invariants.replicas.on_acked(self.tp, offset)

    async def read(self, probe: Probe) -> None:
        offset = 0
        while True:
            response = await probe.persist(partial(self._fetch, probe, offset))
            entries, _, offset = visible(self._world.verdict, response.responses[0].partitions[0], offset)
            for entry in entries:
                self.on_received(int(entry.value))

    async def _fetch(self, probe: Probe, offset: int) -> Any:
        """Without the leader epoch, a former leader would go on serving the consumer as a follower."""
        leader = await probe.node_of(self.tp)
        fields = fetch_fields(self.tp, offset, 1 << 20, _WAIT_MS)
        fields["topics"][0]["partitions"][0]["current_leader_epoch"] = probe.client.leader_epochs[self.tp]
        return await probe.ask_node(leader, "FETCH", 12, **fields)


class TransactionLane(RecordLane):
    """A transaction for each record, and a consumer of committed records."""

    async def write(self, probe: Probe) -> None:
        name = self.name
        granted = await probe.call(
            name, "INIT_PRODUCER_ID", 4, transactional_id=name, transaction_timeout_ms=60_000
        )
        async for number in self.numbers(probe):
            producer = {"producer_id": granted.producer_id, "producer_epoch": granted.producer_epoch}
            await self._produce(probe, number, name, base_sequence=0, attributes=TRANSACTIONAL, **producer)
            granted = await probe.call(name, "END_TXN", 5, transactional_id=name, committed=True, **producer)


class CommitLane(RecordLane):
    """A group commits each number as its offset, and fetches it back."""

    def roles(self) -> list[Role]:
        return [self.write]

    async def write(self, probe: Probe) -> None:
        group = self.name
        async for number in self.numbers(probe):
            committed = {"name": self.name, "partitions": [{"committed_offset": number}]}
            await probe.call(group, "OFFSET_COMMIT", 7, group_id=group, topics=[committed])
            asked = {"name": self.name, "partition_indexes": [0]}
            response = await probe.call(group, "OFFSET_FETCH", 7, group_id=group, topics=[asked])
            self.on_received(response.topics[0].partitions[0].committed_offset)


class ShareLane(RecordLane):
    """A producer, and a member of a share group that accepts its records with its next fetch."""

    is_queue = True
    _has_joined = False

    def roles(self) -> list[Role]:
        return [self.write, self.read, self.beat]

    @property
    def _member(self) -> dict[str, str]:
        return {"group_id": self.name, "member_id": "member"}

    async def beat(self, probe: Probe) -> None:
        fields: dict[str, Any] = {"member_epoch": 0, "subscribed_topic_names": [self.name]}
        while True:
            response = await probe.call(self.name, "SHARE_GROUP_HEARTBEAT", 1, **self._member, **fields)
            fields = {"member_epoch": response.member_epoch}
            self._has_joined = True
            await asyncio.sleep(response.heartbeat_interval_ms / 1000)

    async def read(self, probe: Probe) -> None:
        while not self._has_joined:
            await probe.client.pause()
        await probe.persist(partial(self._use_session, probe))

    async def _use_session(self, probe: Probe) -> None:
        accepts: list[dict[str, Any]] = []
        for epoch in count():
            partitions = [{"acknowledgement_batches": accepts}]
            response = await probe.ask(
                self.tp,
                "SHARE_FETCH",
                2,
                **self._member,
                share_session_epoch=epoch,
                max_wait_ms=_WAIT_MS,
                min_bytes=1,
                max_records=10,
                batch_size=10,
                topics=[{"topic_id": self._world.image.topic(self.name).topic_id, "partitions": partitions}],
            )
            accepts = [
                accept
                for topic in response.responses
                for one in topic.partitions
                for accept in self._take(one)
            ]

    def _take(self, partition: Any) -> list[dict[str, Any]]:
        """Return the acknowledgements of a response's records. Each batch has one record."""
        data = bytes(partition.records or b"")
        for at, _ in iter_headers(data):
            for record in iter_records(data, at):
                self.on_received(int(record.value or b""))
        return [
            {"first_offset": one.first_offset, "last_offset": one.last_offset, "acknowledge_types": [_ACCEPT]}
            for one in partition.acquired_records
        ]
