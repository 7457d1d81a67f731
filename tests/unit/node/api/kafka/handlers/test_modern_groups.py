import asyncio
from contextlib import closing
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.kafka_messages import build
from tests.support.clients.kafka_stream import KafkaStream
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke

from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.records import ControllerResult, FeatureLevelRecord
from odradek.node.requests.context import Stamp
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import HeartbeatRequest
from odradek.proto.kafka.messages.consumer_group import (
    ConsumerGroupHeartbeatRequest,
)
from odradek.raft.ports import NotLeaderError
from odradek.raft.store.wal import Wal
from odradek.testing.clock import AdvancedServer
from odradek.testing.kafka_faults import KafkaFaults
from odradek.testing.one_replica import OneReplicaController

CONSUMER, STREAMS = "CONSUMER_GROUP_HEARTBEAT", "STREAMS_GROUP_HEARTBEAT"
AT_ONCE = {"group.streams.initial.rebalance.delay.ms": "0", "group.streams.assignment.interval.ms": "0"}
NO_TASKS = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}


def topology(epoch=0, **fields):
    return {"epoch": epoch, "subtopologies": [{"subtopology_id": "0", "source_topics": ["t"]} | fields]}


JOINS = {
    CONSUMER: {"group_id": "c", "subscribed_topic_names": ["t"], "topic_partitions": []},
    STREAMS: {"group_id": "s", "topology": topology(), "process_id": "p"} | NO_TASKS,
}
LOGGED = topology(
    state_changelog_topics=[{"name": "log", "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}]
)


def join(api, **fields):
    return api, {"member_id": "new", "rebalance_timeout_ms": 1000} | JOINS[api] | fields


def beat(api, epoch, **fields):
    return api, {"group_id": JOINS[api]["group_id"], "member_id": "m", "member_epoch": epoch} | fields


def commit(api, version, group, epoch, member="m"):
    topics = [{"name": "t", "partitions": [{"committed_offset": 5}]}]
    return api, {
        "version": version,
        "group_id": group,
        "member_id": member,
        "generation_id_or_member_epoch": epoch,
        "topics": topics,
    }


def of_both(api):
    other = JOINS[STREAMS if api == CONSUMER else CONSUMER]["group_id"]
    return [
        (beat(api, 1), "FENCED_MEMBER_EPOCH"),
        (beat(api, 3), "FENCED_MEMBER_EPOCH"),
        (beat(api, -3), "INVALID_REQUEST"),
        (beat(api, -2), "INVALID_REQUEST"),
        (beat(api, 2, member_id="who"), "GROUP_MAX_SIZE_REACHED" if api == CONSUMER else "UNKNOWN_MEMBER_ID"),
        (beat(api, -1, member_id="who"), "UNKNOWN_MEMBER_ID"),
        (beat(api, 2, instance_id="who"), "UNKNOWN_MEMBER_ID"),
        (beat(api, 2, member_id="who", instance_id="i"), "FENCED_INSTANCE_ID"),
        (beat(api, -2, member_id="who", instance_id="i"), "FENCED_INSTANCE_ID"),
        (beat(api, 2, group_id="none"), "GROUP_ID_NOT_FOUND"),
        (beat(api, -1, group_id="none"), "GROUP_ID_NOT_FOUND"),
        (join(api, group_id=other), "GROUP_ID_NOT_FOUND"),
        (join(api, instance_id="i"), "UNRELEASED_INSTANCE_ID"),
        (join(api), "GROUP_MAX_SIZE_REACHED"),
        (join(api, rebalance_timeout_ms=-1), "INVALID_REQUEST"),
        *(
            (join(api, **{name: " "}), "INVALID_REQUEST")
            for name in ("group_id", "member_id", "instance_id", "rack_id")
        ),
        (commit("OFFSET_COMMIT", 9, other, 1), "STALE_MEMBER_EPOCH"),
        (commit("OFFSET_COMMIT", 9, other, 3), "STALE_MEMBER_EPOCH"),
        (commit("OFFSET_COMMIT", 9, other, 2, "who"), "UNKNOWN_MEMBER_ID"),
        (commit("OFFSET_COMMIT", 8, other, 2), "UNSUPPORTED_VERSION"),
        (
            ("OFFSET_FETCH", {"groups": [{"group_id": other, "member_id": "m", "member_epoch": 1}]}),
            "STALE_MEMBER_EPOCH",
        ),
        (
            ("OFFSET_FETCH", {"groups": [{"group_id": other, "member_id": "who", "member_epoch": 2}]}),
            "UNKNOWN_MEMBER_ID",
        ),
        (("DESCRIBE_GROUPS", {"groups": [other]}), "GROUP_ID_NOT_FOUND"),
        ((api.replace("HEARTBEAT", "DESCRIBE"), {"group_ids": [other]}), "GROUP_ID_NOT_FOUND"),
        ((api.replace("HEARTBEAT", "DESCRIBE"), {"group_ids": [""]}), "INVALID_GROUP_ID"),
    ]


BAD_INPUT = [
    *of_both(CONSUMER),
    *of_both(STREAMS),
    (join(CONSUMER, group_id="none", server_assignor="best"), "UNSUPPORTED_ASSIGNOR"),
    (join(CONSUMER, group_id="none", subscribed_topic_names=None), "INVALID_REQUEST"),
    (join(CONSUMER, group_id="none", topic_partitions=None), "INVALID_REQUEST"),
    (
        join(CONSUMER, group_id="none", subscribed_topic_names=[f"{n:0>30000}" for n in range(110)]),
        "INVALID_REQUEST",
    ),
    *(
        (request(subscribed_topic_regex=pattern), "INVALID_REGULAR_EXPRESSION")
        for pattern in ("[", "(?=t)", r"(t)\1", "(t{1000}){1000}", r"\pL{1000}" * 3000)
        for request in (
            lambda **more: join(CONSUMER, group_id="none", **more),
            lambda **more: beat(CONSUMER, 2, **more),
        )
    ),
    (join(STREAMS, member_id="m", topology=topology(source_topics=["u"])), "INVALID_REQUEST"),
    (join(STREAMS, member_id="m", topology=topology(1)), "INVALID_REQUEST"),
    (join(STREAMS, group_id="none", topology=None), "INVALID_REQUEST"),
    (join(STREAMS, group_id="none", active_tasks=None), "INVALID_REQUEST"),
    (join(STREAMS, group_id="none", topology=topology(source_topic_regex=["t.*"])), "INVALID_REQUEST"),
    *(
        (join(STREAMS, group_id="none", topology=topology(**fields)), "STREAMS_INVALID_TOPOLOGY")
        for fields in (
            {"source_topics": []},
            {"subtopology_id": "0" * 101},
            {"repartition_source_topics": [{"name": "wide", "partitions": 20_001}]},
            {"source_topics": ["no name"]},
            {"source_topics": ["__consumer_offsets"]},
            {"state_changelog_topics": [{"name": "log", "partitions": 1}]},
            {"repartition_source_topics": [{"name": "unwritten"}]},
        )
    ),
    (beat(STREAMS, 2, topology=topology()), "INVALID_REQUEST"),
    (beat(STREAMS, 2, active_tasks=[]), "INVALID_REQUEST"),
    (
        beat(STREAMS, 2, **NO_TASKS | {"active_tasks": [{"subtopology_id": "0", "partitions": [1]}]}),
        "INVALID_REQUEST",
    ),
    (
        beat(STREAMS, 2, **NO_TASKS | {"warmup_tasks": [{"subtopology_id": "9", "partitions": [0]}]}),
        "INVALID_REQUEST",
    ),
]


async def send(kafka, request, context=()):
    return await kafka.ask(request[0], context=context, **request[1])


def error_of(response):
    return next((ErrorCode(code).name for code in errors_in(response) if code), "NONE")


async def test_bad_input_gets_kafkas_code_and_changes_nothing(start):
    kafka = await start(AT_ONCE | {"group.consumer.max.size": "1", "group.streams.max.size": "1"})
    await kafka.create("t")
    for api in JOINS:
        assert (await send(kafka, join(api, member_id="m", instance_id="i"))).member_epoch == 2

    async def state():
        shards = kafka.node.coordinators.state_machines()
        return (
            [shard.log.applied_index for shard in shards],
            [name for shard in shards for name in shard.machine(GroupShard).groups],
            await kafka.ask("CONSUMER_GROUP_DESCRIBE", group_ids=["c"]),
            await kafka.ask("STREAMS_GROUP_DESCRIBE", group_ids=["s"]),
        )

    before = await state()
    for request, expected in BAD_INPUT:
        assert error_of(await send(kafka, request)) == expected, repr(request)[:500]
        assert await state() == before, repr(request)[:500]


async def test_a_replaced_coordinator_expels_no_member(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)  # it drops the fast paths
    kafka = await start({"group.consumer.max.size": "1"})
    await kafka.create("t")
    await send(kafka, join(CONSUMER, member_id="m", instance_id="i"))
    classic = {"group_id": "k", "member_id": "m", "generation_id": 1}
    refused = [
        (beat(CONSUMER, 9), "FENCED_MEMBER_EPOCH"),
        (beat(CONSUMER, 9, member_id="next", instance_id="i"), "FENCED_INSTANCE_ID"),
        (beat(CONSUMER, 9, member_id="next"), "GROUP_MAX_SIZE_REACHED"),
        (join(CONSUMER, instance_id="i"), "UNRELEASED_INSTANCE_ID"),
        (commit("OFFSET_COMMIT", 9, "c", 9), "STALE_MEMBER_EPOCH"),
        (beat(STREAMS, 9), "GROUP_ID_NOT_FOUND"),
        (commit("OFFSET_COMMIT", 9, "c", 9, "next"), "UNKNOWN_MEMBER_ID"),
        (("SYNC_GROUP", classic | {"version": 3}), "UNKNOWN_MEMBER_ID"),
        (("HEARTBEAT", classic), "UNKNOWN_MEMBER_ID"),
    ]

    def no_quorum(**_):
        read = asyncio.Future()
        read.set_exception(NotLeaderError(None))
        return read

    for request, expected in refused:
        assert error_of(await send(kafka, request)) == expected, request
    for shard in kafka.node.coordinators.state_machines():
        monkeypatch.setattr(shard.log, "read_index", no_quorum)
    for request, _ in refused:
        assert error_of(await send(kafka, request)) == "NOT_COORDINATOR", request
    with closing(await KafkaStream.open(kafka.broker.bootstrap_servers)) as stream:
        for _ in range(3):
            assert error_of(await stream.ask(HeartbeatRequest(**classic))) == "NOT_COORDINATOR"
    reloading = AsyncMock(return_value=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    monkeypatch.setattr(kafka.node.coordinators.shard("k"), "confirm", reloading)
    assert error_of(await kafka.ask("HEARTBEAT", **classic)) == "NOT_COORDINATOR"


async def test_groups_are_listed_by_type_and_state(kafka):
    await kafka.create("t")
    await send(kafka, join(CONSUMER))
    await send(kafka, join(STREAMS, topology=topology(source_topics=["absent"])))
    await send(kafka, commit("OFFSET_COMMIT", 9, "simple", -1, ""))

    async def listed(**filters):
        groups = (await kafka.ask("LIST_GROUPS", **filters)).groups
        return sorted((one.group_id, one.group_type, one.protocol_type, one.group_state) for one in groups)

    rows = [
        ("c", "consumer", "consumer", "Stable"),
        ("s", "streams", "streams", "NotReady"),
        ("simple", "classic", "", "Empty"),
    ]
    assert await listed() == rows
    assert await listed(types_filter=["Consumer", "streams"]) == rows[:2]
    assert (
        await listed(types_filter=["streams", "classic"], states_filter=["notready", "STABLE"]) == rows[1:2]
    )


async def test_version_0_gets_a_member_id_and_an_internal_topic_is_subscribed_only_on_purpose(kafka):
    by_name = await send(
        kafka, join(CONSUMER, version=0, member_id="", subscribed_topic_names=["__consumer_offsets"])
    )
    assert len(by_name.member_id) == 22 and by_name.assignment.topic_partitions
    by_pattern = await send(kafka, join(CONSUMER, group_id="other", subscribed_topic_regex=".*"))
    assert not by_pattern.assignment.topic_partitions
    by_prefix = await send(kafka, join(CONSUMER, group_id="monitor", subscribed_topic_regex="__c.*"))
    assert by_prefix.assignment == by_name.assignment
    by_chance = await send(kafka, join(CONSUMER, group_id="tenants", subscribed_topic_regex=".*__.*"))
    assert not by_chance.assignment.topic_partitions


@pytest.mark.parametrize(("api", "feature"), [(CONSUMER, "group.version"), (STREAMS, "streams.version")])
async def test_a_protocol_that_is_switched_off_says_how_to_switch_it_on(start, api, feature, caplog):
    kafka = await start()
    await kafka.node.controller.run(lambda image: ControllerResult([FeatureLevelRecord(name=feature)], None))
    assert error_of(await send(kafka, join(api))) == "UNSUPPORTED_VERSION"
    assert "odradek cluster features upgrade" in caplog.text
    assert (
        error_of(await kafka.ask(api.replace("HEARTBEAT", "DESCRIBE"), group_ids=["g"]))
        == "UNSUPPORTED_VERSION"
    )
    kafka = await start({"group.coordinator.rebalance.protocols": "classic"})
    assert "group.coordinator.rebalance.protocols" in (await send(kafka, join(api))).error_message


async def test_a_pattern_follows_the_acls_and_a_group_shows_only_to_who_may_see_its_topics(start):
    kafka = await start(AUTHORIZER | {"group.consumer.assignment.interval.ms": "0"})
    t, u = await kafka.create("t"), await kafka.create("u")
    alice = await grant(kafka.node, "alice", "READ GROUP c", "READ TOPIC t")
    bob = await grant(kafka.node, "bob", "DESCRIBE GROUP c", "DESCRIBE TOPIC u")
    joined = await send(
        kafka,
        join(CONSUMER, member_id="m", subscribed_topic_names=[], subscribed_topic_regex=".|__.*"),
        alice,
    )
    assert [one.topic_id for one in joined.assignment.topic_partitions] == [t]
    (hidden,) = (await kafka.ask("CONSUMER_GROUP_DESCRIBE", context=bob, group_ids=["c"])).groups
    assert (error_of(hidden), hidden.members) == ("TOPIC_AUTHORIZATION_FAILED", [])
    await revoke(kafka.node, "alice")
    await grant(kafka.node, "alice", "READ GROUP c", "READ TOPIC u")
    later = await send(kafka, beat(CONSUMER, 2, topic_partitions=[]), alice)
    assert [one.topic_id for one in later.assignment.topic_partitions] == [u]


@pytest.mark.parametrize("is_proxied", [False, True])
async def test_internal_topics_are_created_with_the_permissions_of_the_member(start, is_proxied):
    kafka = await start(AUTHORIZER | AT_ONCE | {"auto.create.topics.enable": "false"})
    await kafka.create("t", [1], [1])
    alice = await grant(kafka.node, "alice", "READ GROUP s", "DESCRIBE TOPIC *") | {"is_node": is_proxied}
    (status,) = (await send(kafka, join(STREAMS, member_id="m", topology=LOGGED), alice)).status
    assert status.status_detail == "Internal topics are missing: log; Unauthorized to CREATE on topics log."
    bob = await grant(kafka.node, "bob", "DESCRIBE GROUP s", "DESCRIBE TOPIC t")
    assert (
        error_of(await kafka.ask("STREAMS_GROUP_DESCRIBE", context=bob, group_ids=["s"]))
        == "TOPIC_AUTHORIZATION_FAILED"
    )
    await grant(kafka.node, "alice", "CREATE TOPIC log")
    assert kafka.node.image.topic("log") is None
    await send(kafka, beat(STREAMS, 2), alice)
    await kafka.until(lambda: kafka.node.image.topic("log"))
    ready = await send(kafka, beat(STREAMS, 2), alice)
    assert (ready.status, ready.active_tasks[0].partitions) == ([], [0, 1])
    assert dict(kafka.node.image.config(2, "log")) == {"cleanup.policy": "compact"}


async def test_the_test_broker_creates_an_internal_topic_that_asks_for_three_replicas(start, monkeypatch):
    monkeypatch.setattr(AdvancedServer.node_class, "controller_class", OneReplicaController)
    kafka = await start(AT_ONCE)
    await kafka.create("t")
    wanted = topology(state_changelog_topics=[{"name": "log", "replication_factor": 3}])
    await send(kafka, join(STREAMS, member_id="m", topology=wanted))
    await kafka.until(lambda: not kafka.node.auto_topics.is_creating("log"))
    assert kafka.node.image.topic("log") is not None


async def test_a_member_learns_why_an_internal_topic_cannot_be_created(start):
    kafka = await start(AT_ONCE)
    await kafka.create("t")
    await send(
        kafka,
        join(
            STREAMS,
            member_id="m",
            topology=topology(state_changelog_topics=[{"name": "log", "replication_factor": 3}]),
        ),
    )
    await kafka.until(lambda: not kafka.node.auto_topics.is_creating("log"))
    (status,) = (await send(kafka, beat(STREAMS, 2))).status
    assert "Creation failed: log (" in status.status_detail and "3" in status.status_detail


async def test_the_fast_path_answers_as_the_handler_and_leaves_all_news_to_it(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)  # it drops the fast paths
    handled, handle = [], GroupShard.consumer_heartbeat
    monkeypatch.setattr(GroupShard, "consumer_heartbeat", lambda *all_: handled.append(1) or handle(*all_))
    kafka = await start(AUTHORIZER | {"super.users": "", "group.consumer.assignment.interval.ms": "0"})
    await grant(kafka.node, "ANONYMOUS", "READ GROUP c", "READ TOPIC *")
    stream = await KafkaStream.open(kafka.broker.bootstrap_servers)

    async def ask(request):
        """Returns whether the fast path has answered, and the response."""
        handled.clear()
        response = await stream.ask(build(ConsumerGroupHeartbeatRequest, request[1]))
        return not handled, response

    with closing(stream):
        await ask(join(CONSUMER, member_id="m"))
        is_fast, plain = await ask(beat(CONSUMER, 2, subscribed_topic_names=["t"]))
        assert not is_fast and await ask(beat(CONSUMER, 2)) == (True, plain)
        before_us = kafka.node.router.order.now_us()
        assert await ask(beat(CONSUMER, 2, topic_partitions=[])) == (True, plain)
        # What the member sent on a connection that it has closed since must not undo that acknowledgement.
        late = replace(kafka.node.router.own, stamp=Stamp(-5, 0, before_us))
        assert not kafka.node.router.admit(
            late, build(ConsumerGroupHeartbeatRequest, beat(CONSUMER, 2)[1]), 1
        )
        full = {"topic_partitions": [], "subscribed_topic_regex": "", "rebalance_timeout_ms": 10_000}
        assert (await ask(beat(CONSUMER, 2, **full)))[1].assignment is not None
        assert error_of((await ask(beat(CONSUMER, 1)))[1]) == "FENCED_MEMBER_EPOCH"
        assert error_of((await ask(beat(CONSUMER, 2, instance_id="i")))[1]) == "UNKNOWN_MEMBER_ID"
        await kafka.create("t")
        assert (await ask(beat(CONSUMER, 2)))[1].member_epoch == 3
        await ask(join(CONSUMER, subscribed_topic_names=["other"]))
        assert (await ask(beat(CONSUMER, 3)))[1].member_epoch == 4
        await ask(beat(CONSUMER, -1, member_id="new"))
        assert (await ask(beat(CONSUMER, 4)))[1].member_epoch == 5
        assert (await ask(beat(CONSUMER, 5)))[0]
        await revoke(kafka.node, "ANONYMOUS")
        await send(
            kafka, beat(CONSUMER, 5), {"is_node": True, "client_host": "127.0.0.1"}
        )  # takes in the new ACLs
        assert error_of((await ask(beat(CONSUMER, 5)))[1]) == "GROUP_AUTHORIZATION_FAILED"


async def test_the_fast_path_gives_an_unchanged_member_an_epoch_that_survives_a_restart(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)
    kafka = await start({"group.consumer.assignment.interval.ms": "0"})

    async def epoch_after(*requests):
        with closing(await KafkaStream.open(kafka.broker.bootstrap_servers)) as stream:
            for _, fields in requests:
                response = await stream.ask(build(ConsumerGroupHeartbeatRequest, fields))
        return error_of(response), response.member_epoch

    assert await epoch_after(*(join(CONSUMER, member_id=one) for one in "mno")) == ("NONE", 4)
    with monkeypatch.context() as only_fast:
        only_fast.delattr(GroupShard, "consumer_heartbeat")
        assert await epoch_after(beat(CONSUMER, 2), beat(CONSUMER, 4)) == ("NONE", 4)
    await kafka.broker.restart()
    assert await epoch_after(beat(CONSUMER, 4)) == ("NONE", 4)


async def test_a_member_gets_its_epoch_only_when_that_is_on_disk(kafka, monkeypatch):
    api, fields = join(CONSUMER)
    assert not (await kafka.ask(api, **fields | {"group_id": "other"})).error_code
    reports = asyncio.Queue()
    with monkeypatch.context() as patch:
        patch.setattr(Wal, "on_flushed", lambda *report: reports.put_nowait(report))
        joining = asyncio.create_task(kafka.ask(api, **fields))
        first = await reports.get()
        is_early = (await asyncio.wait([joining], timeout=0.02))[0]
    Wal.on_flushed(*first)
    while not reports.empty():
        Wal.on_flushed(*reports.get_nowait())
    assert (await joining).member_epoch > 0 and not is_early
