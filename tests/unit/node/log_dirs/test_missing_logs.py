"""Which logs of a node are missing, and what the operator is told."""

import pytest
from tests.support.in_process.replication_world import Place, Topic

from odradek.node.log_dirs.identity import format_uuid
from odradek.node.log_dirs.missing_logs import FILE_NAME, KnownLog, LogNotes, compare, refuse_to_hide
from odradek.node.metadata.image import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.memory_disk import MemoryDisk

OLD, HERE, TOPIC_ID = b"o" * 16, b"h" * 16, b"t" * 16
OF_THIS_NODE = Place((3,), (3,), 3, directories=(OLD,))


def missing(topic, noted):
    return compare([topic], 3, {"d": HERE}, lambda *_: None, noted)[1]


def test_without_notes_the_directories_of_the_metadata_count():
    where = [(OLD,), (OLD,), (HERE,), (LOST_DIRECTORY,), (UNASSIGNED_DIRECTORY,), ()]
    mine = [Place((3,), (3,), 3, directories=directories) for directories in where]
    shared = Place((1, 3), (1, 3), 1, directories=(OLD, OLD))
    topic = Topic("t", TOPIC_ID, (*mine, shared, Place((1,), (1,), 1, directories=(OLD,))))
    found, lost = compare(
        [topic], 3, {"d": HERE}, lambda topic, index, *_: ("d", True) if index == 1 else None, None
    )
    assert found == [KnownLog("t-1", TOPIC_ID, HERE)]
    assert lost == [KnownLog("t-0", TOPIC_ID, OLD, is_only=True), KnownLog("t-6", TOPIC_ID, OLD)]


def test_with_notes_a_log_was_written_only_if_it_was_noted():
    topic = Topic("t", TOPIC_ID, (OF_THIS_NODE, Place((3,), (3,), 3, directories=(UNASSIGNED_DIRECTORY,))))
    noted = {"t-1": KnownLog("t-1", TOPIC_ID, OLD)}  # the metadata had not heard of it
    assert missing(topic, noted) == [KnownLog("t-1", TOPIC_ID, OLD, is_only=True)]
    assert not missing(topic, {"t-1": KnownLog("t-1", b"another topic id", OLD)}), "the topic was made again"
    assert not missing(topic, {"t-1": KnownLog("t-1", TOPIC_ID, HERE)}), "its directory is here"


def test_a_note_stays_while_a_directory_cannot_be_listed():
    note = KnownLog("t-0", TOPIC_ID, HERE)
    topic = Topic("t", TOPIC_ID, (OF_THIS_NODE, OF_THIS_NODE))
    assert compare([topic], 3, {"d": HERE}, lambda *_: None, {"t-0": note}, is_all_listed=False) == (
        [note],
        [],
    )


def test_notes_outlive_a_power_cut():
    disk = MemoryDisk()
    disk.makedirs("raft")
    notes = LogNotes(disk, "raft")
    assert notes.read() is None
    notes.write([KnownLog("t-0", TOPIC_ID, OLD)])
    disk.sync_dir("")
    for one in notes.add(HERE, "t-12", TOPIC_ID):
        one.sync()
    disk.crash()
    wanted = {"t-0": KnownLog("t-0", TOPIC_ID, OLD), "t-12": KnownLog("t-12", TOPIC_ID, HERE)}
    assert notes.read() == wanted
    notes.add(OLD, "t-13", TOPIC_ID)
    file = disk.open(f"raft/{FILE_NAME}")
    file.truncate(file.size - 2)
    assert notes.read() == wanted, "not t-1"


def test_only_replicas_are_asked_for_until_their_directory_is_given_up():
    logs = [KnownLog(f"t-{index}", TOPIC_ID, OLD, is_only=True) for index in range(7)]
    given_up = format_uuid(OLD)
    with pytest.raises(ConfigError) as refused:
        refuse_to_hide(logs, [format_uuid(HERE)], {"a": False, "b": True})
    assert "t-0, t-1, t-2, t-3, t-4 and 2 more" in str(refused.value)
    assert "Mount its disk (b is empty), or add the directory to log.dirs" in str(refused.value)
    assert f"`odradek start --lost-directory {given_up}`" in str(refused.value)
    refuse_to_hide(logs, [given_up], {"a": False, "b": True})
    refuse_to_hide([KnownLog("t-0", TOPIC_ID, OLD)], [], {"a": True})
