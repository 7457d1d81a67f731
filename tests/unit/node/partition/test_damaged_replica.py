"""A replica whose log lost a part does not lead, nor count as in sync, while another one has the records."""

import pytest
from tests.support.in_process.replication_world import ClusterWorld, Place, batch
from tests.support.in_process.truncating import repair

from odradek.node.metadata.image import LOST_DIRECTORY
from odradek.node.partition.damaged_replica import must_leave_isr
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.checkpoints import encode_partition_metadata
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import write_file

DIRECTORY, OTHER = b"d" * 16, b"x" * 16
FIRST = "d/t-0/00000000000000000000.log"


@pytest.mark.parametrize(
    ("isr", "eligible", "steps_aside"),
    [
        ((1, 2, 3), (), True),
        ((3, 1), (), True),
        ((3,), (1,), True),
        ((1,), (3,), True),
        ((3,), (), False),  # it has the most
        ((), (3,), False),
        ((1, 2), (), False),  # it does not count as complete
    ],
)
def test_it_steps_aside_for_another_that_counts(isr, eligible, steps_aside):
    partition_image = Place((1, 2, 3), isr, -1, eligible_leader_replicas=eligible)
    assert must_leave_isr(partition_image, 3, 0) is steps_aside
    assert not must_leave_isr(partition_image, 3, -1)


@pytest.fixture
async def cluster():
    """All three nodes were down. Node 3 has lost its first file, and is elected."""
    world = ClusterWorld()
    world.directory_ids[3] = {"d": DIRECTORY}
    world.create()
    world.change(directories=(OTHER, OTHER, DIRECTORY))
    await world.until(lambda: len(world.nodes[1].fetches.parked_followers._parked) == 2)
    for _ in range(3):
        await world.result(world.nodes[1].produce(batch(2)))
    await world.settle()
    world.crash(3)
    world.disks[3].remove(FIRST)
    world.disks[3].open(FIRST.replace("00.log", "06.log"), create=True)
    yield world
    world.stop()


async def test_it_tells_the_controller_and_is_filled_by_the_others(cluster):
    cluster.elect(3, (1, 2, 3))
    node = cluster.restart(3)
    assert node.replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert {told[3] for told in cluster.told} == {LOST_DIRECTORY}
    cluster.told.clear()
    cluster.change(leader=1, isr=(1, 2), directories=(OTHER, OTHER, LOST_DIRECTORY))
    assert {told[3] for told in cluster.told} == {DIRECTORY}
    cluster.change(directories=(OTHER, OTHER, DIRECTORY))
    await cluster.until(lambda: 3 in cluster.partition_image().isr, ms_per_turn=1)
    assert node.content() == cluster.nodes[1].content() and len(node.content()) == 3


async def test_if_no_other_counts_it_leads_and_the_others_keep_what_it_lacks(cluster):
    whole = cluster.nodes[1].content()
    cluster.elect(3, (3,))
    node = cluster.restart(3)
    assert not isinstance(node.replicas.find("t", 0), ErrorCode)
    await cluster.result(node.produce(batch(2), acks=1))
    await cluster.until(lambda: cluster.nodes[1].partition().log.log_end_offset == 8)
    assert cluster.nodes[1].content()[:3] == whole
    await cluster.until(lambda: len(cluster.partition_image().isr) > 1, ms_per_turn=1)
    assert {told[3] for told in cluster.told} == {LOST_DIRECTORY}, "it is time to step aside"


async def test_a_leader_that_finds_a_loss_while_it_is_read_steps_aside(cluster):
    node = cluster.nodes[1]
    cluster.directory_ids[1] = {"d": OTHER}
    cluster.disks[1].open(FIRST).pwrite(0, bytes(100))
    assert node.partition().log.read(0, 1000, 6) is not None
    local = node.partition().log.load()
    local.active._tail.clear()
    local.active._hints.clear()
    assert node.partition().log.read(0, 1000, 6) is ErrorCode.CORRUPT_MESSAGE
    await cluster.settle()
    assert node.replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert {(told[0], told[3]) for told in cluster.told} == {(1, LOST_DIRECTORY)}


async def test_a_replica_that_may_be_elected_keeps_what_it_has(cluster):
    """It cuts its log only when it is no longer eligible."""
    cluster.elect(1, (1,))
    cluster.change(eligible_leader_replicas=(3,))
    node = cluster.restart(3)
    await cluster.settle()
    assert node.partition().log.damaged_offset == 0
    assert {told[3] for told in cluster.told} == {LOST_DIRECTORY}


async def test_the_only_replica_serves_what_is_left(cluster):
    cluster.change(replicas=(3,), isr=(3,), leader=3, directories=(DIRECTORY,))
    node = cluster.restart(3)
    partition = node.replicas.find("t", 0)
    assert not isinstance(partition, ErrorCode)
    assert (partition.log.log_start_offset, partition.log.damaged_offset) == (6, -1)
    assert not cluster.told


@pytest.mark.parametrize("position", [7, 15, 65], ids=["base offset", "leader epoch", "record"])
async def test_a_leader_whose_batch_a_follower_cannot_take_steps_aside(cluster, position):
    whole = cluster.nodes[2].content()
    cluster.directory_ids[1] = {"d": OTHER}
    file = cluster.disks[1].open(FIRST)
    position += 2 * len(batch(2))
    file.pwrite(position, bytes([file.pread(position, 1)[0] ^ 64]))
    cluster.change(isr=(1, 2))
    cluster.nodes[1].partition().log.log_dir.recent_writes.clear()  # they would serve the intact batch
    cluster.disks[3].remove_tree("d/t-0")
    cluster.restart(3)
    await cluster.until(
        lambda: (1, LOST_DIRECTORY) in {(told[0], told[3]) for told in cluster.told}, ms_per_turn=5
    )
    cluster.elect(2, (2,))
    await cluster.until(lambda: len(cluster.partition_image().isr) == 3, ms_per_turn=5)
    assert [node.content() for node in cluster.nodes.values()] == [whole] * 3


def _with_another_topic_id(cluster):
    """Node 3 has all its records, but its `partition.metadata` holds another valid id."""
    cluster.disks[3].remove(FIRST.replace("00.log", "06.log"))
    write_file(cluster.disks[3], FIRST, cluster.disks[1].read(FIRST))
    write_file(cluster.disks[3], "d/t-0/partition.metadata", encode_partition_metadata(b"?" * 16))


@pytest.mark.parametrize("cut_after", [None, "the renaming", "a checkpoint"])
async def test_a_replica_whose_log_is_set_aside_does_not_make_the_others_truncate(cluster, cut_after):
    whole = cluster.nodes[1].content()
    _with_another_topic_id(cluster)
    cluster.elect(3, (1, 2, 3))
    node = cluster.restart(3)
    if cut_after:  # before the controller has heard of it
        log = node.replicas.find_log("t", 0)
        log.load()
        cluster.disks[3].sync_dir("d")
        if cut_after == "a checkpoint":
            do_now(log.log_dir.write_checkpoints())
        cluster.crash(3)
        node = cluster.restart(3)
    assert node.replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert {told[3] for told in cluster.told} == {LOST_DIRECTORY}
    await cluster.settle()
    cluster.change(leader=1, isr=(1, 2), directories=(OTHER, OTHER, LOST_DIRECTORY))
    cluster.change(directories=(OTHER, OTHER, DIRECTORY))
    await cluster.until(lambda: 3 in cluster.partition_image().isr, ms_per_turn=1)
    assert [node.content() for node in cluster.nodes.values()] == [whole] * 3
    assert node.partition().log.damaged_offset == -1


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_log_on_a_full_disk_is_not_set_aside_before_a_checkpoint_names_it(cluster, restarts):
    _with_another_topic_id(cluster)
    cluster.elect(3, (1, 2, 3))
    disk = cluster.disks[3]
    node = cluster.restart(3)
    disk.capacity = 0
    for _ in range(2):
        node.replicas.find_log("t", 0).load()
    assert isinstance(node.replicas.find("t", 0), ErrorCode)
    disk.sync_dir("d")
    disk.capacity = None
    if restarts:
        cluster.crash(3)
        node = cluster.restart(3)
    assert node.replicas.find("t", 0) is ErrorCode.NOT_LEADER_OR_FOLLOWER


@pytest.mark.parametrize("why", ["the only replica", "a new topic"])
async def test_a_log_that_is_set_aside_is_no_damage_if_no_other_replica_can_have_more(cluster, why):
    _with_another_topic_id(cluster)
    for other in 1, 2:
        cluster.crash(other)
    if why == "the only replica":
        cluster.change(replicas=(3,), isr=(3,), leader=3, directories=(DIRECTORY,))
    else:
        cluster.elect(3, (1, 2, 3))
    node = cluster.restart(3)
    if why == "a new topic":
        node.replicas.on_topics_created([node.replicas.find_log("t", 0).topic_id])
    log = node.replicas.find("t", 0).log
    assert (log.log_end_offset, log.damaged_offset, cluster.told) == (0, -1, [])
    assert not log.log_dir.lost_names and "t-0" not in log.log_dir.recovery_points


async def test_a_repaired_log_that_stays_empty_is_not_lost_at_the_next_start(cluster):
    _with_another_topic_id(cluster)
    cluster.elect(1, (1, 2))
    log = cluster.restart(3).replicas.find_log("t", 0)
    log.load()
    assert repair(log)
    do_now(log.log_dir.write_checkpoints())
    cluster.crash(3)
    assert not cluster.restart(3).dirs.is_lost("t", 0)
