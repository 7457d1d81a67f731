"""Reading the log back, on bytes made by hand: batches, gaps, and what each loss means for a group."""

from odradek.raft.core.types import NORMAL, Entry, HardState
from odradek.raft.store.wal_format import (
    HEADER_SIZE,
    encode_batch,
    entries_parts,
    hard_state_part,
    new_marker,
    segment_part,
)
from odradek.raft.store.wal_recovery import recover

OPENING = segment_part(1, 1)
MARKER = new_marker()
IN_PAYLOAD = HEADER_SIZE + 1


def entry_parts(first, prev_term, *terms, group=0, commit=0):
    return entries_parts(
        group, first, prev_term, [Entry(term, NORMAL, b"%d" % term) for term in terms], commit
    )


def batch(number, *parts, durable=None):
    return encode_batch(parts, number, number - 1 if durable is None else durable, MARKER)


def read(*batches):
    return recover(1, [(1, b"".join(batches))])


def terms(record):
    return [entry.term for entry in record.entries]


def test_nothing_is_nothing():
    assert recover(1, []).groups == {}
    assert recover(1, [(1, b"")]).segments == []


def test_a_bad_batch_that_was_never_durable_ends_the_log():
    bad = bytearray(batch(2, *entry_parts(1, 0, 1), durable=1))
    bad[IN_PAYLOAD] ^= 1
    recovery = read(batch(1, OPENING), bytes(bad), batch(3, *entry_parts(2, 1, 1), durable=1))
    assert recovery.corrupt_frames == 0 and recovery.groups == {}


def test_a_bad_batch_that_was_durable_is_a_loss():
    bad = bytearray(batch(2, *entry_parts(1, 0, 1)))
    bad[IN_PAYLOAD] ^= 1
    recovery = read(batch(1, OPENING), bytes(bad), batch(3, *entry_parts(2, 1, 1)))
    assert recovery.corrupt_frames == 1
    assert recovery.groups[0].is_damaged(0) and not recovery.groups[0].is_damaged(1)


def test_a_batch_that_is_missing_is_a_loss():
    recovery = read(batch(1, OPENING), batch(3, hard_state_part(0, HardState(2), 0)))
    assert recovery.unknown_loss


def test_lost_entries_that_were_replaced_are_no_loss():
    bad = bytearray(batch(3, *entry_parts(2, 1, 1, 1)))
    bad[IN_PAYLOAD] ^= 1
    recovery = read(
        batch(1, OPENING), batch(2, *entry_parts(1, 0, 1)), bytes(bad), batch(4, *entry_parts(2, 1, 5))
    )
    assert terms(recovery.groups[0]) == [1, 5] and not recovery.groups[0].is_damaged(0)


def test_a_lost_replacement_shows_in_the_chain_of_terms():
    """3 (term 1) was replaced by 3 (term 2), and that write is lost: 4 follows, but not on what is left."""
    bad = bytearray(batch(3, *entry_parts(3, 1, 2)))
    bad[IN_PAYLOAD] ^= 1
    recovery = read(
        batch(1, OPENING), batch(2, *entry_parts(1, 0, 1, 1, 1)), bytes(bad), batch(4, *entry_parts(4, 2, 2))
    )
    record = recovery.groups[0]
    assert record.is_damaged(0) and record.prev_index == 3


def test_a_lost_replacement_that_nothing_follows_is_a_loss():
    """The replaced entry ends the log at the same index, so only the header of the bad frame shows the loss."""
    bad = bytearray(batch(3, *entry_parts(3, 1, 2)))
    bad[IN_PAYLOAD] ^= 1
    state = hard_state_part(0, HardState(2), 3)
    recovery = read(batch(1, OPENING), batch(2, *entry_parts(1, 0, 1, 1, 1)), bytes(bad), batch(4, state))
    record = recovery.groups[0]
    assert record.is_damaged(2) and not record.is_damaged(3)


def test_a_log_that_starts_after_a_snapshot():
    recovery = read(batch(1, OPENING), batch(2, *entry_parts(101, 7, 7, 8)))
    record = recovery.groups[0]
    assert (record.prev_index, record.prev_term, record.last_index) == (100, 7, 102)
    assert record.is_damaged(0) and record.is_damaged(99)
    assert not record.is_damaged(100) and not record.is_damaged(500)


def test_a_noted_end_that_is_not_reached_is_a_loss():
    recovery = read(batch(1, OPENING, hard_state_part(0, HardState(3), 9)))
    assert recovery.groups[0].is_damaged(0) and not recovery.groups[0].is_damaged(9)


def test_damage_that_was_noted_stays_until_it_is_noted_as_healed():
    noted = [batch(1, OPENING), batch(2, hard_state_part(0, HardState(3, -1, 0, True), 0))]
    assert read(*noted).groups[0].is_damaged(0)
    assert (
        not read(*noted, batch(3, hard_state_part(0, HardState(3, 2, 0, False), 0))).groups[0].is_damaged(0)
    )


def test_files_before_a_gap_in_the_numbers_are_not_read():
    old = batch(1, OPENING) + batch(2, *entry_parts(1, 0, 1))
    new = batch(9, segment_part(1, 3), hard_state_part(0, HardState(4), 6), *entry_parts(7, 1, 4))
    recovery = recover(1, [(1, old), (3, new)])
    assert [segment.number for segment in recovery.segments] == [3]
    assert recovery.groups[0].prev_index == 6 and recovery.groups[0].is_damaged(0)


def test_a_gap_before_a_file_that_cannot_be_read_is_a_loss():
    old = batch(1, OPENING) + batch(2, *entry_parts(1, 0, 1))
    for new in (b"", bytes(40)):
        assert recover(1, [(1, old), (3, new)]).unknown_loss
