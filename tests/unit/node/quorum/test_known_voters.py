"""What a node's setting asks for, beside what was carried out before; and the file that remembers it."""

import pytest

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import Voter
from odradek.node.quorum.known_voters import FILE_NAME, read_known_voters, write_known_voters
from odradek.storage.disk.memory_disk import MemoryDisk

FOLDER = "d/raft"


def config(*voters, **more):
    """Of node 1; without voters the setting is not there."""
    named = {"controller.quorum.voters": ",".join(f"{one}@h{one}:{9000 + one}" for one in voters)}
    return NodeConfig(
        {
            "process.roles": "broker,controller",
            "node.id": "1",
            "listeners": "PLAINTEXT://h:9092,CONTROLLER://h:9093",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": "d",
            **(named if voters else {}),
            **{name.replace("_", "."): value for name, value in more.items()},
        }
    )


def remembered(*voters):
    """A disk whose node ran with these voters."""
    disk = MemoryDisk()
    disk.makedirs(FOLDER)
    write_known_voters(disk, FOLDER, read_known_voters(disk, config(*voters)).since(voters))
    return disk


def wishes(known):
    return set(known.added), set(known.former)


@pytest.mark.parametrize(
    ("before", "after", "added", "former"),
    [
        ((1, 2, 3), (1, 2, 3), set(), set()),
        ((1, 2, 3), (3, 1, 2), set(), set()),
        ((1,), (1, 2, 3), {2, 3}, set()),
        ((1, 2, 3), (1,), set(), {2, 3}),
        ((1, 2, 3), (1, 2, 4), {4}, {3}),
    ],
)
def test_a_setting_is_compared_with_the_one_before(before, after, added, former):
    disk = remembered(*before)
    known = read_known_voters(disk, config(*after))
    assert wishes(known) == (added, former)
    applied = known.apply_to(config(*after))
    assert {voter.node_id for voter in applied.quorum_voters} == {*before, *after}, "all can be reached"
    assert not applied.is_alone
    write_known_voters(disk, FOLDER, known)
    assert read_known_voters(disk, config(*after)) == known, "a restart goes on with the change"
    write_known_voters(disk, FOLDER, known.carried_out())
    assert wishes(read_known_voters(disk, config(*after))) == (set(), set())


def test_where_voters_listened_before_is_known_at_the_next_start():
    disk = remembered(1, 2, 3)
    moved = config(controller_quorum_voters="1@h1:9001,2@new:9002,4@h4:9004")
    known = read_known_voters(disk, moved)
    assert known.moved_from == (Voter(2, "h2", 9002),)
    assert Voter(3, "h3", 9003) in known.addresses, "it has to be removed"
    assert read_known_voters(disk, config(1, 2, 3)).moved_from == ()


def test_a_change_that_is_taken_back_before_its_end():
    disk = remembered(1)
    write_known_voters(disk, FOLDER, read_known_voters(disk, config(1, 2, 3)))
    assert wishes(read_known_voters(disk, config(1))) == (set(), {2, 3})


def test_data_without_the_file_is_compared_with_its_log():
    known = read_known_voters(MemoryDisk(), config(1, 2, 3))
    assert wishes(known) == (set(), set())
    assert wishes(known.since({1})) == ({2, 3}, set())
    assert wishes(known.since({1, 2, 3, 4})) == (set(), {4})


def test_a_node_that_never_had_others_is_alone():
    assert read_known_voters(MemoryDisk(), config(1)).is_alone
    assert not read_known_voters(remembered(1, 2), config(1)).carried_out().is_alone


def test_bootstrap_servers_say_nothing_about_who_votes():
    asked = config(controller_quorum_bootstrap_servers="192.0.2.1:9001,192.0.2.2:9002")
    known = read_known_voters(remembered(1, 2, 3), asked)
    assert [voter.node_id for voter in known.learned] == [2, 3] and wishes(known) == (set(), set())
    fresh = read_known_voters(MemoryDisk(), asked)
    assert not fresh.is_alone and wishes(fresh.since({1, 2, 3})) == (set(), set())


def test_a_damaged_file_is_named():
    disk = remembered(1, 2)
    disk.remove(f"{FOLDER}/{FILE_NAME}")
    disk.open(f"{FOLDER}/{FILE_NAME}", create=True).append([b"voters=1@"])
    with pytest.raises(ConfigError, match=r"d/raft/voters.properties is damaged"):
        read_known_voters(disk, config(1, 2))


@pytest.mark.parametrize(
    ("settings", "founds"),
    [
        (config(1), True),
        (config(controller_quorum_bootstrap_servers="h:9093"), True),
        (config(1, 2, 3), False),
        (config(controller_quorum_bootstrap_servers="h:9093,h:9094"), False),
    ],
)
def test_only_the_settings_decide_whether_an_empty_disk_founds_a_cluster(settings, founds):
    assert read_known_voters(remembered(1, 2, 3), settings).founds_alone is founds
