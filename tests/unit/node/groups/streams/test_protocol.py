import pytest
from tests.support.in_process.modern_world import ModernWorld

from odradek.node.groups.commands import EndpointPartitions
from odradek.node.groups.records import ACTIVE, STANDBY
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.streams.group import tasks_in
from odradek.node.metadata.image import RESTORE_ID, ResourceType
from odradek.node.metadata.records import ConfigRecord
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatRequest as Request

STANDBYS = {"group.streams.num.standby.replicas": "1"}


def topology(epoch=0):
    part = Request.Subtopology(
        subtopology_id="0", source_topics=["t"], state_changelog_topics=[Request.TopicInfo(name="log")]
    )
    return Request.Topology(epoch=epoch, subtopologies=[part])


class StreamsWorld(ModernWorld):
    def __init__(self, settings=(), partitions=2, is_ready=True):
        super().__init__(settings, partitions)
        if is_ready:
            self.create("log", partitions)

    def beat(self, member, epoch=None, owned=None, **changes):
        return super().beat(member, epoch, owned, GroupShard.streams_heartbeat, **changes)

    def join(self, member, epoch=0, **changes):
        changes = {"process_id": member, "rebalance_timeout_ms": 1000, "topology_epoch": epoch} | changes
        return self.beat(member, 0, (), fields={"topology": topology(epoch)}, **changes)

    def roles(self, member):
        return [
            sorted(number for _, number in tasks_in(role, self.assigned[member]))
            for role in (ACTIVE, STANDBY)
        ]


def statuses(result):
    return [code for code, _ in result.streams.statuses]


def test_a_group_is_not_ready_until_its_internal_topics_exist():
    world = StreamsWorld(is_ready=False)
    joined = world.join("a")
    assert (joined.epoch, statuses(joined), [one.name for one in joined.streams.missing_topics]) == (
        2,
        [3],
        ["log"],
    )
    world.restart()
    assert world.group.state_name == "NotReady"
    world.create("log", 2)
    ready = world.beat("a")
    assert (ready.epoch, statuses(ready), world.roles("a"), world.group.state_name) == (
        3,
        [],
        [[0, 1], []],
        "Stable",
    )


def test_the_first_assignment_waits_for_more_members():
    world = StreamsWorld({"group.streams.initial.rebalance.delay.ms": "3000"})
    first = world.join("a")
    assert (first.epoch, statuses(first)) == (1, [5])
    world.advance(2999)
    assert world.join("b").epoch == 1
    world.advance(1)
    assert world.group.state_name == "Reconciling"
    assert [len(world.beat(member).assigned) for member in "ab"] == [1, 1]


def test_an_active_task_moves_after_its_revocation_and_roles_change_in_place():
    world = StreamsWorld(STANDBYS)
    world.join("a")
    before = world.assigned["a"]
    world.join("b"), world.beat("a")
    (kept,), (moved,) = world.roles("a")
    world.beat("a", owned=before), world.beat("b")
    assert world.roles("b") == [[], [kept]]
    world.confirm("a", "b")
    assert world.roles("b") == [[moved], [kept]]
    world.beat("a", -1)
    assert world.beat("b").epoch == 4 and world.roles("b") == [[0, 1], []]


def test_a_standby_waits_for_another_member_of_its_process():
    world = StreamsWorld(STANDBYS, partitions=4)
    world.join("a", process_id="p"), world.join("b")
    world.confirm("a", "b")
    world.join("a2", process_id="p")
    assert world.group.members["a2"].target and world.roles("a2") == [[], []]
    a, _, a2 = world.confirm("a", "b", "a2")
    assert sorted(a + a2) == [0, 1, 2, 3] and world.group.state_name == "Stable"


def test_a_member_that_has_missed_its_tasks_gets_them_again():
    world = StreamsWorld()
    tasks = world.join("a").assigned
    assert [world.beat("a", owned=owned).assigned for owned in (None, ())] == [None, tasks]


@pytest.mark.parametrize("is_reported", [False, True], ids=["revoking", "released at once"])
def test_a_member_that_has_missed_the_withdrawal_of_a_task_does_not_start_it(is_reported):
    world = StreamsWorld()
    world.join("a")
    world.join("b")
    world.confirm("a", "b")
    running = set(world.assigned["a"])
    world.beat("b", -1)
    offered = world.beat("a")
    (withdrawn,) = set(offered.assigned) - running  # a is slow, and has not started it yet
    world.join("c")
    world.beat("a", owned=running if is_reported else None)  # the response is lost

    retried = world.beat("a", offered.epoch, running)

    assert withdrawn in world.beat("c").assigned
    assert set(retried.assigned or offered.assigned) == running


def test_an_older_epoch_commits_only_for_tasks_that_the_member_has_had_since():
    world = StreamsWorld()
    world.join("a"), world.join("b")
    (kept,), (moved,) = world.confirm("a", "b")
    assert [world.commit("a", 2, one) for one in (kept, moved)] == [
        ErrorCode.NONE,
        ErrorCode.STALE_MEMBER_EPOCH,
    ]


def test_endpoints_are_sent_when_they_change_and_by_a_new_coordinator():
    world = StreamsWorld()
    report = world.join("a", endpoint_host="h", endpoint_port=1).streams
    assert report.endpoints == [EndpointPartitions("h", 1, {"t": [0, 1]}, {})]
    assert world.beat("a", fields={"endpoints_epoch": report.endpoints_epoch}).streams.endpoints is None
    world.restart()
    assert world.beat("a").streams.endpoints == report.endpoints


def test_a_shutdown_reaches_all_members_and_ends_with_the_last():
    world = StreamsWorld()
    world.join("a"), world.join("b")
    world.beat("a", -1, fields={"shutdown": True})
    assert statuses(world.beat("b")) == [4]
    world.beat("b", -1)
    assert statuses(world.join("c")) == []


def test_an_older_topology_is_reported_as_stale():
    world = StreamsWorld()
    world.join("a", epoch=2)
    assert statuses(world.join("b", epoch=1)) == [0]


def test_only_an_empty_classic_group_gives_way_and_only_an_empty_streams_group():
    world = StreamsWorld(partitions=4)
    old = world.classic_group()
    world.commit(old, 1)
    assert world.join("a").error is ErrorCode.GROUP_ID_NOT_FOUND
    world.advance(30_000)
    assert world.join("a").epoch == 2 and world.shard.committed_offsets("g")
    assert world.classic_join().error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    world.beat("a", -1)
    assert world.classic_join().generation == 1 and world.shard.stored.groups["g"].topology is None


def test_a_restore_sets_offsets_when_the_tasks_are_gone_and_they_return_at_its_end():
    def mark(restore_id):
        world.cluster.commit([ConfigRecord.of(ResourceType.TOPIC, "t", {RESTORE_ID: restore_id})])
        world.carry_out(world.shard.on_image(world.cluster.published[-1], world.now()))

    world = StreamsWorld()
    world.join("a")
    mark("x")
    world.create("u", 1)  # a real restore begins with a new topic too
    assert world.commit("", -1, is_restore=True) == ErrorCode.REBALANCE_IN_PROGRESS
    assert world.confirm("a") == [[]]
    assert world.commit("", -1, is_restore=True) == ErrorCode.NONE
    mark(None)
    assert world.confirm("a") == [[0, 1]]
