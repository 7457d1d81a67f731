"""`__consumer_offsets` in clusters whose nodes run inside the test: its readers, and its number of partitions."""

import asyncio
from functools import partial

import pytest
from tests.support.clients.offsets_topic import TOPIC, Monitor, commit
from tests.support.clients.raw_producer import V2, RawProducer
from tests.support.in_process.cluster import BOTH, Cluster
from tests.support.security.kafka_permissions import AUTHORIZER, acl
from tests.support.waiting import until

from odradek.node.config import ConfigError
from odradek.node.config.node_config import SHARDS
from odradek.node.controller.topics.topics import NewTopic
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.offsets_view import shard_view
from odradek.node.quorum import quorum
from odradek.node.security.authorization import acls
from odradek.node.server import shard_choice
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import FindQuorumResponse
from odradek.testing.memory import VolatileDisk

PARTITIONS = "offsets.topic.num.partitions"


async def with_topic(cluster, settings):
    await cluster.start(cluster.roles, {PARTITIONS: "1"} | settings)
    await cluster.decide(lambda controller: controller.create_topics([NewTopic("t", 250, 1)]))
    return await cluster.coordinator()


async def partition_counts(cluster, number):
    """The number of partitions by Metadata, and by DescribeConfigs."""
    ask = cluster.members[number].ask
    (topic,) = (one for one in (await ask("METADATA", topics=None)).topics if one.name == TOPIC)
    asked = {"resource_type": 4, "resource_name": str(number), "configuration_keys": [PARTITIONS]}
    (described,) = (await ask("DESCRIBE_CONFIGS", resources=[asked])).results
    return len(topic.partitions), int(described.configs[0].value)


@pytest.mark.ci
async def test_a_reader_goes_on_at_the_next_coordinator():
    async with Cluster(BOTH, BOTH, BOTH) as cluster:
        first = cluster.members[number := await with_topic(cluster, {})]
        await commit(first.ask, "g", dict.fromkeys(range(250), 1))
        (raft,) = first.node.quorum.shards
        raft.take_snapshot()  # the others have none
        await until(lambda: raft.snapshot_index)
        paused, done = Monitor(first.ask), Monitor(first.ask)
        await paused.fetch(max_bytes=1)
        await done.read_on()
        other = cluster.members[number % 3 + 1]
        assert (await Monitor(other.ask).fetch()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        await cluster.stop(number)
        paused.ask = done.ask = cluster.members[await cluster.coordinator()].ask
        assert (await done.look_up()).offset == done.offset
        await commit(done.ask, "g", {0: 2})
        assert await done.read_on() == [(("g", "t", 0), 2)]
        await paused.read_on()
        assert [one[::2] for one in paused.records] == [one[::2] for one in done.records]


@pytest.mark.ci
async def test_readers_miss_nothing_where_one_coordinator_has_a_snapshot_of_an_earlier_release(monkeypatch):
    monkeypatch.setattr(shard_view.ShardView, "snapshot", lambda view: view.shard.snapshot())
    async with Cluster(BOTH, BOTH, BOTH) as cluster:

        async def lead(number):
            if (leader := await cluster.coordinator()) != number:
                await cluster.members[leader].node.quorum.shards[0].transfer_leadership(number)
            assert await cluster.coordinator() == number
            return cluster.members[number].ask

        await with_topic(cluster, {})
        await commit(ask := await lead(1), "g", dict.fromkeys(range(250), 1))
        await RawProducer(ask, V2).init()  # its entry changes no group
        (raft,) = cluster.members[1].node.quorum.shards
        raft.take_snapshot()
        await until(lambda: raft.snapshot_index)
        await lead(2)
        await cluster.stop(1)
        await cluster.start([1], {})
        paused, done = Monitor(ask := await lead(1)), Monitor(ask)
        await paused.fetch(max_bytes=1)
        await done.read_on()
        paused.ask = done.ask = await lead(2)
        assert (await done.look_up()).offset < done.offset
        found = await done.fetch(wait_ms=0)
        assert (found.error_code, found.high_watermark) == (ErrorCode.NONE, done.offset)
        await commit(done.ask, "g", {0: 2})
        assert await done.read_on() == [(("g", "t", 0), 2)]
        await paused.read_on()
        assert [one[::2] for one in paused.records] == [one[::2] for one in done.records]


@pytest.mark.ci
@pytest.mark.parametrize("reader", ["broker", BOTH])
async def test_a_broker_reads_from_a_controller_for_those_who_may_read_the_topic(reader):
    async with Cluster("controller", reader) as cluster:
        if await with_topic(cluster, AUTHORIZER | {"super.users": "User:ANONYMOUS"}) == 2:
            await cluster.members[2].node.quorum.shards[0].transfer_leadership(1)
            await until(lambda: cluster.members[2].node.coordinators.leaders() == [1])
        broker = cluster.members[2]
        rights = [acl(f"READ TOPIC {TOPIC}", "User:monitor", "*"), acl("READ GROUP g", "User:other", "*")]
        await cluster.decide(lambda controller: controller.run(lambda image: acls.create(image, rights)))
        monitor, other = (
            Monitor(partial(broker.unencoded, context={"principal": f"User:{name}"}))
            for name in ("monitor", "other")
        )
        await commit(broker.ask, "g", dict.fromkeys(range(250), 1))
        found = await monitor.fetch(max_bytes=1)
        assert (len(monitor.records), found.high_watermark) == (100, (await monitor.look_up()).offset)
        assert len(await monitor.read_on()) == 150
        fetching = asyncio.create_task(monitor.fetch(wait_ms=60_000))
        await until(lambda: len(cluster.members[1].node.fetch.deadlines))
        await commit(broker.ask, "g", {0: 2})
        await asyncio.wait_for(fetching, 10)
        assert monitor.state["g", "t", 0] == 2
        assert (await monitor.look_up(0)).offset == monitor.records[0].offset
        assert (await Monitor(broker.ask, offset=1 << 60).fetch()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        by_id = [{"topic_id": INTERNAL_TOPIC_IDS[TOPIC], "partitions": [{"partition_max_bytes": 1}]}]
        for one, expected in (monitor, ErrorCode.NONE), (other, ErrorCode.TOPIC_AUTHORIZATION_FAILED):
            (found,) = (await one.ask("FETCH", 18, topics=by_id)).responses[0].partitions
            assert (found.error_code, bool(found.records)) == (expected, not expected)
            assert (await one.fetch(wait_ms=0)).error_code == (await one.look_up()).error_code == expected


async def test_a_new_cluster_has_the_partitions_of_the_setting_and_keeps_them(caplog):
    async with Cluster("controller", "broker") as cluster:
        await cluster.start([1], {PARTITIONS: "5"})
        await cluster.start([2], {})
        assert await partition_counts(cluster, 2) == (5, 5)
        await cluster.decide(lambda controller: controller.create_topics([NewTopic("t", 1, 1)]))
        await commit(cluster.members[2].ask, "billing", {0: 7})
        await cluster.stop(2)
        await cluster.stop(1)
        await cluster.start([1], {PARTITIONS: "3"})
        assert await cluster.coordinator(4) == 1
        assert f"{PARTITIONS}=3 is not in effect: {TOPIC} has 5 partitions" in caplog.text
        monitor = Monitor(
            cluster.members[1].ask, partition=109_829_509 % 5
        )  # "billing".hashCode(), made positive
        assert await monitor.read_on() == [(("billing", "t", 0), 7)]


async def test_a_log_without_a_stored_number_has_eight_partitions(monkeypatch):
    async with Cluster(BOTH) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(quorum, "note_shard_count", lambda *_: None)
            await cluster.start([1], {})
            await cluster.stop(1)
        await cluster.start([1], {PARTITIONS: "5"})
        assert await partition_counts(cluster, 1) == (8, 8)


@pytest.mark.ci
@pytest.mark.parametrize("role", ["controller", BOTH])
async def test_founders_with_different_numbers_are_refused_before_the_cluster_exists(role):
    async with Cluster(role, role, role) as cluster:
        starts = {
            number: asyncio.create_task(cluster.start([number], {PARTITIONS: str(number)}))
            for number in (1, 2, 3)
        }
        await until(lambda: sum(one.done() for one in starts.values()) >= 2)
        refused = [number for number, one in starts.items() if one.done()]
        for number in refused:
            with pytest.raises(
                ConfigError, match=f"new cluster .* {number} coordinator shards.* same {PARTITIONS}"
            ):
                await starts.pop(number)
        count = next(iter(starts), 2)  # one that saw no other still waits
        await asyncio.gather(cluster.start(refused, {PARTITIONS: str(count)}), *starts.values())
        assert {one.node.coordinators.shard_count for one in cluster.members.values()} == {count}


@pytest.mark.ci
async def test_a_founder_whose_peers_never_stored_the_number_does_not_run_beside_them(monkeypatch):
    async with Cluster("controller", "controller", "controller") as cluster:
        with monkeypatch.context() as patch:
            note = quorum.note_shard_count
            patch.setattr(
                quorum, "note_shard_count", lambda disk, *it: disk is cluster.disks[1] and note(disk, *it)
            )
            await cluster.start([1, 2, 3], {PARTITIONS: "2"})
        await cluster.stop(1, 2, 3)
        await cluster.start([2, 3], {PARTITIONS: "2"})
        with pytest.raises(ConfigError, match="stored 2 coordinator shards, but the others run with 8"):
            await cluster.start([1], {PARTITIONS: "2"})


@pytest.mark.ci
async def test_two_emptied_voters_that_have_guessed_the_number_do_not_stop_the_third():
    async with Cluster("controller", "controller", "controller") as cluster:
        await cluster.start([1, 2, 3], {PARTITIONS: "2"})
        await cluster.stop(1, 2, 3)
        cluster.disks[2], cluster.disks[3] = VolatileDisk(), VolatileDisk()
        emptied = [asyncio.create_task(cluster.start([number], {})) for number in (2, 3)]
        await asyncio.sleep(1)
        third = asyncio.create_task(cluster.start([1], {}))  # it may lose its majority before it is ready
        for one in emptied:
            with pytest.raises(ConfigError, match="over 2 shards"):
                await one
        await asyncio.gather(third, cluster.start([2, 3], {}))
        assert [one.node.coordinators.shard_count for one in cluster.members.values()] == [2, 2, 2]


@pytest.mark.parametrize(("guesses", "chosen"), [([True, False, True], 2), ([True, True, True], 8)])
async def test_guessed_numbers_count_only_if_no_voter_has_stored_one(monkeypatch, guesses, chosen):
    async with Cluster("controller") as cluster:
        answers = [
            FindQuorumResponse(has_log=True, coordinator_shards=count, guesses_shards=is_guess)
            for count, is_guess in zip([8, 2, 8], guesses, strict=True)
        ]
        calls = iter([answers])
        monkeypatch.setattr(shard_choice, "_ask_other_voters", lambda _: asyncio.sleep(0, next(calls, [])))
        await cluster.start([1], {})
        assert cluster.members[1].node.coordinators.shard_count == chosen


@pytest.mark.ci
async def test_the_third_voter_keeps_the_offsets_if_two_emptied_ones_could_not_ask_it(monkeypatch):
    async with Cluster("controller", "controller", "controller", "broker") as cluster:
        await with_topic(cluster, {PARTITIONS: "2"})
        await commit(cluster.members[4].ask, "g", {0: 7})
        shard = cluster.members[1].node.coordinators.shard("g").machine(GroupShard)
        await until(lambda: shard.committed_offsets("g"))
        await cluster.stop(4, 2, 3, 1)
        cluster.disks[2], cluster.disks[3] = VolatileDisk(), VolatileDisk()
        with monkeypatch.context() as patch:
            patch.setattr(shard_choice, "_ask_other_voters", lambda _: asyncio.sleep(0, []))
            await cluster.start([1, 2, 3], {})
        await cluster.stop(1)
        with pytest.raises(ConfigError, match=f"keep this one, .* {SHARDS}=2"):
            await cluster.start([1], {})
        await cluster.stop(2, 3)
        cluster.disks[2], cluster.disks[3] = VolatileDisk(), VolatileDisk()
        await cluster.start([1, 2, 3], {SHARDS: "2"})
        shards = [one.node.coordinators.shard("g") for one in cluster.members.values()]
        await until(lambda: all(one.machine(GroupShard).committed_offsets("g") for one in shards))


@pytest.mark.ci
async def test_a_voter_with_a_new_disk_takes_the_number_of_its_cluster(monkeypatch):
    async with Cluster("controller", "controller", "controller") as cluster:
        await cluster.start([1, 2, 3], {PARTITIONS: "2"})
        await cluster.stop(3)
        cluster.disks[3] = VolatileDisk()
        with monkeypatch.context() as patch:
            ask, calls = shard_choice._ask_other_voters, []
            unanswered_once = lambda node: ask(node) if calls else calls.append(node) or asyncio.sleep(0, [])  # noqa: E731
            patch.setattr(shard_choice, "_ask_other_voters", unanswered_once)
            with pytest.raises(ConfigError, match="over 2 shards"):
                await cluster.start([3], {PARTITIONS: "1"})
        with pytest.raises(ConfigError, match="over 2 shards"):
            await cluster.start([3], {SHARDS: "3"})
        await cluster.start([3], {PARTITIONS: "1"})
        assert cluster.members[3].node.coordinators.shard_count == 2
