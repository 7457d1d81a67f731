"""Loads of the coordinators, each with 192 clients in closed loops. A load fails if a request is refused."""

import asyncio
import base64
import itertools
import math
from collections.abc import Awaitable, Callable
from functools import partial

from tests.bench.scale.meter import Meter, Span
from tests.bench.scale.rig import CLIENTS, Rig, ask, connect
from tests.bench.scale.topics import Partition, check_produced, create_topics, produce_fields
from tests.sim.client import Wire

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.record_batch import TRANSACTIONAL

_GROUP, _TRANSACTION = 0, 1
_ACCEPT = 1
_RECORD_LIMIT = 1
"""The mode of ShareFetch in which `max_records` may divide a batch."""
_RECORDS_OF_A_BATCH = 100
_BACKLOG_BATCHES = 8

_Client = Callable[[Rig, int, Partition, Meter], Awaitable[None]]


async def commits(rig: Rig) -> Span:
    """Each client is a group that commits one offset at a time."""
    return await _run(rig, _commit, Meter(rig, warm_up=5_000, measured=25_000))


async def commits_at_one_leader(rig: Rig) -> Span:
    """Commits of groups that all have one coordinator, so that the busiest process leads each commit."""
    return await _run(rig, partial(_commit, leader=1), Meter(rig, warm_up=5_000, measured=50_000))


async def transactions(rig: Rig) -> Span:
    """Each client is a producer that writes one record and commits."""
    return await _run(rig, _transact, Meter(rig, warm_up=1_500, measured=5_000))


async def acknowledgements(rig: Rig) -> Span:
    """Each client is the only consumer of a share group. Its poll for one message accepts the one before."""
    return await _run(rig, _poll, Meter(rig, warm_up=4_000, measured=15_000))


async def _run(rig: Rig, client: _Client, meter: Meter) -> Span:
    partitions = (await create_topics(rig)).partitions
    chosen = zip(range(CLIENTS), itertools.cycle(partitions))
    await asyncio.gather(*(client(rig, number, partition, meter) for number, partition in chosen))
    return meter.span


async def _find_coordinator(rig: Rig, key: str, key_type: int) -> int:
    wire = await connect(rig.brokers[1])
    found = await ask(wire, ApiKey.FIND_COORDINATOR, 3, key=key, key_type=key_type)
    wire.close()
    assert not found.error_code, found
    return found.node_id


async def _connect_to_coordinator(rig: Rig, key: str, key_type: int) -> Wire:
    return await connect(rig.brokers[await _find_coordinator(rig, key, key_type)])


async def _commit(
    rig: Rig, number: int, partition: Partition, meter: Meter, leader: int | None = None
) -> None:
    for attempt in itertools.count():
        group = f"group{number}-{attempt}"
        if leader is None or await _find_coordinator(rig, group, _GROUP) == leader:
            break
    coordinator = await _connect_to_coordinator(rig, group, _GROUP)
    offset = 0
    while not meter.is_over:
        offset += 1
        offsets = [{"partition_index": partition.index, "committed_offset": offset}]
        topics = [{"name": partition.topic, "partitions": offsets}]
        response = await ask(coordinator, ApiKey.OFFSET_COMMIT, 8, group_id=group, topics=topics)
        assert not response.topics[0].partitions[0].error_code, response
        meter.add()

    topics = [{"name": partition.topic, "partition_indexes": [partition.index]}]
    stored = await ask(coordinator, ApiKey.OFFSET_FETCH, 7, group_id=group, topics=topics)
    assert stored.topics[0].partitions[0].committed_offset == (offset or -1), (offset, stored)
    coordinator.close()


async def _transact(rig: Rig, number: int, partition: Partition, meter: Meter) -> None:
    name = f"producer{number}"
    coordinator = await _connect_to_coordinator(rig, name, _TRANSACTION)
    leader = await connect(rig.brokers[partition.leader])
    known = await ask(
        coordinator, ApiKey.INIT_PRODUCER_ID, 5, transactional_id=name, transaction_timeout_ms=60_000
    )
    while not meter.is_over:
        assert not known.error_code, known
        producer = {"producer_id": known.producer_id, "producer_epoch": known.producer_epoch}
        fields = produce_fields(rig, partition, base_sequence=0, attributes=TRANSACTIONAL, **producer)
        check_produced(await ask(leader, ApiKey.PRODUCE, 12, transactional_id=name, **fields))
        # The response has the epoch for the next transaction.
        known = await ask(coordinator, ApiKey.END_TXN, 5, transactional_id=name, committed=True, **producer)
        meter.add()
    coordinator.close()
    leader.close()


async def _join_share_group(rig: Rig, number: int, partition: Partition) -> dict[str, str]:
    """Makes a group that begins at the partition's first record. Returns the fields that name its member."""
    group = f"queue{number}"
    member_id = base64.urlsafe_b64encode((number + 1).to_bytes(16)).decode().rstrip("=")
    member = {"group_id": group, "member_id": member_id}
    coordinator = await _connect_to_coordinator(rig, group, _GROUP)
    starts = [{"partition_index": partition.index, "start_offset": 0}]
    topics = [{"topic_name": partition.topic, "partitions": starts}]
    await ask(coordinator, ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id=group, topics=topics)
    joined = await ask(
        coordinator, ApiKey.SHARE_GROUP_HEARTBEAT, 1, subscribed_topic_names=[partition.topic], **member
    )
    assert not joined.error_code, joined
    coordinator.close()
    return member


async def _poll(rig: Rig, number: int, partition: Partition, meter: Meter) -> None:
    leader = await connect(rig.brokers[partition.leader])
    batch = produce_fields(rig, partition, _RECORDS_OF_A_BATCH)
    for _ in range(math.ceil(_BACKLOG_BATCHES * rig.scale)):
        check_produced(await ask(leader, ApiKey.PRODUCE, 9, **batch))
    member = await _join_share_group(rig, number, partition)
    limits = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 1, "batch_size": 1}

    epochs, held = itertools.count(), []
    while not meter.is_over:
        accepts = [{"first_offset": one, "last_offset": one, "acknowledge_types": [_ACCEPT]} for one in held]
        partitions = [{"partition_index": partition.index, "acknowledgement_batches": accepts}]
        response = await ask(
            leader,
            ApiKey.SHARE_FETCH,
            2,
            topics=[{"topic_id": partition.topic_id, "partitions": partitions}],
            share_session_epoch=next(epochs),
            share_acquire_mode=_RECORD_LIMIT,
            **member,
            **limits,
        )
        assert not response.error_code, response
        (fetched,) = response.responses[0].partitions
        assert not fetched.error_code and not fetched.acknowledge_error_code, response
        held = [one.first_offset for one in fetched.acquired_records]
        meter.add(len(accepts))
    leader.close()
