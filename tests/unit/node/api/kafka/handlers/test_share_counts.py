"""What a queue counts, expires and loses while no worker asks, and the changes of single messages."""

import asyncio

import pytest
from tests.support.in_process.share_members import (
    ACCEPT,
    INDEXED,
    REJECT,
    RELEASE,
    ShareMember,
    counts,
    make_queue,
    manage,
    peek,
    publish,
    trim,
    until_counts,
)

from odradek.node.groups.share.state import ShareStates
from odradek.proto.kafka.record_batch import TRANSACTIONAL

COMMITTED = {"share.isolation.level": "read_committed"}
BOUND = {"odradek.share.bindings": "t:mine"}
DEAD_LETTERS = {"errors.deadletterqueue.topic.name": "dlq.q"}
MINE, OTHER, BRIEF, LATER = {"route": "mine"}, {"route": "other"}, {"ttl_ms": 60_000}, {"delay_ms": 3_600_000}


async def create_dead_letters(kafka):
    await kafka.create("dlq.q", configs={"errors.deadletterqueue.group.enable": "true"})


async def begin(kafka, *headers):
    producer = await kafka.ask("INIT_PRODUCER_ID", 5, transaction_timeout_ms=600_000, transactional_id="x")
    ids = {
        "transactional_id": "x",
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
    }
    await publish(kafka, *headers, attributes=TRANSACTIONAL, base_sequence=0, **ids)
    return ids


async def end(kafka, ids, *, committed):
    await kafka.ask("END_TXN", committed=committed, **ids)
    await kafka.until(lambda: kafka.node.replicas.get("t", 0).log.offsets.first_unstable is None)


async def peeked(kafka, state):
    return [one.offset for one in await peek(kafka, state)]


async def restarted(kafka, start, data):
    await kafka.broker.__aexit__(None, None, None)
    return await start(data=data)


async def test_markers_and_aborted_records_are_no_messages(indexed):
    await make_queue(indexed, COMMITTED)
    await make_queue(indexed, group_id="uncommitted")
    await publish(indexed, {})
    await end(indexed, await begin(indexed, LATER, BRIEF, *[{}] * 298), committed=False)
    await end(indexed, await begin(indexed, {}, LATER), committed=True)
    assert await counts(indexed, "ready delayed", group_id="uncommitted") == (301, 2)
    await indexed.broker.advance_clock(61)
    assert await counts(indexed, "ready delayed expired") == (2, 1, 0)
    assert (await peeked(indexed, "READY"), await peeked(indexed, "DELAYED")) == ([0, 302], [303])
    member = ShareMember(indexed)
    assert await member.offsets(1) == [0]
    await member.acknowledge((0, 0, ACCEPT))
    assert await counts(indexed, "start_offset ready expired") == (302, 1, 0)
    assert (await manage(indexed, "PURGE", "READY", "DELAYED")).changed == 2


async def test_an_open_transaction_holds_the_start_and_is_neither_counted_nor_purged(indexed):
    await make_queue(indexed, COMMITTED)
    ids = await begin(indexed, {}, {})
    await publish(indexed, {})
    assert await counts(indexed, "start_offset ready") == (0, 1)
    assert (await manage(indexed, "PURGE", "READY", "DELAYED")).changed == 1
    await end(indexed, ids, committed=True)
    assert await counts(indexed, "ready lost") == (2, 0)
    assert await ShareMember(indexed).offsets() == [0, 1]


async def test_messages_expire_once_wherever_they_wait(start, tmp_path):
    kafka = await start(data=tmp_path)
    await kafka.create("t", configs=INDEXED)
    await create_dead_letters(kafka)
    await make_queue(kafka, BOUND | DEAD_LETTERS)
    await publish(kafka, MINE | BRIEF)
    member = ShareMember(kafka)
    await member.fetch()
    await member.acknowledge((0, 0, RELEASE, {"delay_ms": 600_000}))
    await publish(kafka, OTHER, MINE, MINE | BRIEF, OTHER | BRIEF, MINE, MINE | BRIEF | {"priority": 7})
    await kafka.broker.advance_clock(61)
    assert await counts(kafka, "ready backing_off") == (2, 0)
    await until_counts(kafka, "start_offset expired dead", (2, 3, 3))
    kafka = await restarted(kafka, start, tmp_path)
    assert await peeked(kafka, "READY") == [2, 5]
    assert (await manage(kafka, "REDRIVE", limit=2)).changed == 2
    assert await ShareMember(kafka).offsets() == [0, 2, 3, 5]
    assert await counts(kafka, "ready expired dead lost") == (0, 3, 1, 0)


async def test_an_aborted_record_does_not_expire_at_a_fetch(indexed):
    await make_queue(indexed, COMMITTED)
    await end(indexed, await begin(indexed, BRIEF, BRIEF), committed=False)
    await end(indexed, await begin(indexed, BRIEF, {}), committed=True)
    await indexed.broker.advance_clock(61)
    assert await ShareMember(indexed).offsets() == [4]
    assert await counts(indexed, "expired") == (1,)


@pytest.mark.ci
async def test_dead_letters_that_cannot_be_written_leave_room_for_live_messages(indexed):
    await make_queue(indexed, DEAD_LETTERS | {"odradek.share.max.open.records": 100})
    await publish(indexed, {}, *[BRIEF] * 300)
    await indexed.broker.advance_clock(61)
    assert await counts(indexed, "ready archiving") == (1, 300)
    assert await ShareMember(indexed).offsets(1) == [0]
    await create_dead_letters(indexed)
    await until_counts(indexed, "expired dead archiving", (300, 300, 0))


@pytest.mark.parametrize("fetches_first", [False, True])
async def test_only_the_queues_own_messages_are_lost(indexed, fetches_first):
    await make_queue(indexed, BOUND | COMMITTED)
    await end(indexed, await begin(indexed, MINE, MINE), committed=False)
    await publish(indexed, OTHER, MINE, OTHER, MINE | LATER)
    await trim(indexed, 7)
    await indexed.until(lambda: indexed.node.replicas.get("t", 0).log.local.segments[0].base_offset == 7)
    await publish(indexed, MINE)
    if fetches_first:
        assert await ShareMember(indexed).offsets() == [7]
    assert await counts(indexed, "lost lag") == await counts(indexed, "lost lag") == (2, 1)


async def test_a_loss_before_a_restart_is_bounded_by_the_last_count(start, tmp_path):
    kafka = await start(data=tmp_path)
    await kafka.create("t", configs=INDEXED)
    await make_queue(kafka, BOUND)
    await publish(kafka, OTHER, OTHER, MINE)
    assert await counts(kafka, "start_offset") == (2,)
    await trim(kafka, 3)
    kafka = await restarted(kafka, start, tmp_path)
    assert await counts(kafka, "lost") == await counts(kafka, "lost") == (1,)


async def test_cancellations_outlast_a_restart_and_are_no_open_records(start, tmp_path):
    kafka = await start(data=tmp_path)
    await kafka.create("t", configs=INDEXED)
    await make_queue(kafka, {"odradek.share.max.open.records": 100})
    await make_queue(kafka, group_id="other")
    await publish(kafka, {}, {}, *[LATER] * 112)
    member = ShareMember(kafka)
    await member.fetch(1)
    await member.acknowledge((0, 0, RELEASE, {"delay_ms": 600_000}))
    await asyncio.gather(*(manage(kafka, "CANCEL_ONE", offset=offset) for offset in (0, 1, *range(3, 113))))
    kafka = await restarted(kafka, start, tmp_path)
    assert await counts(kafka, "lag delayed") == (2, 2)
    assert await peeked(kafka, "DELAYED") == [2, 113]
    await kafka.broker.advance_clock(3601)
    member = ShareMember(kafka)
    assert await member.offsets(1) + await member.offsets(1) == [2, 113]
    assert await counts(kafka, "ready lost") == (0, 0)
    assert await counts(kafka, "ready", group_id="other") == (114,)
    stored = kafka.node.coordinators.read(ShareStates, "q").groups["q"][member.topic_id][0]
    assert [one.first for one in stored.ranges] == [2, 113]


async def test_a_dead_letter_that_left_by_its_id_is_never_redriven_or_lost(indexed):
    await create_dead_letters(indexed)
    await make_queue(indexed, DEAD_LETTERS)
    await publish(indexed, *[{}] * 7)
    member = ShareMember(indexed)
    await member.fetch()
    await member.acknowledge((0, 6, REJECT))
    await until_counts(indexed, "dead", (7,))
    for action, offset in ("DROP_ONE", 2), ("DROP_ONE", 0), ("REDRIVE_ONE", 5), ("DROP_ONE", 6):
        await manage(indexed, action, offset=offset)
    assert await member.fetch() == [(5, 1)]
    await trim(indexed, 4)
    assert (await manage(indexed, "REDRIVE")).changed == 1
    assert await member.offsets() == [4]
    assert await peeked(indexed, "DEAD") == [1, 3]
    await trim(indexed, 2, "dlq.q")
    assert await counts(indexed, "dead lost") == (1, 1)


@pytest.mark.ci
async def test_messages_expire_after_their_log_has_moved_to_another_directory(start, tmp_path):
    paths = {str(tmp_path / name) for name in "de"}
    kafka = await start(data=",".join(paths))
    await kafka.create("t", configs=INDEXED)
    await create_dead_letters(kafka)
    await make_queue(kafka, COMMITTED | DEAD_LETTERS)
    await publish(kafka, {})
    assert await counts(kafka, "ready") == (1,)
    partition = kafka.node.replicas.find("t", 0)
    (there,) = paths - {partition.log.log_dir.path}
    await kafka.ask(
        "ALTER_REPLICA_LOG_DIRS", dirs=[{"path": there, "topics": [{"name": "t", "partitions": [0]}]}]
    )
    await kafka.until(lambda: partition.log.log_dir.path == there)
    await publish(kafka, BRIEF)
    await kafka.broker.advance_clock(61)
    await until_counts(kafka, "ready expired dead", (1, 1, 1))
