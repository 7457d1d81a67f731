from random import Random

from odradek.client.patterns.worker.in_flight import InFlight
from odradek.client.records import ConsumerRecord, TopicPartition


def record(offset, partition=0):
    return ConsumerRecord("t", partition, offset, 0, None, None)


def test_a_partition_that_was_taken_away_is_not_acknowledged():
    flight = InFlight()
    gone = flight.begin(record(0))
    kept = flight.begin(record(0, partition=1))
    flight.keep_only({TopicPartition("t", 1)})
    assert flight.finish(gone) is None
    assert flight.finish(kept) == record(0, partition=1)


def test_a_partition_that_came_back_begins_anew():
    flight = InFlight()
    old = flight.begin(record(3))
    flight.keep_only(())
    new = flight.begin(record(3))
    assert flight.finish(old) is None
    assert flight.finish(new) == record(3)


def test_a_record_of_a_deleted_topic_does_not_acknowledge_those_of_its_successor():
    flight = InFlight()
    old = flight.begin(record(1))
    new = [flight.begin(record(offset)) for offset in range(3)]
    assert flight.finish(old) is None
    assert flight.finish(new[0]) == record(0)


def test_whatever_the_order_nothing_is_acknowledged_before_what_is_in_front_of_it():
    for seed in range(50):
        random = Random(seed)
        flight = InFlight()
        tickets = [flight.begin(record(offset)) for offset in range(30)]
        finished = set()
        acknowledged = -1
        for ticket in random.sample(tickets, len(tickets)):
            finished.add(ticket.record.offset)
            last = flight.finish(ticket)
            if last is not None:
                assert set(range(last.offset + 1)) <= finished, f"seed {seed}"
                acknowledged = last.offset
        assert acknowledged == 29, f"seed {seed}"


def test_a_finished_record_does_not_keep_its_value():
    flight = InFlight()
    assert flight.finish(flight.begin(record(0)._replace(value=b"large"))) == record(0)
