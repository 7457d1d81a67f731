"""The write-ahead log against torn tails, bit rot, lost pages and full files."""

from collections import deque
from itertools import product
from random import Random

import pytest
from google_crc32c import value as crc32c

from odradek.raft.core.types import NORMAL, Entry, HardState
from odradek.raft.store.wal import Wal
from odradek.raft.store.wal_format import (
    END,
    HEADER,
    HEADER_SIZE,
    MAGIC,
    decode_frame,
    encode_batch,
    entries_parts,
    hard_state_part,
    is_blank,
    new_marker,
    segment_part,
)
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskError, DiskFullError

FIRST = "w/00000000000000000001.wal"
END_SIZE = HEADER_SIZE + 8


class Bench:
    """A log on a disk in memory, with its completions run by hand."""

    def __init__(self, disk, segment_bytes=1 << 20, node_id=1):
        self.disk = disk
        self.posted = deque()
        self.failures = []
        self.durable = []
        self.wal = Wal(
            disk,
            "w",
            node_id,
            SteppedFlusher("raft", self.posted.append, self.failures.append),
            segment_bytes,
        )
        self.wal.open()
        self.groups = {}
        self.last = {}
        self.number = 0

    def on_durable(self, number):
        self.durable.append(number)

    def take(self, *group_ids):
        for group_id in group_ids:
            record = self.groups[group_id] = self.wal.take_group(group_id)
            self.last[group_id] = (record.last_index, record.last_term)
        return self

    def append(self, group_id, texts, term=1, commit=0):
        index, prev_term = self.last[group_id]
        self.number += 1
        entries = [Entry(term, NORMAL, text) for text in texts]
        self.wal.append(self.on_durable, self.number, group_id, None, index + 1, prev_term, entries, commit)
        self.last[group_id] = (index + len(texts), term)

    def vote(self, group_id, term, vote):
        self.number += 1
        self.wal.append(self.on_durable, self.number, group_id, HardState(term, vote), 1, 0, (), 0)

    def flush(self):
        self.wal.flush()
        self.run()

    def run(self):
        while self.posted:
            self.posted.popleft()()

    def close(self):
        self.wal.close()
        self.run()
        return self.disk


def data_of(record):
    return [entry.data for entry in record.entries]


def image(disk, path=FIRST):
    """The frames of a file, without the zeros after them."""
    data, end = disk.read(path), 0
    while frame := decode_frame(data, end):
        end = frame.end
    assert not any(data[end:])
    return data[:end]


def disk_with(content):
    disk = MemoryDisk()
    disk.makedirs("w")
    disk.open(FIRST, create=True).append([content])
    return disk


def test_groups_share_one_write_and_one_sync():
    bench = Bench(MemoryDisk()).take(0, 1)
    before = bench.disk.syncs
    bench.append(0, [b"a", b"b"])
    bench.append(1, [b"x"])
    bench.vote(0, 3, 2)
    bench.flush()
    assert bench.disk.syncs - before == 1 and bench.durable == [1, 2, 3]
    again = Bench(bench.close()).take(0, 1, 2)
    assert [data_of(again.groups[group]) for group in range(3)] == [[b"a", b"b"], [b"x"], []]
    assert again.groups[0].hard_state == HardState(3, 2, 0)
    assert not any(record.is_damaged(0) for record in again.groups.values())


def test_nothing_is_confirmed_before_it_is_synced():
    bench = Bench(MemoryDisk()).take(0)
    bench.append(0, [b"a"])
    bench.wal.flush()
    assert bench.durable == []
    bench.run()
    assert bench.durable == [1]


def test_a_torn_tail_at_every_byte_is_cut_and_writing_goes_on():
    bench = Bench(MemoryDisk()).take(0, 1)
    bench.append(0, [b"a"])
    bench.vote(1, 4, 2)
    bench.flush()
    whole = len(image(bench.disk))
    bench.append(0, [b"b", b"c"])
    bench.append(1, [b"x"])
    bench.vote(1, 5, 1)
    bench.wal.flush()
    content = image(bench.disk)
    for end in range(whole, len(content)):
        torn = Bench(disk_with(content[:end])).take(0, 1)
        assert data_of(torn.groups[0]) == [b"a"] and data_of(torn.groups[1]) == [], end
        assert torn.groups[1].hard_state == HardState(4, 2, 0)
        assert not torn.groups[0].is_damaged(0) and not torn.groups[1].is_damaged(0)
        torn.append(0, [b"B"])
        torn.flush()
        assert data_of(Bench(torn.close()).take(0).groups[0]) == [b"a", b"B"], end


def test_every_flipped_bit_before_a_clean_end_is_noticed():
    """Damage never looks like a shorter log: the groups it may concern know that they are damaged."""
    bench = Bench(MemoryDisk()).take(0, 1)
    for text in (b"a", b"b"):
        bench.append(0, [text])
        bench.append(1, [text, text])
        bench.vote(0, 2, 1)
        bench.flush()
    end = len(image(bench.disk))
    content = image(bench.close())
    blamed = []
    for position in range(end):
        damaged = bytearray(content)
        damaged[position] ^= 1 << position % 8
        again = Bench(disk_with(bytes(damaged))).take(0, 1)
        found = [group for group, record in again.groups.items() if record.is_damaged(0)]
        whole = [data_of(record) for record in again.groups.values()] == [
            [b"a", b"b"],
            [b"a", b"a", b"b", b"b"],
        ]
        assert found or whole, position
        assert not found or again.wal.corrupt_frames, position
        blamed.append(len(found))
    # The states noted at the end clear everyone but the group whose entries are gone.
    assert set(blamed) == {0, 1}


def test_a_damaged_header_makes_every_group_suspect_until_its_state_is_noted_again():
    bench = Bench(MemoryDisk()).take(0, 1)
    bench.append(1, [b"x"])
    bench.flush()
    position = len(image(bench.disk)) + 9
    bench.append(0, [b"a"])
    bench.flush()
    bench.append(0, [b"b"])
    bench.flush()
    content = bytearray(image(bench.disk))
    content[position] ^= 1
    again = Bench(disk_with(bytes(content))).take(0, 1, 2)
    assert [again.groups[group].is_damaged(0) for group in range(3)] == [True, True, True]


def test_a_damaged_vote_is_made_good_by_a_newer_one():
    bench = Bench(MemoryDisk()).take(0)
    bench.vote(0, 7, 3)
    bench.flush()
    position = len(image(bench.disk)) - END_SIZE - 30
    content = bytearray(image(bench.disk))
    content[position] ^= 1
    bench.append(0, [b"a"])
    bench.flush()
    first = bytearray(image(bench.disk))
    first[position] ^= 1
    assert Bench(disk_with(bytes(first))).take(0).groups[0].is_damaged(0)
    bench.vote(0, 8, 2)
    bench.flush()
    second = bytearray(image(bench.disk))
    second[position] ^= 1
    record = Bench(disk_with(bytes(second))).take(0).groups[0]
    assert not record.is_damaged(0) and record.hard_state == HardState(8, 2, 0)


def test_full_files_are_followed_by_new_ones_and_removed_when_covered():
    bench = Bench(MemoryDisk(), segment_bytes=500).take(0, 1)
    bench.vote(1, 9, 2)
    bench.append(1, [b"rare"])
    for number in range(40):
        bench.append(0, [b"%02d" % number * 20], commit=number)
        bench.flush()
    files = sorted(bench.disk.listdir("w"))
    assert len(files) > 3
    bench.wal.note_snapshot(0, 40)
    bench.run()
    assert sorted(bench.disk.listdir("w")) == files
    assert bench.wal.groups_to_snapshot(2) == [1]
    bench.wal.note_snapshot(1, 1)
    bench.run()
    assert sorted(bench.disk.listdir("w")) == files[-1:]
    again = Bench(bench.close()).take(0, 1)
    assert again.groups[1].hard_state == HardState(9, 2, 0)
    assert not again.groups[0].is_damaged(40) and again.groups[0].is_damaged(0)
    assert again.groups[0].last_index == 40
    assert not again.groups[1].is_damaged(1) and again.groups[1].is_damaged(0)


def test_a_lost_end_of_an_older_file_shows():
    bench = Bench(MemoryDisk(), segment_bytes=500).take(0)
    sizes = []
    for number in range(6):
        bench.append(0, [b"%02d" % number * 20])
        bench.flush()
        sizes.append(len(image(bench.disk)))
    disk = bench.close()
    disk.open(FIRST).truncate(sizes[0])
    record = Bench(disk).take(0).groups[0]
    assert record.is_damaged(0)


@pytest.mark.parametrize("how", ["removed", "emptied", "zeroed"])
def test_the_loss_of_the_newest_file_shows(how):
    bench = Bench(MemoryDisk(), segment_bytes=300).take(0)
    while len(bench.disk.listdir("w")) < 3:
        bench.append(0, [b"x" * 40])
        bench.flush()
    disk, newest = bench.disk, f"w/{max(bench.disk.listdir('w'))}"
    size = disk.open(newest).size
    disk.open(newest).truncate(0)
    if how == "zeroed":
        disk.open(newest).append([bytes(size)])
    if how == "removed":
        disk.remove(newest)
    again = Bench(disk, segment_bytes=300).take(0, 1)
    assert again.groups[0].is_damaged(0) and again.groups[1].is_damaged(0)


def test_a_file_that_is_whole_counts_whatever_became_of_the_note_that_it_began():
    bench = Bench(MemoryDisk(), segment_bytes=300).take(0)
    while len(bench.disk.listdir("w")) < 2:
        full = len(image(bench.disk))
        bench.append(0, [b"x" * 40])
        bench.flush()
    newest = f"w/{max(bench.disk.listdir('w'))}"
    first, second = image(bench.disk), image(bench.disk, newest)
    assert len(first) > full
    for end in range(full, len(first) + 1):
        disk = disk_with(first[:end])
        disk.open(newest, create=True).append([second])
        record = Bench(disk).take(0).groups[0]
        assert record.last_index == bench.last[0][0] and not record.is_damaged(0), end


def test_entries_that_were_given_up_hold_no_file():
    bench = Bench(MemoryDisk(), segment_bytes=300).take(0, 1)
    bench.append(1, [b"x"] * 9)
    bench.flush()
    bench.last[1] = (1, 1)
    bench.append(1, [b"y"], term=2)
    for _ in range(10):
        bench.append(0, [b"x" * 40])
        bench.flush()
    bench.wal.note_snapshot(0, 10)
    bench.wal.note_snapshot(1, 2)
    bench.run()
    assert len(bench.disk.listdir("w")) == 1
    record = Bench(bench.close()).take(1).groups[1]
    assert not record.is_damaged(2) and record.last_index == 2


def test_older_entries_keep_their_file_until_what_replaced_them_is_durable():
    """Otherwise a power cut leaves a log that once ended later, and seems to have lost something."""
    bench = Bench(MemoryDisk(), segment_bytes=300).take(0, 1)
    bench.append(1, [b"x"] * 9)
    while len(bench.disk.listdir("w")) < 2:
        bench.append(0, [b"x" * 40])
        bench.flush()
    bench.wal.note_snapshot(0, bench.last[0][0])
    bench.last[1] = (1, 1)
    bench.append(1, [b"y"], term=2)
    bench.wal.note_snapshot(1, 2)
    assert len(bench.disk.listdir("w")) == 2
    bench.flush()
    assert len(bench.disk.listdir("w")) == 1


def test_a_power_cut_while_a_file_is_begun_loses_nothing_confirmed():
    for seed in range(40):
        disk = MemoryDisk()
        disk.makedirs("w")
        disk.sync_dir("")
        bench = Bench(disk, segment_bytes=200).take(0)
        random = Random(seed)
        for number in range(random.randint(1, 12)):
            bench.append(0, [b"%02d" % number * 20])
            bench.wal.flush()
            if random.random() < 0.5:
                bench.run()
        confirmed = len(bench.durable)
        bench.wal._file.append([b"\x01" * random.randint(1, 900)])
        disk.crash(random)
        record = Bench(disk).take(0).groups[0]
        assert record.last_index >= confirmed and not record.is_damaged(0), seed


def test_the_next_process_does_not_trust_what_a_failed_sync_left_in_the_page_cache():
    bench = Bench(MemoryDisk()).take(0)
    bench.disk.sync_dir(".")
    bench.append(0, [b"a"])
    bench.flush()
    bench.append(0, [b"b"])
    bench.wal.flush()
    bench.disk.fail_call(1)
    bench.run()
    assert len(bench.failures) == 1
    bench.wal.halt(bench.failures[0])
    again = Bench(bench.disk).take(0)  # the same machine, without a power cut between
    assert data_of(again.groups[0]) == [b"a", b"b"]
    again.append(0, [b"c"])
    again.flush()
    assert again.durable == [1]
    again.disk.crash()
    assert data_of(Bench(again.disk).take(0).groups[0]) == [b"a", b"b", b"c"]
    assert again.disk.listdir("w") == [FIRST.removeprefix("w/")]


def with_zeros_ahead():
    bench = Bench(MemoryDisk()).take(0)
    for text in b"a" * 3000, b"b":
        bench.append(0, [text])
        bench.flush()
    assert bench.disk.used_bytes > bench.wal.size_bytes + 3000
    return bench


def test_few_writes_grow_a_file_and_only_the_one_in_use_has_zeros():
    bench, sizes = Bench(MemoryDisk(), segment_bytes=48_000).take(0), set()
    for _ in range(400):
        bench.append(0, [b"a"])
        bench.flush()
        sizes.add(bench.disk.used_bytes)
        assert bench.disk.used_bytes < 2 * bench.wal.size_bytes + 1
    disk = bench.close()
    assert len(sizes) < 20
    assert [image(disk, f"w/{name}") == disk.read(f"w/{name}") for name in disk.listdir("w")] == [True, True]


def test_a_log_of_votes_is_provably_blank_after_each_kill():
    disk = MemoryDisk()
    for term in 1, 2, 3:
        bench = Bench(disk).take(0)
        bench.vote(0, term, 2)
        bench.flush()
        assert is_blank(disk.read(FIRST))


def test_any_sectors_of_unsynced_writes_are_a_torn_tail_and_never_come_back():
    bench, texts = with_zeros_ahead(), [bytes([letter]) * 700 for letter in b"cde"]
    before = bench.disk.read(FIRST)
    for text in texts:
        bench.append(0, [text])
        bench.wal.flush()
    after = bench.disk.read(FIRST)
    assert len(after) == len(before)
    sectors, counts = (
        [{before[at : at + 512], after[at : at + 512]} for at in range(0, len(after), 512)],
        set(),
    )
    for content in product(*sectors):
        torn = Bench(disk_with(b"".join(content))).take(0)
        kept = data_of(torn.groups[0])
        assert kept[1:] == [b"b", *texts][: len(kept) - 1] and not torn.groups[0].is_damaged(0)
        counts.add(len(kept))
        torn.append(0, [b"N" * 700])  # ends where a write of the last process began
        torn.flush()
        again = Bench(torn.disk).take(0).groups[0]
        assert data_of(again) == [*kept, b"N" * 700] and not again.is_damaged(0)
    assert counts == {2, 3, 4, 5}


def test_zeros_in_place_of_a_synced_write_are_damage():
    bench = with_zeros_ahead()
    start = bench.wal.size_bytes
    for text in b"c", b"d":
        end = bench.wal.size_bytes
        bench.append(0, [text])
        bench.flush()
    bench.disk.open(FIRST).pwrite(start, bytes(end - start))
    assert Bench(bench.disk).take(0).groups[0].is_damaged(0)


def test_a_write_needs_only_its_own_space_and_leaves_nothing_if_that_is_missing():
    bench = with_zeros_ahead()
    disk, before = bench.disk, bench.disk.read(FIRST)
    disk.capacity = disk.used_bytes
    bench.append(0, [b"c" * 5000])
    with pytest.raises(DiskFullError):
        bench.flush()
    assert disk.read(FIRST) == before
    disk.capacity += 2000
    bench.flush()
    disk.capacity, disk.is_short = None, True
    bench.append(0, [b"d"])
    bench.flush()
    assert bench.durable == [1, 2, 3, 4] and disk.used_bytes == bench.wal.size_bytes
    assert data_of(Bench(disk).take(0).groups[0])[2:] == [b"c" * 5000, b"d"]


def test_a_sync_confirms_no_later_write():
    bench = Bench(MemoryDisk()).take(0)
    bench.append(0, [b"a"])
    bench.wal.flush()
    bench.append(0, [b"b"])
    bench.run()
    assert bench.durable == [1]


def unmarked(part, batch):
    """A batch of one frame, as releases before format 16 write it."""
    size = len(part.payload)
    fields = size, batch, batch - 1, part.last_index, part.group_id, part.kind, 0, crc32c(part.payload)
    header = HEADER.pack(MAGIC, *fields)
    return header + crc32c(header).to_bytes(4, "little") + part.payload + bytes(-size % 8)


def entry_that_holds_a_frame(before=8004):
    """Clients choose some bytes of entries. These say that all writes are synced, and that the term is 99."""
    part = hard_state_part(0, HardState(99), 0)
    return bytes(before) + unmarked(part, 1000) + encode_batch([part], 1001, 1000, new_marker()) + bytes(800)


def test_a_frame_inside_an_entry_is_not_read_whichever_sectors_a_power_cut_loses():
    bench = with_zeros_ahead()
    before = bench.disk.read(FIRST)
    bench.append(0, [entry_that_holds_a_frame(before=1028)])
    bench.wal.flush()
    after = bench.disk.read(FIRST)
    sectors = [{before[at : at + 512], after[at : at + 512]} for at in range(0, len(after), 512)]
    last_indexes = set()
    for content in product(*sectors):
        found = Bench(disk_with(b"".join(content))).take(0).groups[0]
        assert (found.hard_state.term, found.is_damaged(0)) == (0, False)
        last_indexes.add(found.last_index)
    assert last_indexes == {2, 3}


def test_a_frame_inside_an_entry_is_not_read_if_the_start_of_a_new_file_is_torn():
    bench = Bench(MemoryDisk(), segment_bytes=300).take(0)
    for text in b"a" * 300, entry_that_holds_a_frame():
        bench.append(0, [text])
        bench.wal.flush()
    newest = bench.disk.open(f"w/{max(bench.disk.listdir('w'))}")
    newest.pwrite(0, bytes(512))
    newest.truncate(9000)  # the last END frame that is left is the client's
    found = Bench(bench.disk).take(0).groups[0]
    assert (found.last_index, found.hard_state.term, found.is_damaged(0)) == (1, 0, False)


def test_after_a_destroyed_start_of_the_log_only_its_own_frames_are_read():
    bench = Bench(MemoryDisk()).take(0)
    for text in entry_that_holds_a_frame(), b"b":
        bench.append(0, [text])
        bench.flush()
    bench.disk.open(FIRST).pwrite(0, bytes(512))
    again = Bench(bench.disk).take(0)
    assert (data_of(again.groups[0]), again.groups[0].hard_state.term) == ([b"b"], 0)
    assert again.groups[0].is_damaged(0) and again.wal.corrupt_frames == 1


def unmarked_log():
    """Two writes of one entry each, and the zeros after them."""
    parts = [entries_parts(0, index, index - 1, [Entry(1, NORMAL, b"old")], 0)[0] for index in (1, 2)]
    return unmarked(segment_part(1, 1), 1) + unmarked(parts[0], 2) + unmarked(parts[1], 3) + bytes(100)


def test_a_log_without_a_marker_continues_in_a_new_file_that_has_one():
    bench = Bench(disk_with(unmarked_log())).take(0)
    bench.append(0, [b"new"])
    bench.flush()
    newest, start = f"w/{max(bench.disk.listdir('w'))}", bench.wal._segments[-1].size
    assert newest != FIRST and decode_frame(bench.disk.read(newest), start - END_SIZE).kind == END
    bench.append(0, [entry_that_holds_a_frame()])
    bench.wal.flush()
    bench.disk.open(newest).pwrite(start, bytes(HEADER_SIZE))
    found = Bench(bench.disk).take(0).groups[0]
    assert (data_of(found), found.hard_state.term, found.is_damaged(0)) == (
        [b"old", b"old", b"new"],
        0,
        False,
    )


@pytest.mark.parametrize("position", [9, 89])
def test_a_damaged_header_in_a_log_without_a_marker_hides_no_later_frame(position):
    content = bytearray(unmarked_log())
    content[position] ^= 1
    again = Bench(disk_with(bytes(content))).take(0)
    assert again.wal.corrupt_frames == 1 and again.groups[0].last_index == 2


def test_a_frame_inside_an_entry_that_is_cut_off_is_not_read():
    bench = with_zeros_ahead()
    bench.append(0, [entry_that_holds_a_frame()])
    bench.wal.flush()
    found = Bench(disk_with(image(bench.disk)[:-400])).take(0).groups[0]
    assert (found.last_index, found.hard_state.term, found.is_damaged(0)) == (2, 0, False)


@pytest.mark.parametrize("call", [1, 2, 3])
def test_a_process_that_dies_in_a_write_leaves_no_entry_without_its_header(call):
    bench = with_zeros_ahead()
    bench.append(0, [entry_that_holds_a_frame()])
    bench.disk.fail_call(call)
    with pytest.raises(DiskError):
        bench.wal.flush()
    found = Bench(bench.disk).take(0).groups[0]
    assert (found.hard_state.term, found.is_damaged(0)) == (0, False)
