"""A consumer that lends its records decides as one that hands out each record on its own."""

import random

import pytest
from tests.unit.client.promises import Told
from tests.unit.client.responses import assigned, records, reset, revoking, seeked

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.exactly_once import ExactlyOnceState
from odradek.client.consumer.state import ConsumerState
from odradek.client.records import Position, TopicPartition
from odradek.v1 import record_service_pb2 as pb

PARTITIONS = [TopicPartition("t", number) for number in range(3)]
KINDS = {
    "automatic": {},
    "by hand": {"auto_commit": False},
    "exactly once": {"auto_commit": False, "exactly_once": True},
}


class Reader:
    """A program and its node. Both choose their steps from the seed, and from what the state tells them."""

    def __init__(self, settings, seed, *, borrows):
        self.config = ConsumerConfig(topics=("t",), group_id="g", credit=10**6, **settings)
        self.state = (ExactlyOnceState if self.config.exactly_once else ConsumerState)(self.config)
        self.random, self.borrows = random.Random(seed), borrows
        self.next_offsets, self.committed = [0, 0, 0], [0, 0, 0]
        self.generation, self.last, self.borrowed_count = 0, None, 0
        self.assign()

    def step(self):
        steps = [self.read] * 12 + [self.deliver] * 4 + [self.skip]
        steps += [self.exchange, self.finish, self.pause, self.rebalance, self.reconnect, self.move, self.ask]
        return self.random.choice(steps)()

    def read(self):
        record = next(self.state.loan.items, None)
        self.borrowed_count += record is not None
        if record is None:
            if self.config.auto_commit:
                self.state.acknowledge_handed(0)
            record = next(iter(self.state.take()), None)
            if record and self.borrows:
                self.state.lend(0)
        self.last = record or self.last
        return record

    def deliver(self):
        partition, count = self.random.randrange(3), self.random.randint(1, 8)
        first = self.next_offsets[partition]
        self.next_offsets[partition] += count
        self.state.on_response(records(partition, range(first, first + count)))

    def skip(self):
        partition = self.random.randrange(3)
        self.next_offsets[partition] += 2
        skipped = {"topic": "t", "partition": partition, "offset": self.next_offsets[partition]}
        self.state.on_response(pb.ConsumeResponse(records={"skipped": [skipped]}))

    def exchange(self):
        """Answer the requests that are due, and return what the group has committed."""
        self.state.end_loan()  # as the consumer's timer does
        for request in self.state.take_requests(10**6):
            for one in request.acknowledge.records:
                self.committed[one.partition] = one.offset + 1
            for one in request.commit.offsets:
                self.committed[one.partition] = one.offset
            if request.HasField("seek"):
                seek = request.seek
                self.next_offsets[seek.partition] = seek.position.offset
                self.state.on_response(seeked(seek.request_id, seek.partition, seek.position.offset))
        return list(self.committed)

    def finish(self):
        if self.config.exactly_once:
            claim = self.state.claim()
            held_back = self.read()
            return claim, held_back, self.state.settle(is_committed=True)
        if self.last and self.random.random() < 0.5:
            return self.state.acknowledge(self.last, 0)
        return self.state.commit(None, Told())

    def pause(self):
        change = self.state.pause if self.random.random() < 0.3 else self.state.resume
        change([self.random.choice(PARTITIONS)])

    def move(self):
        partition = self.random.choice(PARTITIONS)
        if self.config.exactly_once or self.random.random() < 0.5:
            self.next_offsets[partition.partition] = offset = self.random.randrange(50)
            self.state.on_response(reset(partition.partition, offset))
        else:
            self.state.seek(partition, Position.at(self.random.randrange(50)), Told())

    def ask(self):
        return [self.state.progress(one).position for one in PARTITIONS]

    def rebalance(self):
        self.state.on_response(revoking(*self.random.choice([(), (0,)])))
        seen = [self.read(), self.state.is_finished(wants_more=True)]
        self.state.release()
        seen += [self.read(), self.read(), self.exchange()]
        self.assign()
        return seen

    def reconnect(self):
        self.state.on_disconnected()
        record = self.read()
        self.assign()
        return record

    def assign(self):
        self.generation += 1
        self.next_offsets = list(self.committed)
        self.state.on_response(assigned(*enumerate(self.committed), generation=self.generation))


@pytest.mark.parametrize("kind", KINDS)
def test_a_loan_changes_no_record_position_or_commit(kind):
    borrowed_count = 0
    for seed in range(40):
        plain, borrowing = (Reader(KINDS[kind], seed, borrows=borrows) for borrows in (False, True))
        for number in range(150):
            assert borrowing.step() == plain.step(), f"seed {seed}, step {number}"
        borrowed_count += borrowing.borrowed_count
    assert borrowed_count > 500
