"""The unary methods of QueueService, on a node in virtual time."""

import asyncio
from unittest.mock import patch

import pytest
from tests.support.in_process.queue_worker import ACCEPT, REJECT, RELEASE, Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.admin import config_service, topic_service
from odradek.node.api.grpc.queues import queue_descriptions, queue_service
from odradek.node.api.grpc.refusal import StatusError, with_statuses
from odradek.node.calls.call import ClientCall
from odradek.node.metadata import guards
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.records import ControllerResult, FeatureLevelRecord
from odradek.node.queues.catalog.deletion import delete_queue
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
)
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest
from odradek.proto.kafka.messages.share import DeleteShareGroupOffsetsRequest
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.config_service_pb2 import UpdateConfigsRequest
from odradek.v1.record_pb2 import EDGE_EARLIEST
from odradek.v1.topic_service_pb2 import DeleteRecordsRequest

READY, DELAYED, BACKING_OFF, IN_PROGRESS, DEAD = range(1, 6)


def topic_configs(node, name):
    return dict(node.services.image.config(ResourceType.TOPIC, name))


async def described(queue):
    return (await queue.ask("describe")).queue


def delete(node):
    return Queue(node.services).ask("delete")


async def starts(queue):
    return [one.start_offset for one in (await described(queue)).partitions]


@pytest.mark.parametrize(
    ("failing", "text", "left"),
    [
        ((ShareAction.DESCRIBE, ShareAction.PURGE), "nothing was dropped", 2),
        ((ShareAction.PURGE,), "has dropped 1 ", 1),
    ],
)
@on_node
async def test_a_purge_without_a_leader_says_what_it_has_dropped(node, monkeypatch, failing, text, left):
    send = ClientCall.send_as_node

    async def without_leader(call, asked):
        if (
            isinstance(asked, ManageSharePartitionRequest)
            and asked.partition == 1
            and asked.action in failing
        ):
            return ManageSharePartitionResponse(error_code=E.LEADER_NOT_AVAILABLE)
        return await send(call, asked)

    queue = await Queue(node.services).create(partition_count=2)
    for partition in 0, 1:
        await queue.publish(b"v", partition=partition)
    with monkeypatch.context() as patch:
        patch.setattr(ClientCall, "send_as_node", without_leader)
        with pytest.raises(StatusError, match=f"partition 1 of topic 'q' has no leader: .*{text}"):
            await queue.ask("purge")
    assert await queue.counts() == {"ready": left}


@on_node
async def test_a_new_queue_has_its_topics_and_settings(node):
    queue = Queue(node.services)
    settings = {"max_deliveries": 50, "backoff_ms": 5, "backoff_max_ms": 6, "lock_duration_ms": 20_000}
    more = {"configs": {"odradek.share.max.open.records": "500"}, "topic_configs": {"retention.ms": "-1"}}
    created = await queue.ask("create", partition_count=3, bindings=["b.#", "a.*"], **settings, **more)
    assert created == pb.CreateQueueResponse(created=True, topic="q", dead_letter_topic="dlq.q")
    assert topic_configs(node, "q") == {
        "odradek.queue.enable": "true",
        "message.timestamp.before.max.ms": str(2**63 - 1),
        "message.timestamp.after.max.ms": str(2**63 - 1),
        "retention.ms": "-1",
    }
    assert topic_configs(node, "dlq.q") == {"errors.deadletterqueue.group.enable": "true"}
    found = await described(queue)
    assert {
        name: getattr(found, name) for name in settings
    } == settings and found.dead_letter_topic == "dlq.q"
    assert (
        found.topics == [pb.QueueTopic(topic="q", bindings=["a.*", "b.#"])] and await starts(queue) == [0] * 3
    )
    assert found.configs["odradek.share.max.open.records"] == "500"
    assert found.configs["share.isolation.level"] == "read_committed"
    await queue.publish(b"no", route="c")
    await queue.publish(b"yes", route="a.1")
    assert (await (await queue.worker()).message(1)).value == b"yes"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [({}, [2, 1]), ({"start": EDGE_EARLIEST}, [0, 0]), ({"start_offsets": {0: 1}}, [1, 1])],
)
@on_node
async def test_a_queue_on_an_existing_topic_begins_where_it_is_asked_to_and_never_moves(
    node, fields, expected
):
    await node.write(0, b"a", b"b")
    await node.write(1, b"c")
    queue = await Queue(node.services).create(topic="t", backoff_ms=7, **fields)
    assert await starts(queue) == expected and topic_configs(node, "t") == {"odradek.queue.enable": "true"}
    await node.write(0, b"d")
    await queue.worker(credit=0)
    changes = len(node.sent["IncrementalAlterConfigs"])
    assert await queue.ask("create", backoff_ms=7) == pb.CreateQueueResponse(
        topic="t", dead_letter_topic="dlq.q"
    )
    assert len(node.sent["IncrementalAlterConfigs"]) == changes
    await queue.create(max_deliveries=2, start=EDGE_EARLIEST)
    found = await described(queue)
    assert (found.max_deliveries, found.backoff_ms, await starts(queue)) == (2, 7, expected)


@on_node
async def test_the_slower_of_two_creations_moves_no_offsets(node):
    queue = Queue(node.services)
    async with node.holding("DescribeGroups", is_eager=True):
        slower = asyncio.create_task(queue.create(topic="t"))
        await asyncio.sleep(0.1)
        gate = node._gates.pop("DescribeGroups")
        await queue.create(topic="t")
        await node.write(0, b"kept")
        node._gates["DescribeGroups"] = gate
    await slower
    assert await queue.counts() == {"ready": 1}


@pytest.mark.parametrize("late", ["DescribeGroups", "IncrementalAlterConfigs"])
@on_node
async def test_the_slower_of_two_creations_changes_no_config_that_it_leaves_out(node, late):
    queue = Queue(node.services)
    async with node.holding(late, is_eager=True):
        slower = asyncio.create_task(queue.create(topic="t"))
        await asyncio.sleep(0.1)
        gate = node._gates.pop(late)
        level = {"share.isolation.level": "read_uncommitted"}
        await queue.create(
            topic="t", bindings=["a"], max_deliveries=50, dead_letter_topic="dlq.x", configs=level
        )
        configs = dict((await described(queue)).configs)
        node._gates[late] = gate
    await slower
    assert dict((await described(queue)).configs) == configs


@pytest.mark.ci
@pytest.mark.parametrize(
    ("api", "errors"),
    [("CreateTopics", [None] * 3), ("IncrementalAlterConfigs", [None]), ("AlterShareGroupOffsets", [])],
)
@on_node
async def test_a_creation_that_was_cut_off_can_be_repeated(node, api, errors):
    queue = Queue(node.services)
    node.errors[api] = [*errors, E.UNKNOWN_SERVER_ERROR]
    with pytest.raises(StatusError, match="UNKNOWN_SERVER_ERROR"):
        await queue.create()
    with pytest.raises(StatusError, match="GROUP_ID_NOT_FOUND"):
        await queue.worker()
    assert (await queue.ask("create")).created and topic_configs(node, "dlq.q") and await starts(queue) == [0]


@on_node
async def test_a_repeated_creation_keeps_what_was_published_since_the_first_made_the_topic(node):
    queue = Queue(node.services)
    node.errors["AlterShareGroupOffsets"] = [E.UNKNOWN_SERVER_ERROR]
    with pytest.raises(StatusError, match="UNKNOWN_SERVER_ERROR"):
        await queue.create()
    await queue.publish(b"kept")
    await node.write(0, b"older than the queue")
    await queue.create()
    await queue.create(topic="t")
    assert await queue.counts() == {"ready": 1}


@pytest.mark.ci
@pytest.mark.parametrize("name", ["q", "t"])
@on_node
async def test_a_queue_without_a_topic_refuses_workers_until_it_has_one(node, name):
    queue = await Queue(node.services, name).create(topic="t", bindings=["#"])
    asked = DeleteShareGroupOffsetsRequest(group_id=name)
    asked.topics = [asked.DeleteShareGroupOffsetsRequestTopic(topic_name="t")]
    with patch.object(guards, "topic_removal", return_value=None):  # as release 0.5.0 did
        await node.call().send(asked)
    await node.write(0, b"kept")
    with pytest.raises(StatusError, match=f"has no topic.*queue create {name} --topic TOPIC --from-start"):
        await queue.worker()
    await queue.create(topic="t", start=EDGE_EARLIEST)
    assert (await (await queue.worker()).message(1)).value == b"kept"


@on_node
async def test_a_queue_has_none_of_the_settings_and_messages_of_a_deleted_one(node):
    queue = await Queue(node.services).create(bindings=["a"], max_deliveries=1, dead_letter_topic="")
    await queue.publish(b"old", route="a")
    assert node.services.image.topic("dlq.q") is None and not (await queue.ask("create")).dead_letter_topic
    await delete(node)
    found = await described(await queue.create())
    assert (found.topics[0].bindings, found.max_deliveries, found.dead_letter_topic) == ([], 5, "dlq.q")
    assert await queue.counts() == {}


@on_node
async def test_creations_at_once_replace_only_the_bindings_of_their_own_topics(node):
    queue = await Queue(node.services).create(topic="t", bindings=["old"])
    await queue.create(topic="tt", bindings=["old"])
    await asyncio.gather(queue.create(topic="tt", bindings=["b"]), queue.create(topic="t", bindings=["a"]))
    assert [one.bindings for one in (await described(queue)).topics] == [["a"], ["b"]]
    node.sent.clear()
    await queue.create(topic="t", bindings=["a"])
    assert not node.sent["IncrementalAlterConfigs"]


@on_node
async def test_a_queue_that_is_created_before_a_deletion_has_ended_has_just_its_own_settings(node):
    queue = await Queue(node.services).create(bindings=["old"], max_deliveries=7)
    async with node.holding("DeleteGroups", is_eager=True):
        deleting = asyncio.create_task(delete(node))
        await asyncio.sleep(0.1)
        assert (await queue.ask("create", max_deliveries=7)).created
    await deleting
    found = await described(queue)
    assert (found.topics[0].bindings, found.max_deliveries, found.dead_letter_topic) == ([], 7, "dlq.q")


@on_node
async def test_a_refused_deletion_does_not_disturb_one_that_succeeds(node):
    queue = await Queue(node.services).create(bindings=["old"])
    worker, deletions = await queue.worker(), []
    async with node.holding("DeleteGroups", is_eager=True):
        for _ in range(2):
            deletions.append(asyncio.create_task(delete(node)))
            await asyncio.sleep(0.1)
            await worker.close()
    refusal, _ = await asyncio.gather(*deletions, return_exceptions=True)
    assert refusal.reason == "NON_EMPTY_GROUP"
    assert not node.services.image.config(ResourceType.GROUP, "q")


@on_node
async def test_adding_a_topic_does_not_bring_a_deleted_queue_back(node):
    queue = await Queue(node.services).create()
    async with node.holding("DescribeShareGroupOffsets", is_eager=True):
        adding = asyncio.create_task(queue.create(topic="more"))
        await asyncio.sleep(0.1)
        await delete(node)
    with pytest.raises(StatusError, match="was deleted"):
        await adding


@on_node
async def test_a_refused_deletion_keeps_the_configs_and_invalid_ones_prevent_none(node):
    queue = await Queue(node.services).create()
    worker, configs = await queue.worker(), dict((await described(queue)).configs)
    with pytest.raises(StatusError, match="NON_EMPTY_GROUP"):
        await delete(node)
    assert dict((await described(queue)).configs) == configs
    await worker.close()
    (tidied,) = (await node.call().send(DeleteGroupsRequest(groups_names=["q"]))).results
    assert tidied.error_code == E.POLICY_VIOLATION
    node.errors["IncrementalAlterConfigs"] = [E.INVALID_CONFIG]
    await delete(node)
    assert not node.services.image.config(ResourceType.GROUP, "q")


@on_node
async def test_a_second_topic_keeps_the_bindings_of_the_first(node):
    queue = await Queue(node.services).create(topic="t", bindings=["a"])
    await queue.create(topic="u", bindings=["b"])
    assert [(one.topic, one.bindings) for one in (await described(queue)).topics] == [
        ("t", ["a"]),
        ("u", ["b"]),
    ]
    assert (await queue.worker()).responses[0].joined.topics == ["t", "u"]
    with pytest.raises(StatusError, match="has several"):
        await queue.create(bindings=["c"])


REFUSED_CREATIONS = [
    ({"queue": ""}, "queue is empty"),
    ({"queue": "g"}, "INCONSISTENT_GROUP_PROTOCOL: 'g' is a classic group"),
    ({"queue": "a b"}, "INVALID_TOPIC_EXCEPTION"),
    ({"queue": "a b", "topic": "t"}, "INVALID_TOPIC_EXCEPTION"),
    ({"queue": "__consumer_offsets"}, "is internal"),
    ({"topic": "compacted"}, "compaction would remove"),
    ({"topic": "dlq.q"}, "the queue's own topic"),
    ({"partition_count": 0}, "INVALID_PARTITIONS"),
    ({"replication_factor": 0}, "INVALID_REPLICATION_FACTOR"),
    ({"bindings": ["a,t:b"]}, "cannot have a comma"),
    ({"bindings": [".".join("#" * 10_000)]}, "at most 255 bytes"),
    ({"max_deliveries": 0}, "max_deliveries 0"),
    ({"backoff_ms": -1}, "odradek.share.backoff.ms"),
    ({"lock_duration_ms": 1}, "share.record.lock.duration.ms"),
    ({"dead_letter_topic": "dead"}, "must begin with 'dlq.'"),
    ({"start": 9}, "start 9"),
    ({"topic": "t", "start_offsets": {2: 0}}, "has no partition 2"),
    ({"topic": "t", "start_offsets": {0: 1}}, "OFFSET_OUT_OF_RANGE"),
    ({"configs": {"nothing": "1"}}, "nothing"),
    ({"configs": {"odradek.share.backoff.ms": "1"}, "backoff_ms": 2}, "another field"),
    ({"configs": {"odradek.share.max.messages": "1"}, "max_length": 2}, "another field of the request sets"),
    (
        {"configs": {"odradek.share.ordered": "true"}, "ordered": False},
        "another field of the request removes",
    ),
    ({"max_bytes": -1}, "max_bytes -1"),
    ({"topic_configs": {"retention.ms": "soon"}}, "retention.ms"),
]


@on_node
async def test_a_rule_may_come_both_as_a_field_and_as_a_config(node):
    configs = {"odradek.share.ordered": "true", "odradek.share.max.messages": "10"}
    queue = await Queue(node.services).create(ordered=True, max_length=10, max_bytes=11, configs=configs)
    found = await described(queue)
    assert (found.ordered, found.max_length, found.max_bytes) == (True, 10, 11)


@on_node
async def test_a_refused_creation_changes_nothing(node):
    await node.create("compacted", 1, [("cleanup.policy", "compact")])
    await node.subscribe(group_id="g")
    before = node.services.image
    for fields, text in REFUSED_CREATIONS:
        with pytest.raises(StatusError, match=text):
            await Queue(node.services).create(**fields)
        image = node.services.image
        assert (image.topics_by_name, image.configs) == (before.topics_by_name, before.configs), text
        assert not node.sent["AlterShareGroupOffsets"], text


@on_node
async def test_a_partition_whose_leader_is_silent_has_no_start_offset_and_is_not_left_out(node):
    queue = await Queue(node.services).create()
    node.errors["ManageSharePartition"] = [E.REQUEST_TIMED_OUT] * 1000
    (partition,) = (await described(queue)).partitions
    assert (partition.start_offset, partition.error.reason) == (-1, "LEADER_NOT_AVAILABLE")
    with pytest.raises(StatusError, match="REQUEST_TIMED_OUT"):
        await queue.ask("purge")


@on_node
async def test_a_record_with_a_priority_is_delivered_first_and_one_with_a_delay_last(node):
    queue = await Queue(node.services).create(partition_count=1)
    await queue.publish(b"delayed", delay_ms=5_000)
    await queue.publish(b"plain")
    await queue.publish(b"urgent", priority=7)
    worker = await queue.worker(credit=1)
    for number, value in enumerate([b"urgent", b"plain", b"delayed"], 1):
        assert (await worker.message(number)).value == value
        await worker.settle(ACCEPT, number)


async def one_in_each_state(node):
    """Each value names its state. The ready one is in partition 1."""
    queue = await Queue(node.services).create(partition_count=2)
    await queue.publish(b"in progress", b"backing off", b"dead", partition=0, headers=[{"key": "h"}])
    worker = await queue.worker(credit=3)
    await worker.message(3)
    worker.send(credit=0)
    await worker.settle(RELEASE, 2, delay_ms=50_000)
    await worker.settle(REJECT, 3, reason="no such user")
    await queue.publish(b"delayed", partition=0, delay_ms=60_000)
    await queue.publish(b"ready", partition=1)
    await asyncio.sleep(2)
    return queue, worker


@on_node
async def test_describe_and_peek_show_each_state_and_change_nothing(node):
    queue, worker = await one_in_each_state(node)
    member_id, now_ms = worker.responses[0].joined.member_id, node.services.wall_ms()
    for state, expected, due_in_s in [
        (0, (1, 0, b"ready", 0, "", ""), None),
        (DELAYED, (0, 3, b"delayed", 0, "", ""), 58),
        (BACKING_OFF, (0, 1, b"backing off", 1, "", ""), 48),
        (IN_PROGRESS, (0, 0, b"in progress", 1, "", member_id), None),
        (DEAD, (0, 2, b"dead", 1, "no such user", ""), None),
    ]:
        (one,) = (await queue.ask("peek", state=state)).messages
        record = one.record
        assert (
            one.partition,
            record.offset,
            record.value,
            one.delivery_count,
            one.reason,
            one.member_id,
        ) == expected
        assert (one.topic, one.state) == ("q", state or READY)
        assert (round((one.due_ms - now_ms) / 1000) if one.due_ms else None) == due_in_s
        assert state in (0, DELAYED) or record.headers[0].key == "h"
    assert await queue.counts() == dict.fromkeys(
        ("ready", "delayed", "backing_off", "in_progress", "dead"), 1
    )
    found = await described(queue)
    assert (
        round(found.counts.oldest_ready_age_ms / 1000) == 2
        and now_ms < found.counts.next_due_ms <= now_ms + 58_000
    )
    assert [one.counts.ready for one in found.partitions] == [0, 1] and found.workers[
        0
    ].member_id == member_id


@on_node
async def test_peek_keeps_to_its_limits_across_partitions(node, monkeypatch):
    queue = await Queue(node.services).create(partition_count=3)
    for partition in range(3):
        await queue.publish(*[bytes(1000)] * 4, partition=partition)
    assert [one.partition for one in (await queue.ask("peek")).messages] == [0] * 4 + [1] * 4 + [2] * 2
    for room, count in (5500, 5), (1, 1):
        monkeypatch.setattr(queue_service, "PEEK_BYTES_MAX", room)
        assert len((await queue.ask("peek")).messages) == count


@on_node
async def test_purge_drops_waiting_messages_and_dead_ones_only_if_asked(node):
    queue, worker = await one_in_each_state(node)
    assert (await queue.ask("purge")).purged == 3 and await queue.counts() == {"in_progress": 1, "dead": 1}
    assert (await queue.ask("purge", states=[DEAD])).purged == 1
    assert await worker.settle(ACCEPT, 1) == [""] and await queue.counts() == {}


async def all_dead(node):
    queue = await Queue(node.services).create(partition_count=2)
    worker = await queue.worker()
    for partition in 0, 1:
        await queue.publish(b"a", b"b", partition=partition)
    await worker.message(4)
    await worker.settle(REJECT, 1, 2, 3, 4)
    await worker.close()
    await asyncio.sleep(1)
    return queue


@on_node
async def test_redrive_keeps_to_its_limit_across_partitions(node):
    queue = await all_dead(node)
    assert await queue.ask("redrive", limit=1) == pb.RedriveQueueResponse(redriven=1, remaining=3)
    assert await queue.ask("redrive", limit=2) == pb.RedriveQueueResponse(redriven=2, remaining=1)
    assert await queue.ask("redrive") == pb.RedriveQueueResponse(redriven=1)
    assert await queue.counts() == {"ready": 4} and (await (await queue.worker()).message(4)).deliveries == 1


@pytest.mark.ci
@on_node
async def test_redrive_copies_only_if_asked_what_the_topic_has_lost(node):
    queue = await all_dead(node)
    await topic_service.delete_records(
        node.call(), DeleteRecordsRequest(before=[{"topic": "q", "offset": 1}])
    )
    assert await queue.ask("redrive") == pb.RedriveQueueResponse(redriven=3, missing=1)
    assert await queue.ask("redrive", copy=True) == pb.RedriveQueueResponse(redriven=1)
    assert await queue.counts() == {"ready": 4}


@on_node
async def test_a_dead_letter_without_a_schema_id_stays_dead_if_its_topic_would_refuse_the_copy(node):
    queue = await all_dead(node)
    await topic_service.delete_records(
        node.call(), DeleteRecordsRequest(before=[{"topic": "q", "offset": 1}])
    )
    change = {"name": "confluent.value.schema.validation", "value": "true"}
    topic = {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": "q"}
    await config_service.update_configs(node.call(), UpdateConfigsRequest(resource=topic, changes=[change]))
    assert await queue.ask("redrive", copy=True) == pb.RedriveQueueResponse(redriven=3, missing=1)
    assert await queue.counts() == {"ready": 3, "dead": 1}


@pytest.mark.ci
@on_node
async def test_describe_says_why_dead_letters_wait_and_which_leader_did_not_answer(node):
    queue = await Queue(node.services).create(partition_count=2)
    await topic_service.delete_topic(node.call(), topic_service.pb.DeleteTopicRequest(name="dlq.q"))
    await queue.publish(b"a", partition=1)
    worker = await queue.worker()
    await worker.message(1)
    await worker.settle(REJECT, 1)
    await asyncio.sleep(1)
    node.errors["ManageSharePartition"] = [E.KAFKA_STORAGE_ERROR]
    silent, stuck = (await described(queue)).partitions
    assert silent.error.retriable and "dlq.q" in stuck.dead_letter_error and stuck.counts.dead_pending == 1
    await queue.create()
    await asyncio.sleep(60)
    assert await queue.counts() == {"dead": 1}


@on_node
async def test_the_list_has_only_queues(node):
    await node.subscribe(group_id="g")
    for name in "bca":
        await Queue(node.services, name).create()
    first = await queue_service.list_queues(node.call(), pb.ListQueuesRequest(page_size=2))
    second = await queue_service.list_queues(
        node.call(), pb.ListQueuesRequest(page_token=first.next_page_token)
    )
    assert (first.queues, second.queues, second.next_page_token) == (["a", "b"], ["c"], "")


@pytest.mark.ci
@on_node
async def test_the_details_of_a_list_are_the_descriptions_that_fit(node):
    queues = [await Queue(node.services, f"q{number}").create(partition_count=2) for number in range(4)]
    await queues[0].publish(b"a", b"b", partition=1)
    worker = await queues[0].worker()
    await worker.settle(REJECT, (await worker.message(1)).id)
    await asyncio.sleep(1)
    request = pb.ListQueuesRequest(include_details=True)
    listed = await queue_service.list_queues(node.call(), request)
    assert list(listed.details) == [await described(one) for one in queues]
    assert listed.details[0].workers and listed.details[0].counts.dead == 1

    with patch.object(queue_descriptions, "_DETAILS_BYTES_MAX", listed.details[0].ByteSize()):
        short = await queue_service.list_queues(node.call(), request)
    assert (len(short.queues), len(short.details)) == (4, 1)


WRONG_REQUESTS = [
    *(
        (verb, {"queue": "other"}, "there is no queue 'other'")
        for verb in ("describe", "peek", "purge", "redrive")
    ),
    *((verb, {"queue": "g"}, "'g' is a classic group") for verb in ("describe", "purge")),
    ("peek", {"state": 9}, "state 9"),
    ("peek", {"limit": 1001}, "limit 1001"),
    ("purge", {"states": [9]}, "states 9"),
    ("purge", {"states": [READY]}, "only be purged together"),
    ("purge", {"states": [IN_PROGRESS]}, "cannot be purged"),
    ("redrive", {"limit": -1}, "limit -1"),
]


@on_node
async def test_a_wrong_request_is_refused(node):
    await node.subscribe(group_id="g")
    queue = await Queue(node.services).create()
    for verb, fields, text in WRONG_REQUESTS:
        with pytest.raises(StatusError, match=text):
            await queue.ask(verb, **fields)


@on_node
async def test_a_long_back_off_raises_the_longest_one(node):
    queue = await Queue(node.services).create(backoff_ms=3_600_000)
    assert (await described(queue)).backoff_max_ms == 3_600_000
    capped = await Queue(node.services, "capped").create(backoff_ms=3_600_000, backoff_max_ms=3_600_000)
    assert (await described(await capped.create(backoff_ms=1000))).backoff_max_ms == 3_600_000


@on_node
async def test_a_queue_is_refused_if_the_cluster_would_drop_its_dead_letters(node):
    level = FeatureLevelRecord(name="share.version", feature_level=1)
    await node.services.controller.run(lambda _: ControllerResult([level], None))
    with pytest.raises(StatusError, match=r"share\.version 2"):
        await Queue(node.services).create()
    await Queue(node.services).create(dead_letter_topic="")


@on_node
async def test_a_creation_that_saw_the_queue_just_before_its_deletion_sets_the_defaults(node):
    queue = await Queue(node.services).create()
    async with node.holding("DescribeGroups", is_eager=True):
        creating = asyncio.create_task(queue.create())
        await asyncio.sleep(0.1)
        await with_statuses(delete_queue)(node.call(), "q")
    await creating
    assert (await described(queue)).dead_letter_topic == "dlq.q"


@pytest.mark.parametrize(
    ("fields", "backoff_ms"),
    [
        ({}, 1000),
        ({"backoff_ms": 0}, 0),
        ({"configs": {"odradek.share.backoff.ms": "0"}}, 0),
        ({"backoff_max_ms": 200}, 200),
    ],
)
@on_node
async def test_only_a_new_queue_gets_a_backoff_of_a_second(node, fields, backoff_ms):
    queue = await Queue(node.services).create(**fields)
    assert (await described(queue)).backoff_ms == backoff_ms
    assert (await described(await queue.create(max_deliveries=3))).backoff_ms == backoff_ms
