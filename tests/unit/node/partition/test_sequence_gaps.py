"""Who is asked to send again, and for how long."""

from odradek.node.partition.sequence_gaps import SequenceGaps
from odradek.proto.kafka.record_batch import Record, build_batch, parse_header
from odradek.storage.producers.producer_entry import FIRST_SPARSE_PRODUCER_ID


def batch(pid=7, sequence=5, epoch=0):
    return build_batch(
        [Record(0, 0, None, b"v", ())], producer_id=pid, producer_epoch=epoch, base_sequence=sequence
    )


class World:
    def __init__(self):
        self.now = 50_000
        self.gaps = SequenceGaps(lambda: self.now)

    def become_leader(self, epoch_start_offset, *, is_new=True, is_followed=True):
        self.gaps.become_leader(epoch_start_offset, is_new=is_new, is_followed=is_followed)

    def asked(self, last_offset=-1, *, pid=7, sequence=5, epoch=0, after=0):
        self.now += after
        return self.gaps.ask_again(parse_header(batch(pid, sequence, epoch)), last_offset)


def test_one_that_always_led_alone_asks_nobody():
    world = World()
    world.become_leader(0, is_followed=False)
    assert not world.asked() and not world.asked(12)


def test_who_has_written_nothing_to_this_leader_is_asked_for_two_seconds():
    world = World()
    world.become_leader(10)
    world.now += 60_000
    assert world.asked(9) and not world.asked(10)
    assert world.asked(9, after=1_999)
    assert not world.asked(9, after=1), "what is lost stays lost"
    assert not world.asked(9, after=59_999), "still the same gap"
    assert world.asked(9, after=60_000), "another one, after so long"
    assert not world.asked(9, after=2_000)
    assert world.asked(9, epoch=1) and world.asked(8), "another gap"


def test_one_alone_that_was_led_elsewhere_asks_too():
    world = World()
    world.gaps.become_follower()
    world.become_leader(10, is_followed=False)
    assert world.asked(9) and not world.asked(10)


def test_every_leadership_begins_anew():
    world = World()
    world.become_leader(10)
    assert world.asked(9) and not world.asked(9, after=2_000)
    world.become_leader(10, is_new=False)
    assert not world.asked(9), "only the followers are others"
    world.gaps.become_follower()
    world.become_leader(10)
    assert world.asked(9)


def test_of_an_unknown_producer_the_earliest_batch_is_taken_first():
    world = World()
    world.become_leader(0)
    assert not world.asked(0), "it has written here"
    assert world.asked(sequence=5) and world.asked(sequence=6)
    assert world.asked(sequence=6, after=3_999), "5 is not here yet"
    assert not world.asked(sequence=5)
    assert world.asked(sequence=7) and not world.asked(sequence=7), "its id has expired again"


def test_an_unknown_producer_that_gave_its_earliest_batch_up_is_taken_later():
    world = World()
    world.become_leader(0)
    assert world.asked(sequence=5) and world.asked(sequence=6, after=4_000)
    assert not world.asked(sequence=6, after=70_000), "however long it backs off"


def test_long_after_a_change_of_leader_an_unknown_producer_waits_only_for_its_refused_batch():
    world = World()
    world.become_leader(10)
    assert world.asked(pid=1, after=299_999) and not world.asked(pid=2, after=1)
    for sequence in (5, 6):
        world.gaps.on_refused(batch(sequence=sequence))
    assert world.asked(sequence=6) and not world.asked(sequence=5)


def test_who_was_refused_is_asked_until_two_seconds_after_the_last_time():
    world = World()
    world.become_leader(0, is_followed=False)
    world.gaps.on_refused(batch())
    assert world.asked(12) and not world.asked(12, pid=8)
    assert world.asked(12, after=1_999)
    world.gaps.on_refused(batch())
    assert world.asked(12, after=1_999), "a disk that stays full"
    assert not world.asked(12, after=1)


def test_what_is_no_batch_of_such_a_producer_is_forgotten_at_once():
    world = World()
    world.become_leader(0, is_followed=False)
    for refused in (bytearray(), bytearray(20), batch(-1), batch(FIRST_SPARSE_PRODUCER_ID)):
        world.gaps.on_refused(refused)
    assert not world.asked(12) and not world.gaps._asked


def test_however_many_there_are_the_time_of_each_comes_to_its_end(monkeypatch):
    monkeypatch.setattr("odradek.node.partition.sequence_gaps._MOST", 40)
    world = World()
    world.become_leader(0)
    waiting, rounds = set(range(50)), 0
    while waiting:
        waiting = {pid for pid in waiting if world.asked(pid=pid)}
        assert len(world.gaps._asked) <= 40
        world.now += 500
        rounds += 1
    assert rounds <= 6


def test_a_full_table_is_swept_at_most_once_in_100_ms(monkeypatch):
    monkeypatch.setattr("odradek.node.partition.sequence_gaps._MOST", 1)
    world = World()
    world.become_leader(0)
    assert world.asked(pid=1) and not world.asked(pid=2, after=3_999)
    assert not world.asked(pid=2, after=99), "the first entry is over, but the last sweep is too recent"
    assert world.asked(pid=2, after=1)
