"""Whose directory it is: on a memory disk, with every disk call failing once, and the lock between
processes."""

import contextlib
import itertools
import subprocess
import sys

import pytest

from odradek.common.version import VERSION
from odradek.node.config.properties import format_properties, parse_properties
from odradek.node.log_dirs.identity import (
    claim_directories,
    format_uuid,
    identify,
    join_cluster,
    lock_directories,
    parse_uuid,
    random_uuid,
)
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError

_CLUSTER = "5L6g3nShT-eMCtK--X86sw"


def _uuids():
    numbers = itertools.count(1)
    return lambda: next(numbers).to_bytes(16, "big")


def _disk(*directories):
    disk = MemoryDisk()
    for directory in directories:
        disk.makedirs(directory)
    return disk


def _put(disk, path, text):
    file = disk.open(path, create=True)
    file.append([text.encode()])
    file.close()


def _disk_with(disk, directory):
    disk.makedirs(directory)
    return disk


def _meta(disk, directory):
    return parse_properties(disk.read(f"{directory}/meta.properties").decode())


def _put_meta(disk, directory, **changes):
    properties = {
        "version": "1",
        "cluster.id": _CLUSTER,
        "node.id": "1",
        "directory.id": format_uuid(directory.encode().rjust(16, b"x")),
    }
    properties |= {name.replace("_", "."): value for name, value in changes.items()}
    text = format_properties({name: value for name, value in properties.items() if value is not None})
    _put(disk, f"{directory}/meta.properties", text)


def _put_metadata(disk, directory):
    disk.makedirs(f"{directory}/raft/wal")
    _put(disk, f"{directory}/raft/wal/1.wal", "entries")


def test_empty_directories_are_initialised_and_recognised_again():
    disk = _disk("a", "b")
    first = identify(disk, ["a", "b"], node_id=3, new_uuid=_uuids())
    assert _meta(disk, "a") == {
        "odradek.created.by": VERSION,
        "version": "1",
        "node.id": "3",
        "directory.id": format_uuid((1).to_bytes(16, "big")),
    }
    assert len(set(first.directory_ids.values())) == 2
    assert (first.metadata_dir, first.cluster_id, first.failed) == ("a", "", {})
    assert identify(disk, ["a", "b"], node_id=3) == first


def test_the_cluster_is_noted_once_there_is_metadata():
    disk = _disk("a", "b", "m")
    first = identify(disk, ["a", "b"], node_id=3, metadata_dir="m")
    _put_metadata(disk, "m")
    join_cluster(disk, first, _CLUSTER)
    assert [_meta(disk, directory)["cluster.id"] for directory in "abm"] == [_CLUSTER] * 3
    assert identify(disk, ["a", "b"], node_id=3, metadata_dir="m") == first._replace(
        cluster_id=_CLUSTER, has_metadata=True
    )


def test_a_disk_that_breaks_does_not_keep_the_others_from_their_cluster():
    disk = _disk("a", "b")
    identity = identify(disk, ["a", "b"], node_id=3)
    _put_metadata(disk, "a")
    disk.fail_call(1)
    join_cluster(disk, identity, _CLUSTER)
    assert sorted("cluster.id" in _meta(disk, directory) for directory in "ab") == [False, True]
    join_cluster(disk, identity, _CLUSTER)
    assert all("cluster.id" in _meta(disk, directory) for directory in "ab")


@pytest.mark.parametrize(
    ("directories", "metadata_dir"),
    [("ab", None), ("ba", None), ("nab", None), ("ab", "b"), ("ab", "n"), ("b", "a")],
)
def test_metadata_is_found_in_whichever_directory_it_is(directories, metadata_dir):
    disk = _disk("a", "b", "n")
    _put_meta(disk, "a")
    _put_meta(disk, "b")
    _put_metadata(disk, "a")
    _put(disk, "b/orders-0", "a partition")
    assert identify(disk, list(directories), node_id=1, metadata_dir=metadata_dir).metadata_dir == "a"


def test_a_directory_of_metadata_alone_gets_an_identity():
    """Before it had one, it held nothing but the folder `raft`, among other things that are not the node's."""
    disk = _disk("a", "m", "m/logs")
    _put_meta(disk, "a")
    _put_metadata(disk, "m")
    identity = identify(disk, ["a"], node_id=1, metadata_dir="m")
    assert identity.metadata_dir == "m" and identity.directory_ids.keys() == {"a"}
    assert _meta(disk, "m")["node.id"] == "1"
    with pytest.raises(ConfigError, match="m belongs to node 1"):
        identify(_disk_with(disk, "c"), ["c"], node_id=2, metadata_dir="m")


def test_a_volume_that_is_mounted_one_level_too_high_or_too_low():
    disk = _disk("v", "v/new", "w", "w/data")
    _put_meta(disk, "v")
    with pytest.raises(
        ConfigError, match="the directory v/new is new, but the directory above it has the data"
    ):
        identify(disk, ["v/new"], node_id=1)
    _put_meta(disk, "w/data")
    with pytest.raises(ConfigError, match="w has no data of its own, but w/data has the data of a node"):
        identify(disk, ["w"], node_id=1)
    _put_metadata(disk, "v")
    assert identify(disk, ["v", "v/new"], node_id=1).metadata_dir == "v"


def test_data_in_log_dir_where_log_dirs_counts():
    disk = _disk("a", "b", "c")
    _put_meta(disk, "c")
    with pytest.raises(ConfigError, match=r"log\.dir=c has the data of a node, but log\.dirs replaces"):
        identify(disk, ["a"], node_id=1, unused=["b", "c"])


def test_partitions_beside_the_metadata_that_log_dirs_leaves_out():
    disk = _disk("a", "b")
    _put_meta(disk, "b")
    _put_metadata(disk, "b")
    _put(disk, "b/orders-0", "a partition")
    with pytest.raises(ConfigError, match=r"metadata\.log\.dir=b has partitions \(orders-0, .* add it there"):
        identify(disk, ["a"], node_id=1, metadata_dir="b")


def test_two_directories_with_metadata_are_refused_naming_both():
    disk = _disk("a", "b")
    for directory in "ab":
        _put_meta(disk, directory)
        _put_metadata(disk, directory)
    with pytest.raises(ConfigError, match=r"the directories a and b .* each have the metadata"):
        identify(disk, ["a", "b"], node_id=1)
    for name in disk.listdir("b/raft/wal"):
        disk.open(f"b/raft/wal/{name}").truncate(0)
    assert identify(disk, ["b", "a"], node_id=1).metadata_dir == "a", (
        "what a killed first start leaves is no metadata"
    )


@pytest.mark.parametrize("trace", ["partitions", "cluster"])
def test_no_new_cluster_begins_beside_what_is_left_of_one(trace):
    disk = _disk("a", "b", "m")
    _put_meta(disk, "b", cluster_id=_CLUSTER if trace == "cluster" else None)
    if trace == "partitions":
        _put(disk, "b/orders-0", "a partition")
    found = (
        "b has partitions .1, such as orders-0."
        if trace == "partitions"
        else f"b belongs to cluster {_CLUSTER}"
    )
    with pytest.raises(
        ConfigError, match=rf"{found}.* in none of .*log\.dirs and metadata\.log\.dir \(a, b, m\)"
    ):
        identify(disk, ["a", "b"], node_id=1, metadata_dir="m")
    assert not disk.exists("a/meta.properties"), "a refused start changes nothing"
    identity = identify(disk, ["a", "b"], node_id=1, metadata_dir="m", is_alone=False)
    assert identity.metadata_dir == "m" and identity.lost_metadata.startswith("b ")


def test_a_first_start_that_failed_names_the_file_to_remove():
    disk = _disk("a", "b")
    _put_meta(disk, "a")  # as a release left it that named the cluster before the node had any metadata
    with pytest.raises(ConfigError, match=r"if this node never served, remove a/meta\.properties and start"):
        identify(disk, ["a", "b"], node_id=1)
    assert "remove a/meta.properties" in identify(disk, ["a"], node_id=1, is_alone=False).lost_metadata
    _put(disk, "a/recovery-point-offset-checkpoint", "")
    with pytest.raises(ConfigError) as served:
        identify(disk, ["a", "b"], node_id=1)
    assert "remove" not in str(served.value)
    disk.remove("a/recovery-point-offset-checkpoint")
    disk.remove("a/meta.properties")
    assert not identify(disk, ["a", "b"], node_id=1).lost_metadata


def test_an_added_directory_joins_the_cluster_of_the_others():
    disk = _disk("a", "b")
    _put_meta(disk, "b")
    _put_metadata(disk, "b")
    identity = identify(disk, ["a", "b"], node_id=1)
    assert identity.cluster_id == _CLUSTER
    join_cluster(disk, identity, _CLUSTER)
    assert _meta(disk, "a")["cluster.id"] == _CLUSTER


def test_a_missing_directory_id_is_added():
    disk = _disk("a")
    _put_meta(disk, "a", directory_id=None)
    _put_metadata(disk, "a")
    identity = identify(disk, ["a"], node_id=1)
    assert format_uuid(identity.directory_ids["a"]) == _meta(disk, "a")["directory.id"]
    assert _meta(disk, "a")["cluster.id"] == _CLUSTER


def test_files_that_do_not_make_a_directory_full():
    disk = _disk("a", "a/lost+found", "a/cluster/node1")
    _put_meta(disk, "a/cluster/node1")
    _put(disk, "a/.lock", "")
    _put(disk, "a/meta.properties.tmp", "half a fi")
    assert identify(disk, ["a"], node_id=1).directory_ids.keys() == {"a"}


def test_another_clusters_directory_is_refused_naming_both():
    disk = _disk("a")
    _put_meta(disk, "a")
    other = format_uuid(bytes(16))
    with pytest.raises(
        ConfigError, match=f"belongs to cluster {_CLUSTER}, .* odradek.cluster.id is {other} here"
    ):
        identify(disk, ["a"], node_id=1, cluster_id=other)


def test_directories_of_two_clusters_are_refused():
    disk = _disk("a", "b", "c")
    _put_meta(disk, "a")
    _put_meta(disk, "b", cluster_id=format_uuid(bytes(16)))
    with pytest.raises(ConfigError, match=f"b belongs to cluster A+, but a to cluster {_CLUSTER}"):
        identify(disk, ["c", "a", "b"], node_id=1)
    assert not disk.exists("c/meta.properties"), "a refused start changes nothing"


def test_a_copied_directory_is_refused():
    disk = _disk("a", "b")
    _put_meta(disk, "a")
    _put(disk, "b/meta.properties", disk.read("a/meta.properties").decode())
    with pytest.raises(ConfigError, match=r"a and b have the same directory\.id"):
        identify(disk, ["a", "b"], node_id=1)


@pytest.mark.parametrize("trace", ["bootstrap.checkpoint", "__cluster_metadata-0"])
def test_a_directory_formatted_by_kafka_is_refused(trace):
    disk = _disk("a")
    _put_meta(disk, "a")
    _put(disk, f"a/{trace}", "")
    with pytest.raises(ConfigError, match="was formatted by Apache Kafka"):
        identify(disk, ["a"], node_id=1)


@pytest.mark.parametrize(
    ("changes", "sentence"),
    [
        ({"version": "0"}, "has version 0; only version 1"),
        ({"version": None}, "has version none"),
        ({"node_id": ""}, "has no node.id"),
        ({"directory_id": "short"}, "not a UUID: short"),
    ],
)
def test_a_damaged_identity_is_refused(changes, sentence):
    disk = _disk("a")
    _put_meta(disk, "a", **changes)
    with pytest.raises(ConfigError, match=sentence):
        identify(disk, ["a"], node_id=1)


def test_no_turned_bit_makes_another_identity():
    """Every bit of the file: in an id it would be another valid id."""
    disk = _disk("a")
    identity = identify(disk, ["a"], node_id=1, new_uuid=_uuids())
    data = bytearray(disk.read("a/meta.properties"))
    for bit in range(8 * len(data)):
        data[bit // 8] ^= 1 << bit % 8
        file = disk.open("a/meta.properties")
        file.truncate(0)
        file.append([bytes(data)])
        file.close()
        with contextlib.suppress(ConfigError):
            assert identify(disk, ["a"], node_id=1) == identity
        data[bit // 8] ^= 1 << bit % 8


@pytest.mark.parametrize("cluster_id", ["my-cluster", "MkU3OEVBNTcwNTJENDM2Qk", "a=b: c#\\d", "Köln ⚙ 𝄞"])
def test_a_cluster_id_is_any_text(cluster_id):
    disk = _disk("a")
    identity = identify(disk, ["a"], node_id=1, cluster_id=cluster_id)
    _put_metadata(disk, "a")
    join_cluster(disk, identity, identity.cluster_id)
    assert identify(disk, ["a"], node_id=1).cluster_id == cluster_id


def test_a_directory_that_may_not_be_opened_is_one_that_cannot_be_used():
    class Closed(MemoryDisk):
        def exists(self, path):
            if path.startswith("closed/"):
                raise DiskError(path, "Permission denied")
            return super().exists(path)

    disk = Closed()
    disk.makedirs("a")
    _put_metadata(disk, "a")
    assert claim_directories(disk, ["a", "closed/b"], node_id=1).failed == {"closed/b": "Permission denied"}
    with pytest.raises(ConfigError, match=r"directory closed/b cannot be used: Permission denied"):
        claim_directories(disk, ["closed/b"], node_id=1)


def test_the_node_lives_without_a_broken_directory_but_not_without_its_metadata():
    disk, empty = _disk("a"), _disk("a")
    for one in (disk, empty):
        _put(one, "broken", "no directory")
    _put_metadata(disk, "a")
    for directories in (["a", "broken"], ["broken", "a"]):
        identity = identify(disk, directories, node_id=1)
        assert identity.directory_ids.keys() == {"a"}
        assert identity.failed.keys() == {"broken"}
    with pytest.raises(ConfigError, match="the directory broken cannot be used"):
        identify(empty, ["broken", "a"], node_id=1)
    with pytest.raises(ConfigError, match=r"broken cannot be read .* may belong to a cluster"):
        identify(empty, ["a", "broken"], node_id=1)


def test_whichever_disk_call_fails_the_next_start_works():
    for nth in itertools.count(1):
        disk = _disk("a", "b")
        disk.fail_call(nth)
        calls = disk.calls
        with contextlib.suppress(ConfigError, DiskError):
            identify(disk, ["a", "b"], node_id=1)
        reached = disk.calls - calls >= nth
        disk.heal()
        identity = identify(disk, ["a", "b"], node_id=1)
        assert identity.directory_ids.keys() == {"a", "b"}
        assert identify(disk, ["a", "b"], node_id=1) == identity
        if not reached:
            assert nth > 10
            return


def test_a_second_lock_is_refused_and_takes_nothing():
    disk = MemoryDisk()
    held = lock_directories(disk, ["b"])
    with pytest.raises(ConfigError, match="the directory b is in use by another process"):
        lock_directories(disk, ["a", "b", "a"])
    for lock in held:
        lock.release()
    assert len(lock_directories(disk, ["a", "b", "a"])) == 2


def test_claiming_makes_the_directories_and_leaves_them_unlocked():
    disk = MemoryDisk()
    identity = claim_directories(disk, ["a", "b"], node_id=1, cluster_id=_CLUSTER)
    assert identity.directory_ids.keys() == {"a", "b"}
    with pytest.raises(ConfigError, match=r"belongs to node 1, but node\.id is 2"):
        claim_directories(disk, ["a", "b"], node_id=2)
    held = lock_directories(disk, ["b"])
    with pytest.raises(ConfigError, match="in use by another process"):
        claim_directories(disk, ["a", "b"], node_id=1)
    assert len(held) == 1


def test_another_process_is_kept_out(tmp_path):
    script = (
        "import sys\n"
        "from odradek.node.log_dirs.identity import lock_directories\n"
        "from odradek.storage.disk.os_disk import OsDisk\n"
        "locks = lock_directories(OsDisk(), [sys.argv[1]])\n"
        "print('held', flush=True)\n"
        "sys.stdin.read()\n"
    )
    from odradek.storage.disk.os_disk import OsDisk

    command = [sys.executable, "-c", script, str(tmp_path / "d")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        assert child.stdout.readline() == "held\n"
        with pytest.raises(ConfigError, match="in use by another process"):
            lock_directories(OsDisk(), [str(tmp_path / "d")])
        child.kill()
        child.wait(timeout=20)
    for lock in lock_directories(OsDisk(), [str(tmp_path / "d")]):
        lock.release()


@pytest.mark.parametrize(
    "text", ["", "short", "x" * 21, "x" * 23, "!" * 22, "5L6g3nShT-eMCtK--X86sx", "é" * 22]
)
def test_texts_that_are_no_uuids(text):
    with pytest.raises(ValueError, match="is not a UUID"):
        parse_uuid(text)


def test_random_uuids_do_not_look_like_options():
    values = {random_uuid() for _ in range(500)}
    assert len(values) == 500
    assert not any(format_uuid(value).startswith("-") for value in values)


def test_directories_that_a_crash_left_half_named_belong_to_the_cluster():
    disk = _disk("a", "b")
    identity = identify(disk, ["a", "b"], node_id=2)
    _put_metadata(disk, "a")
    join_cluster(
        disk, identity._replace(directory_ids={"b": identity.directory_ids["b"]}, metadata_dir="b"), _CLUSTER
    )
    assert "cluster.id" not in _meta(disk, "a")
    assert identify(disk, ["a", "b"], node_id=2) == identity._replace(cluster_id=_CLUSTER, has_metadata=True)


def test_a_directory_that_was_made_here_outlives_a_power_cut():
    disk = MemoryDisk()
    claim_directories(disk, ["new/data"], node_id=1)
    disk.crash()
    assert disk.exists("new/data/meta.properties")
