import asyncio

import pytest
from tests.support.in_process.share_members import (
    ACCEPT,
    INDEXED,
    REJECT,
    RELEASE,
    RENEW,
    ShareMember,
    configure,
    counts,
    make_queue,
    manage,
    peek,
    publish,
    trim,
)
from tests.support.in_process.truncating import truncate
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke
from tests.support.waiting import until
from tests.unit.node.api.kafka.handlers.responses import error

from odradek.common.slices import finish
from odradek.node.cluster.lease import Lease
from odradek.node.groups.share.state import ShareStates
from odradek.node.queues.leader import log_view, ownership, sessions, shard_writer
from odradek.node.queues.leader.reader import decode_batches
from odradek.node.queues.upkeep.expiry import ExpiryTracker
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL, compute_crc, iter_records, parse_header
from odradek.storage.log.local_log import LocalLog
from odradek.storage.partition.partition_log import PartitionLog


async def test_members_share_a_partition_and_each_record_has_one_holder(any_topic):
    kafka = any_topic
    await make_queue(kafka)
    await publish(kafka, *[{}] * 6)
    a, b = ShareMember(kafka, "a"), ShareMember(kafka, "b")
    assert await a.fetch(2) == [(0, 1), (1, 1)]
    assert a.response.acquisition_lock_timeout_ms == 30_000
    assert await b.fetch(3) == [(2, 1), (3, 1), (4, 1)]
    assert await a.acknowledge((1, 2, ACCEPT)) == "INVALID_RECORD_STATE"
    assert await counts(kafka, "start_offset ready acquired") == (0, 1, 5), "all or nothing"
    assert await b.acknowledge((2, 4, [ACCEPT, RELEASE, REJECT])) == "NONE"
    assert await a.fetch(acks=[(0, 1, ACCEPT)]) == [(3, 2), (5, 1)]
    assert await counts(kafka, "start_offset lag discarded") == (3, 2, 1)
    assert await a.acknowledge((2, 2, ACCEPT), is_unordered=True) == "INVALID_RECORD_STATE"


async def test_a_leader_without_its_lease_may_lack_an_acknowledged_offset(indexed, monkeypatch):
    await make_queue(indexed)
    await publish(indexed, {})
    member = ShareMember(indexed)
    await member.fetch()
    assert await member.acknowledge((1, 1, ACCEPT)) == "INVALID_REQUEST"
    monkeypatch.setattr(Lease, "is_held", lambda _: False)
    assert await member.acknowledge((1, 1, ACCEPT)) == "NOT_LEADER_OR_FOLLOWER"
    assert await member.acknowledge((0, 0, ACCEPT)) == "NONE"


async def test_a_leader_without_its_lease_renews_a_lock_if_the_coordinator_confirms_it(indexed, monkeypatch):
    await make_queue(indexed)
    await publish(indexed, {}, {})
    member = ShareMember(indexed)
    assert await member.offsets(1) == [0]
    monkeypatch.setattr(Lease, "is_held", lambda _: False)
    assert await member.acknowledge((0, 0, RENEW), is_renew_ack=True) == "NONE"
    assert await member.acknowledge((1, 1, RENEW), is_renew_ack=True) == "NOT_LEADER_OR_FOLLOWER"
    share = indexed.node.shares.loaded("q", (indexed.node.image.topic("t").topic_id, 0))
    share.ownership.owner += 1  # the coordinator has another owner, as after a successor's load
    assert await member.acknowledge((0, 0, RENEW), is_renew_ack=True) != "NONE"


async def test_a_parked_fetch_gets_the_next_record_and_others_wait_on(any_topic):
    kafka = any_topic
    await make_queue(kafka)
    members = [ShareMember(kafka, name) for name in "abc"]
    for member in members:
        assert await member.nothing()
    parked = [asyncio.create_task(member.offsets(1)) for member in members]
    await publish(kafka, {}, {})
    assert await asyncio.gather(*parked[:2]) == [[0], [1]]
    assert not parked[2].done()
    members[0].connection.close()
    assert await parked[2] == [0], "a closed connection releases"


async def test_a_record_is_indexed_during_its_sync_but_counts_only_after_it(indexed, monkeypatch):
    await make_queue(indexed)
    await publish(indexed, {})
    member = ShareMember(indexed)
    assert await member.offsets() == [0]
    reports, on_flushed = asyncio.Queue(), LocalLog.on_flushed
    monkeypatch.setattr(LocalLog, "on_flushed", lambda *report: reports.put_nowait(report))
    publishing = asyncio.create_task(publish(indexed, {"priority": 7}, {"expires.at": 1}))
    report = await reports.get()
    assert await member.nothing() and await counts(indexed, "ready expired") == (0, 0)
    index, expiries = indexed.node.replicas.by_key["t", 0].log.queue, ExpiryTracker()
    assert index.end_offset == 3
    finish(expiries.advance(index.runs, 1, 5))
    assert finish(index.maintain(5)) == 505, "the upkeep must come back for the expired record"
    on_flushed(*report)
    await publishing
    assert await member.offsets() == [1]
    assert finish(expiries.advance(index.runs, 3, 5)), "the report before the commit was of no use"


async def test_whole_batches_are_acquired_unless_the_mode_is_record_limit(any_topic):
    kafka = any_topic
    await make_queue(kafka)
    await publish(kafka, *[{}] * 3)
    await publish(kafka, *[{}] * 3)
    member = ShareMember(kafka)
    assert await member.offsets(1) == [0]
    assert await member.offsets(1, mode=0) == [1, 2]
    assert await member.offsets(2, mode=0, max_bytes=1) == [3, 4, 5]


@pytest.mark.parametrize(("mode", "expected"), [(0, [(0, 5), (6, 10), (11, 17)]), (1, [(0, 17)])])
async def test_ranges_end_with_the_batch_that_reaches_the_batch_size(indexed, mode, expected):
    await make_queue(indexed)
    for size in 3, 3, 4, 1, 7:
        await publish(indexed, *[{}] * size)
    member = ShareMember(indexed)
    await member.fetch(mode=mode, batch_size=5)
    ranges = member.response.responses[0].partitions[0].acquired_records
    assert [(span.first_offset, span.last_offset) for span in ranges] == expected


async def test_a_whole_batch_ends_at_a_record_that_is_not_next(indexed):
    await make_queue(indexed)
    await publish(indexed, {}, {}, {"delay_ms": 60_000}, {})
    assert await ShareMember(indexed).offsets(1, mode=0) == [0, 1]


async def test_records_that_do_not_fit_the_response_keep_their_count(any_topic):
    await make_queue(any_topic)
    for _ in range(3):
        await publish(any_topic, {}, value=bytes(1000))
    member = ShareMember(any_topic)
    assert await member.fetch(max_bytes=2500) == [(0, 1), (1, 1)]
    assert await member.fetch() == [(2, 1)]


@pytest.mark.parametrize(("codec", "sent"), [(0, [1, 3]), (1, [0, 1, 2, 3, 4])])
async def test_an_uncompressed_batch_is_cut_down_to_the_acquired_records(indexed, codec, sent):
    await make_queue(indexed)
    await publish(indexed, {}, {"priority": 6}, {}, {"priority": 7}, {}, codec=codec)
    member = ShareMember(indexed)
    assert await member.offsets(2) == [1, 3]
    batch = member.response.responses[0].partitions[0].records
    assert [record.offset for record in iter_records(batch)] == sent
    assert parse_header(batch).crc == compute_crc(batch, 0, len(batch))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("codec", "size", "sent"), [(1, 9, 1), (2, 9, 1), (3, 9, 1), (4, 9, 1), (4, 200_000, 6)]
)
async def test_a_compressed_batch_that_many_polls_share_is_cut_unless_it_is_large(indexed, codec, size, sent):
    await make_queue(indexed)
    await publish(indexed, *[{}] * 6, value=bytes(size), codec=codec)
    member = ShareMember(indexed)
    for offset in range(6):
        assert await member.offsets(1) == [offset]
    batch = member.response.responses[0].partitions[0].records
    assert [record.value for record in iter_records(batch)] == [bytes(size)] * sent
    assert parse_header(batch).crc == compute_crc(batch, 0, len(batch))


async def test_a_decompressed_batch_that_is_read_again_loses_no_record(indexed, monkeypatch):
    monkeypatch.setattr(log_view, "_BUSY_MS", 60_000)  # so that it reads ahead
    await make_queue(indexed)
    for priority in (6, 5):
        await publish(indexed, {"priority": priority})
    await publish(indexed, {}, *[{"priority": 7}] * 4, codec=1)
    member = ShareMember(indexed)
    for offset in (3, 4, 5):
        assert await member.offsets(1) == [offset]
    assert await member.offsets() == [0, 1, 2, 6]
    batches = member.response.responses[0].partitions[0].records
    assert [record.offset for record in finish(decode_batches(batches))] == [0, 1, 2, 6]


async def test_tenants_take_turns_also_if_a_response_has_room_for_only_one(indexed):
    await make_queue(indexed)
    for tenant in "aabb":
        await publish(indexed, {"tenant": tenant}, value=bytes(1000))
    member = ShareMember(indexed)
    (first,) = await member.offsets(max_bytes=1500)
    assert await member.offsets(max_bytes=1500, acks=[(first, first, ACCEPT)]) == [2 - first]


async def test_the_last_delivery_comes_alone_and_then_the_record_is_given_up(any_topic):
    await make_queue(any_topic, {"share.delivery.count.limit": 3})
    await publish(any_topic, {}, {})
    member = ShareMember(any_topic)
    assert await member.fetch() == [(0, 1), (1, 1)]
    assert await member.fetch(acks=[(0, 1, RELEASE)]) == [(0, 2), (1, 2)]
    assert await member.fetch(acks=[(0, 1, RELEASE)]) == [(0, 3)]
    assert await member.fetch(acks=[(0, 0, RELEASE)]) == [(1, 3)]
    assert await counts(any_topic, "discarded lag") == (1, 1)


async def test_after_a_crash_a_member_has_one_last_delivery_at_a_time_beside_other_records(any_topic):
    await make_queue(any_topic, {"share.delivery.count.limit": 3})
    await publish(any_topic, {}, {}, {})
    for _ in range(2):
        crashing = ShareMember(any_topic)
        assert await crashing.offsets(2) == [0, 1]
        crashing.connection.close()
    a, b = ShareMember(any_topic, "a"), ShareMember(any_topic, "b")
    assert await a.fetch() == [(0, 3)]
    assert await a.fetch() == [(2, 1)]
    assert await b.fetch() == [(1, 3)]


async def test_a_backlog_in_another_lane_does_not_put_off_a_last_delivery(indexed):
    await make_queue(indexed, {"share.delivery.count.limit": 3})
    await publish(indexed, {"priority": 7}, {}, {})
    busy, crashing = ShareMember(indexed, "busy"), ShareMember(indexed)
    await crashing.fetch(1)
    assert await crashing.fetch(1, acks=[(0, 0, RELEASE)]) == [(0, 2)]
    assert await busy.offsets(1) == [1]
    crashing.connection.close()
    assert await busy.fetch() == [(0, 3)]


async def test_a_lock_expires_unless_it_is_renewed(start):
    kafka = await start({"group.share.min.record.lock.duration.ms": "1000"})
    await kafka.create("t")
    await make_queue(kafka, {"share.record.lock.duration.ms": 1000})
    await publish(kafka, {}, {})
    a, b = ShareMember(kafka, "a"), ShareMember(kafka, "b")
    assert await a.offsets() == [0, 1]
    assert await a.acknowledge((0, 0, RENEW)) == "INVALID_REQUEST"
    await configure(kafka, "q", {"share.record.lock.duration.ms": 30_000})
    assert await a.acknowledge((0, 0, RENEW), is_renew_ack=True) == "NONE"
    assert await b.fetch() == [(1, 2)]
    assert await a.acknowledge((1, 1, ACCEPT)) == "INVALID_RECORD_STATE"
    await configure(kafka, "q", {"share.renew.acknowledge.enable": "false"})
    assert await a.acknowledge((0, 0, RENEW), is_renew_ack=True) == "INVALID_RECORD_STATE"
    assert await a.acknowledge((0, 0, ACCEPT)) == "NONE"


async def test_a_slow_record_stops_nothing_but_the_number_of_locks_is_limited(any_topic):
    await make_queue(any_topic, {"share.partition.max.record.locks": 100})
    await publish(any_topic, *[{}] * 400)
    slow, other = ShareMember(any_topic, "slow"), ShareMember(any_topic, "other")
    assert await slow.offsets(1) == [0]
    for first in (1, 100, 199):
        assert await other.offsets() == list(range(first, first + 99))
        assert await slow.nothing()
        await other.acknowledge((first, first + 98, ACCEPT))


@pytest.mark.parametrize(
    ("acks", "expected"),
    [
        ([(1, 0, ACCEPT)], "INVALID_REQUEST"),
        ([(1, 1, ACCEPT), (0, 0, ACCEPT)], "INVALID_REQUEST"),
        ([(0, 1, [ACCEPT] * 3)], "INVALID_REQUEST"),
        ([(0, 0, 5)], "INVALID_REQUEST"),
        ([(0, 2**62, ACCEPT)], "INVALID_REQUEST"),
        ([(0, 0, RELEASE, {"delay_ms": 10**12})], "INVALID_REQUEST"),
        ([(0, 2, ACCEPT)], "INVALID_RECORD_STATE"),
    ],
)
async def test_a_wrong_acknowledgement_changes_nothing(indexed, acks, expected):
    await make_queue(indexed)
    await publish(indexed, {}, {}, {})
    member = ShareMember(indexed)
    await member.fetch(2)
    assert await member.acknowledge(*acks) == expected
    assert member.response.responses[0].partitions[0].error_message
    assert await counts(indexed, "ready acquired") == (1, 2)


async def test_sessions_have_epochs_and_a_limit(start):
    kafka = await start({"group.share.max.share.sessions": "1"})
    await kafka.create("t")
    await make_queue(kafka)
    await publish(kafka, {})
    a, b = ShareMember(kafka, "a"), ShareMember(kafka, "b")
    assert await a.acknowledge((0, 0, ACCEPT)) == "INVALID_SHARE_SESSION_EPOCH"
    assert await a.acknowledge((0, 0, ACCEPT)) == "SHARE_SESSION_NOT_FOUND"
    a.epoch = 0
    assert await a.offsets() == [0]
    assert await a.acknowledge((0, 0, ACCEPT), share_session_epoch=7) == "INVALID_SHARE_SESSION_EPOCH"
    refused = asyncio.create_task(b.ask("SHARE_FETCH", [], max_wait_ms=50))
    await asyncio.sleep(0)
    assert not refused.done(), "clients would try again at once"
    assert error(await refused) == "SHARE_SESSION_LIMIT_REACHED"
    assert error(await a.ask("SHARE_ACKNOWLEDGE", [], share_session_epoch=-1)) == "NONE"
    b.epoch = 0
    assert await b.fetch() == [(0, 2)]


async def test_partitions_take_turns_and_a_session_remembers_them(kafka):
    await kafka.create("t", (1,), (1,))
    await make_queue(kafka, partitions=(0, 1))
    member = ShareMember(kafka, partitions=(0, 1))
    assert await member.nothing()
    for index in (0, 1):
        await publish(kafka, {}, {}, {}, partition=index)
    member.partitions = ()
    assert [await member.offsets(1) for _ in range(4)] == [[0], [0], [1], [1]]
    forgotten = [{"topic_id": member.topic_id, "partitions": [0]}]
    assert await member.offsets(forgotten_topics_data=forgotten) == [2]


@pytest.mark.parametrize(("reset", "first"), [("latest", 2), ("earliest", 0), ("by_duration:PT1H", 1)])
async def test_a_new_group_starts_by_its_setting_and_in_an_added_partition_at_zero(kafka, reset, first):
    await kafka.create("t")
    await kafka.produce(1000)
    await publish(kafka, {})
    await configure(kafka, "q", {"share.auto.offset.reset": reset})
    await kafka.ask("SHARE_GROUP_HEARTBEAT", group_id="q", member_id="a", subscribed_topic_names=["t"])
    assert await counts(kafka, "start_offset") == (first,)
    await kafka.ask(
        "CREATE_PARTITIONS", topics=[{"name": "t", "count": 2, "assignments": None}], timeout_ms=9000
    )
    await publish(kafka, {}, partition=1)
    assert await ShareMember(kafka, partitions=(1,)).offsets() == [0]


async def test_a_new_group_and_a_purge_do_not_trust_the_high_watermark_of_a_new_leader(any_topic):
    kafka = any_topic
    await make_queue(kafka)
    for _ in range(3):
        await publish(kafka, {})
    replica = kafka.node.replicas.get("t", 0).replica
    replica.offsets.high_watermark, replica.epoch_start_offset = 1, 3
    await kafka.ask("SHARE_GROUP_HEARTBEAT", group_id="new", member_id="a", subscribed_topic_names=["t"])
    assert await counts(kafka, "start_offset ready lag lost", group_id="new") == (3, 0, 0, 0)
    with pytest.raises(AssertionError, match="catching up"):
        await manage(kafka, "PURGE", "READY", "DELAYED")
    replica.offsets.high_watermark = 3
    assert (await manage(kafka, "PURGE", "READY", "DELAYED")).changed == 3


async def test_a_purge_fails_while_the_index_cannot_be_written(indexed, monkeypatch):
    def full_disk(*_):
        yield
        return ErrorCode.KAFKA_STORAGE_ERROR

    await make_queue(indexed)
    with monkeypatch.context() as patch:
        patch.setattr("odradek.storage.queue.index.QueueIndex.catch_up", full_disk)
        await publish(indexed, {}, {})
        with pytest.raises(AssertionError, match="ends early"):
            await manage(indexed, "PURGE", "READY", "DELAYED")
    assert (await manage(indexed, "PURGE", "READY", "DELAYED")).changed == 2


async def test_a_reset_reaches_the_leader_that_has_the_old_state(any_topic):
    await make_queue(any_topic)
    await publish(any_topic, {}, {}, {})
    old = ShareMember(any_topic, "old")
    await old.fetch()
    await old.acknowledge((0, 1, ACCEPT))
    await make_queue(any_topic, start=1)
    assert await ShareMember(any_topic, "new").fetch() == [(1, 1), (2, 1)]
    assert await old.acknowledge((2, 2, ACCEPT)) == "INVALID_RECORD_STATE"


async def test_a_fetch_for_no_share_group_gets_an_error_that_clients_know(kafka):
    await kafka.create("t")
    response = await ShareMember(kafka).ask("SHARE_FETCH", [{}], max_records=1, min_bytes=1, max_wait_ms=50)
    (answer,) = response.responses[0].partitions
    assert (answer.error_code, answer.error_message) == (ErrorCode.UNKNOWN_SERVER_ERROR, "GROUP_ID_NOT_FOUND")
    assert not kafka.node.shares.groups


async def test_what_was_confirmed_is_there_after_a_restart(start, tmp_path):
    kafka = await start(data=tmp_path)
    await kafka.create("t", configs=INDEXED)
    await make_queue(kafka)
    await publish(kafka, {}, {}, {}, {}, {"delay_ms": 3_600_000}, {"priority": 1})
    member = ShareMember(kafka)
    assert await member.offsets() == [0, 1, 2, 3, 5]
    await member.acknowledge((1, 1, ACCEPT), (2, 2, RELEASE), (3, 3, RELEASE, {"delay_ms": 3_600_000}))
    await kafka.broker.__aexit__(None, None, None)
    kafka = await start(data=tmp_path)
    assert await ShareMember(kafka).fetch() == [(0, 1), (2, 2), (5, 1)]
    assert await counts(kafka, "backing_off delayed") == (1, 1)


async def test_delay_expiry_and_back_off_follow_the_clock(indexed):
    kafka = indexed
    await make_queue(kafka, {"odradek.share.backoff.ms": 60_000})
    await publish(kafka, {"delay_ms": 3_600_000}, {"ttl_ms": 30_000}, {}, {"delay_ms": 150})
    member = ShareMember(kafka)
    assert await member.offsets(2) == [1, 2]
    assert await member.offsets(acks=[(1, 2, RELEASE)]) == [3], "back-off blocks no other record"
    assert [one.offset for one in await peek(kafka, "BACKING_OFF")] == [1, 2]
    assert [one.offset for one in await peek(kafka, "DELAYED")] == [0]
    await kafka.broker.advance_clock(59)
    assert await member.nothing()
    await kafka.broker.advance_clock(17)
    assert await member.fetch() == [(2, 2)]
    assert await counts(kafka, "expired delayed") == (1, 1)
    await kafka.broker.advance_clock(3600)
    assert await member.fetch() == [(0, 1)]


async def test_priority_comes_first_and_tenants_take_turns(indexed):
    await make_queue(indexed)
    await publish(indexed, *[{"tenant": "noisy"}] * 5000)
    await publish(indexed, {"tenant": "quiet"}, {"tenant": "quiet"}, {"priority": 7}, {"priority": 0})
    assert [one.offset for one in await peek(indexed, "READY", 2)] == [5002, 0]
    member = ShareMember(indexed)
    assert await member.offsets(1) == [5002]
    assert await member.offsets(2) == [0, 5000]
    assert await member.offsets(10) == [*range(1, 10), 5001]


async def test_one_tenant_fills_only_half_of_the_open_records(indexed):
    await make_queue(indexed, {"odradek.share.max.open.records": 100, "odradek.share.backoff.ms": 60_000})
    await publish(indexed, *[{"tenant": "failing"}] * 200, {"tenant": "fine", "delay_ms": 60_000})
    member = ShareMember(indexed)
    assert await member.offsets() == list(range(50))
    await member.acknowledge((0, 49, RELEASE))
    await publish(indexed, {"tenant": "fine"})
    assert await member.offsets() == [201]


async def test_each_group_gets_the_routes_of_its_bindings(indexed):
    await make_queue(indexed, {"odradek.share.bindings": "t:order.*,t:#.eu"})
    await make_queue(indexed, group_id="all")
    await publish(
        indexed, *[{"route": route} for route in ("order.new", "order.new.us", "user.new.eu", "user")]
    )
    assert await counts(indexed, "ready") == (2,)
    assert await ShareMember(indexed).offsets() == [0, 2]
    assert await ShareMember(indexed, group_id="all").offsets() == [0, 1, 2, 3]


async def test_the_index_can_be_switched_on_under_a_running_group(kafka):
    await kafka.create("t")
    await make_queue(kafka)
    await publish(kafka, {}, {}, {})
    member = ShareMember(kafka)
    await member.fetch(2)
    await configure(kafka, "t", INDEXED, resource_type=2)
    await publish(kafka, {"delay_ms": 60_000}, {"priority": 7})
    assert await member.offsets(1) == [4]
    assert await member.fetch(acks=[(0, 1, [ACCEPT, RELEASE])]) == [(1, 2), (2, 1)]
    assert await counts(kafka, "delayed lost") == (1, 0)


async def test_records_that_the_log_loses_are_counted(any_topic):
    await make_queue(any_topic)
    await publish(any_topic, *[{}] * 100)
    member = ShareMember(any_topic)
    await member.fetch(3)
    await member.acknowledge((0, 1, [ACCEPT, RELEASE]))
    await trim(any_topic, 90)
    assert await member.offsets(1) == [90]
    assert await counts(any_topic, "lost ready") == (88, 9)
    assert await member.acknowledge((2, 2, ACCEPT), is_unordered=True) == "NONE"


async def test_a_purge_spares_what_is_acquired_and_other_groups(indexed):
    await make_queue(indexed)
    await make_queue(indexed, group_id="other")
    await publish(indexed, *[{}] * 100, {"delay_ms": 60_000})
    member = ShareMember(indexed)
    await member.fetch(2)
    await member.acknowledge((1, 1, RELEASE, {"delay_ms": 60_000}))
    assert (await manage(indexed, "PURGE", "READY", "DELAYED", "BACKING_OFF")).changed == 100
    await publish(indexed, {})
    await indexed.broker.advance_clock(100)
    assert await member.offsets(acks=[(0, 0, ACCEPT)]) == [101]
    assert await counts(indexed, "lag lost") == (1, 0)
    assert await counts(indexed, "ready", group_id="other") == (102,)


async def test_an_unordered_fetch_for_no_records_ends_the_wait_and_acquires_nothing(any_topic):
    await make_queue(any_topic)
    member = ShareMember(any_topic)
    member.epoch = 1
    displaced = asyncio.create_task(member.fetch(is_unordered=True))
    await asyncio.sleep(0)
    assert await member.fetch(0, wait_ms=600_000, is_unordered=True) == await displaced == []
    await publish(any_topic, {})
    assert await member.fetch(0, is_unordered=True) == []
    assert await member.fetch(is_unordered=True) == [(0, 1)]


@pytest.mark.parametrize(
    ("level", "early", "late"), [("read_committed", [], [3, 4]), ("read_uncommitted", [0, 1], [3, 4])]
)
async def test_markers_are_never_delivered_and_aborted_records_by_the_setting(any_topic, level, early, late):
    kafka = any_topic
    await make_queue(kafka, {"share.isolation.level": level})
    member, ids = ShareMember(kafka), {"transactional_id": "x"}
    producer = await kafka.ask("INIT_PRODUCER_ID", 5, transaction_timeout_ms=60_000, **ids)
    for is_committed in (False, True):
        ids |= {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
        await publish(kafka, {}, {}, attributes=TRANSACTIONAL, base_sequence=0, **ids)
        if not is_committed:
            assert await member.offsets(wait_ms=100) == early
        producer = await kafka.ask("END_TXN", committed=is_committed, **ids)
        await kafka.until(lambda: kafka.node.replicas.get("t", 0).log.offsets.first_unstable is None)
    assert await member.offsets(1) + await member.offsets() == late
    assert await counts(kafka, "ready acquired") == (0, len(early) + 2)


async def test_a_session_loses_a_topic_with_the_permission(start):
    kafka = await start(AUTHORIZER)
    await kafka.create("t")
    await make_queue(kafka)
    member = ShareMember(kafka, **await grant(kafka.node, "alice", "READ GROUP q", "READ TOPIC t"))
    assert await member.nothing()
    parked = asyncio.create_task(member.fetch())
    await asyncio.sleep(0)
    await revoke(kafka.node, "alice")
    await grant(kafka.node, "alice", "READ GROUP q")
    await publish(kafka, {})
    assert await parked == []
    (answer,) = (await member.ask("SHARE_FETCH", [], max_records=1)).responses[0].partitions
    assert (error(answer), answer.acquired_records) == ("TOPIC_AUTHORIZATION_FAILED", [])


async def test_a_change_of_the_acls_ends_a_parked_fetch(start):
    kafka = await start(AUTHORIZER)
    await kafka.create("t")
    await make_queue(kafka)
    member = ShareMember(kafka, **await grant(kafka.node, "alice", "READ GROUP q", "READ TOPIC t"))
    assert await member.nothing()
    parked = asyncio.create_task(member.fetch(wait_ms=600_000))
    await kafka.until(lambda: kafka.node.shares.deadlines)
    await revoke(kafka.node, "alice")
    await kafka.until(parked.done)
    assert parked.result() == []


async def test_a_kafka_client_cannot_speak_for_a_stream(start):
    kafka = await start(AUTHORIZER)
    await kafka.create("t")
    await make_queue(kafka)
    await publish(kafka, {})
    assert await ShareMember(kafka, "w").fetch(is_unordered=True, stream_number=1) == [(0, 1)]
    eve = await grant(kafka.node, "eve", "READ GROUP q", "READ TOPIC t")
    for fields in {}, {"is_unordered": True}, {"is_unordered": True, "stream_number": 2}:
        assert (
            await ShareMember(kafka, "w", connected_ms=1, **eve).ask("SHARE_FETCH", [], **fields)
        ).error_code


async def test_offsets_that_an_unclean_election_gives_anew_are_delivered(any_topic):
    kafka = any_topic
    await make_queue(kafka)
    await publish(kafka, {})
    await publish(kafka, {}, {})
    member = ShareMember(kafka)
    await member.fetch()
    await member.acknowledge((0, 2, [ACCEPT, ACCEPT, RELEASE]))
    partition = kafka.node.replicas.get("t", 0)
    truncate(partition.log, 1)
    partition.replica.offsets.high_watermark = 1
    kafka.node.replicas.apply(
        partition, partition.image._replace(leader_epoch=partition.image.leader_epoch + 1)
    )
    await publish(kafka, {}, {}, {})
    await counts(kafka, "ready")
    reclaim = {"first_offset": 2, "last_offset": 2, "acknowledge_types": [ACCEPT], "reclaimed_count": 1}
    topics = [{"topic_id": partition.topic_id, "partitions": [{"acknowledgement_batches": [reclaim]}]}]
    stream = {"member_id": "w", "share_session_epoch": 1, "is_unordered": True, "stream_number": 1}
    answer = await kafka.ask("SHARE_ACKNOWLEDGE", group_id="q", topics=topics, **stream)
    assert "unclean" in answer.responses[0].partitions[0].error_message
    assert await member.fetch() == [(1, 1), (2, 1), (3, 1)]


async def test_a_leader_does_not_bring_deleted_offsets_back(any_topic):
    await make_queue(any_topic)
    await publish(any_topic, {})
    member = ShareMember(any_topic)
    await member.fetch()
    await any_topic.ask("DELETE_SHARE_GROUP_OFFSETS", group_id="q", topics=[{"topic_name": "t"}])
    member.connection.close()
    await any_topic.until(lambda: not any_topic.node.shares.groups)
    response = await any_topic.ask("DESCRIBE_SHARE_GROUP_OFFSETS", groups=[{"group_id": "q", "topics": None}])
    assert response.groups[0].topics == []


async def test_a_whole_batch_behind_a_marker_is_acquired(any_topic):
    await make_queue(any_topic)
    ids = {"transactional_id": "x"}
    producer = await any_topic.ask("INIT_PRODUCER_ID", 5, transaction_timeout_ms=60_000, **ids)
    ids |= {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    await publish(any_topic, {}, attributes=TRANSACTIONAL, base_sequence=0, **ids)
    await any_topic.ask("END_TXN", committed=True, **ids)
    await any_topic.until(lambda: any_topic.node.replicas.get("t", 0).log.high_watermark == 2)
    await publish(any_topic, {}, {}, {})
    assert await ShareMember(any_topic).offsets(3, mode=0) == [0, 2, 3, 4]


async def test_a_backlog_is_read_ahead_but_not_into_an_open_transaction(any_topic, monkeypatch):
    kafka, ids, reads, read = any_topic, {"transactional_id": "x"}, [], PartitionLog.read
    monkeypatch.setattr(log_view, "_BUSY_MS", 60_000)
    await make_queue(kafka, {"share.isolation.level": "read_committed"})
    for _ in range(20):
        await publish(kafka, {})
    producer = await kafka.ask("INIT_PRODUCER_ID", 5, transaction_timeout_ms=60_000, **ids)
    ids |= {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    await publish(kafka, {}, attributes=TRANSACTIONAL, base_sequence=0, **ids)
    await publish(kafka, {})
    monkeypatch.setattr(PartitionLog, "read", lambda *given: reads.append(given) or read(*given))
    member = ShareMember(kafka)
    assert await member.offsets(1) == [0]
    await asyncio.sleep(0.002)  # the leader judges only once a millisecond whether its reader is busy
    assert [await member.offsets(1) for _ in range(19)] == [[offset] for offset in range(1, 20)]
    assert len(reads) < 10
    await kafka.ask("END_TXN", committed=False, **ids)
    assert await member.offsets() == [21]


@pytest.mark.ci
@pytest.mark.parametrize("linger_ms", [10, 600_000])
async def test_a_fetch_behind_a_parked_one_stores_its_acknowledgements_later(
    any_topic, monkeypatch, linger_ms
):
    kafka = any_topic
    monkeypatch.setattr(shard_writer, "LINGER_MS", linger_ms)
    monkeypatch.setattr(ownership, "OWNED_MS", 600_000)
    await make_queue(kafka)
    await publish(kafka, {})
    a, b = ShareMember(kafka), ShareMember(kafka, "b")
    assert await a.offsets() == [0] and await b.nothing()
    (states,) = kafka.node.coordinators.read(ShareStates, "q").groups["q"].values()
    await counts(kafka, "ready")
    first = asyncio.create_task(b.offsets(1))
    await kafka.until(lambda: kafka.node.shares.loaded("q", (a.topic_id, 0)).fetches)
    second = asyncio.create_task(a.offsets(1, acks=[(0, 0, ACCEPT)]))
    if linger_ms == 10:
        await kafka.until(lambda: not states[0].ranges)
        assert not first.done()
    else:
        await asyncio.sleep(0.05)
        assert states[0].ranges
    await publish(kafka, {}, {})
    assert sorted(await asyncio.wait_for(asyncio.gather(first, second), 20)) == [[1], [2]]
    assert all(one.first for one in states[0].ranges)


async def poll_during_a_store(kafka, monkeypatch, patience_ms=600_000):
    """Accept offset 0 in a fetch, and hold the coordinator's response back."""
    monkeypatch.setattr(ownership, "OWNED_MS", 600_000)
    monkeypatch.setattr("odradek.node.queues.leader.fetch.SLOW_CONFIRMATION_MS", patience_ms)
    await make_queue(kafka)
    await publish(kafka, {}, {}, {})
    member, held = ShareMember(kafka), asyncio.Queue()
    assert await member.offsets(1) == [0]
    accepting = {"partition_index": 0, "acknowledgement_batches": [{"acknowledge_types": [ACCEPT]}]}
    with monkeypatch.context() as patch:
        patch.setattr(shard_writer.ShardWriter, "_on_response", lambda *answer: held.put_nowait(answer))
        poll = asyncio.create_task(
            member.ask("SHARE_FETCH", [accepting], max_records=1, share_acquire_mode=1)
        )
        return member, poll, *await held.get()


@pytest.mark.ci
@pytest.mark.parametrize("is_owner", [True, False])
async def test_a_fetch_acquires_during_the_store_and_is_answered_after_it(any_topic, monkeypatch, is_owner):
    member, poll, writer, response = await poll_during_a_store(any_topic, monkeypatch)
    assert [
        span.first for span in any_topic.node.shares.groups["q"].partitions[member.topic_id, 0].held_by("a")
    ] == [1]
    await asyncio.sleep(0.02)
    assert not poll.done()
    response.groups[0].outcomes[0].is_owner = is_owner
    writer._on_response(response)
    (answer,) = (await poll).responses[0].partitions
    assert [one.first_offset for one in answer.acquired_records] == ([1] if is_owner else [])
    assert bool(answer.acknowledge_error_code) != is_owner
    assert await ShareMember(any_topic, "b").offsets(1) == [2 if is_owner else 1]
    assert not any_topic.node.shares.unsent


async def test_no_unsent_record_stays_locked_during_a_slow_store(indexed, monkeypatch):
    member, poll, writer, response = await poll_during_a_store(indexed, monkeypatch, patience_ms=10)
    await until(
        lambda: not indexed.node.shares.groups["q"].partitions[member.topic_id, 0].held_by("a"), timeout_s=5
    )
    writer._on_response(response)
    (acquired,) = (await poll).responses[0].partitions[0].acquired_records
    assert (acquired.first_offset, acquired.delivery_count) == (1, 1)


@pytest.mark.parametrize("is_abandoned", [False, True])
async def test_an_unsent_record_loses_no_delivery_with_its_session(indexed, monkeypatch, is_abandoned):
    _, poll, writer, response = await poll_during_a_store(indexed, monkeypatch)
    (session,) = indexed.node.shares.sessions._sessions.values()
    if is_abandoned:
        session.end_fetch.__self__.abandon()
        poll.cancel()
    session.on_disconnect()
    writer._on_response(response)
    assert await ShareMember(indexed, "b").fetch() == [(1, 1), (2, 1)]
    assert is_abandoned or not (await poll).responses[0].partitions[0].acquired_records


async def test_a_partition_may_close_in_the_turn_that_sends_its_update(indexed):
    await make_queue(indexed)
    await publish(indexed, {})
    assert await ShareMember(indexed).offsets() == [0]
    (led,) = indexed.node.shares.groups["q"].partitions.values()
    loop, problems, stored = asyncio.get_running_loop(), [], led.stored()
    loop.set_exception_handler(lambda _, problem: problems.append(problem))
    loop.call_soon(led.close, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert await stored.wait() is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert not problems


async def test_the_largest_session_gives_way_when_all_have_too_many_partitions(indexed, monkeypatch):
    monkeypatch.setattr(sessions, "_PARTITIONS_MAX", 10)
    await make_queue(indexed)
    await publish(indexed, {})
    greedy, many = ShareMember(indexed, "greedy"), [{"partition_index": at} for at in range(5, 15)]
    assert error(await greedy.ask("SHARE_FETCH", many)) == "NONE"
    assert await ShareMember(indexed).offsets() == [0]
    assert (
        error(await greedy.ask("SHARE_FETCH", many, share_session_epoch=0)) == "SHARE_SESSION_LIMIT_REACHED"
    )


async def test_a_lock_outlasts_a_pause_of_the_node(kafka):
    await kafka.create("t")
    await make_queue(kafka)
    await publish(kafka, {})
    member, loop = ShareMember(kafka, "a"), asyncio.get_running_loop()
    assert await member.offsets() == [0]
    loop.time = lambda unpaused=loop.time: unpaused() + 31
    await asyncio.sleep(0.1)  # the late timers run
    assert await member.acknowledge((0, 0, ACCEPT)) == "NONE"
