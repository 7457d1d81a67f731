"""librdkafka with `group.protocol=consumer` on one node, alone and beside members of the classic protocol."""

import pytest
from confluent_kafka import (
    ConsumerGroupState,
    ConsumerGroupType,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from tests.support.clients import confluent
from tests.support.clients.members import NEW, Member, classic, described, read_by, serve, settle

PARTITIONS = 6


class Group:
    """A group with a topic of the same name."""

    def __init__(self, node, name):
        self.node, self.name, self.admin = node, name, confluent.admin(node)
        self.members, self.former = [], []
        self.sent, self._producer = 0, confluent.producer(node)

    def join(self, settings=NEW):
        self.members.append(member := Member(self.node, self.name, self.name, settings))
        return member

    def leave(self, member):
        member.close()
        self.members.remove(member)
        self.former.append(member)

    def settle(self):
        """Also have the members read new records, of which some are written during the rebalance."""
        self._send()
        settle(self.members, PARTITIONS)
        self._send()
        serve(self.members, lambda: len(set(self.read())) == self.sent)
        assert self._producer.flush(30) == 0

    def _send(self):
        for number in range(self.sent, self.sent + 30):
            self._producer.produce(self.name, str(number), partition=number % PARTITIONS)
        self.sent += 30

    def read(self):
        return read_by(self.members + self.former)

    def described(self):
        return described(self.admin, self.name)


@pytest.fixture
def group(node, topic):
    group = Group(node, topic(PARTITIONS))
    yield group
    for member in group.members:
        member.close()


def indexes(partitions):
    return sorted(index for _, index in partitions)


def test_a_join_or_a_leave_revokes_only_the_partitions_that_move(group):
    one, two = group.join(), group.join()
    group.settle()
    before = one.owned | two.owned
    one.revoked.clear()
    two.revoked.clear()
    three = group.join()
    group.settle()
    assert sorted(one.revoked + two.revoked) == sorted(three.owned)
    assert one.owned | two.owned | three.owned == before
    group.leave(one)
    group.settle()
    assert (len(two.revoked), three.revoked, two.lost, three.lost) == (1, [], [], [])
    assert group.read() == list(range(group.sent))
    assert group.described().partition_assignor == "uniform"


def test_range_gives_a_member_the_same_partitions_of_each_topic(group, topic):
    other = topic(PARTITIONS)
    members = [group.join(NEW | {"group.remote.assignor": "range"}) for _ in range(4)]
    for member in members:
        member.subscribe([group.name, other])
    wanted = [[0, 0, 1, 1], [2, 2, 3, 3], [4, 4], [5, 5]]  # uniform would give each member three
    serve(members, lambda: sorted(indexes(member.owned) for member in members) == wanted, 20)
    assert group.described().partition_assignor == "range"


def test_a_static_member_restarts_without_a_rebalance(group):
    static = NEW | {"group.instance.id": "static"}
    first, other = group.join(static), group.join()
    group.settle()
    share, others_share, revoked = set(first.owned), set(other.owned), list(other.revoked)
    group.leave(first)
    second = group.join(static)
    group.settle()
    assert (second.owned, other.owned, other.revoked) == (share, others_share, revoked)
    assert group.read() == list(range(group.sent))
    twin = group.join(static)
    serve([twin], lambda: twin.errors)
    assert twin.errors == [KafkaError._FATAL] and not twin.owned


def test_a_transaction_commits_the_offsets_of_a_member_but_not_of_one_that_left(group):
    def commit(offset):
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition(group.name, 0, offset)], identity, 30)
        producer.commit_transaction(30)

    without_commits = NEW | {"enable.auto.commit": False}
    member = group.join(without_commits)
    group.settle()
    identity = member.client.consumer_group_metadata()
    producer = confluent.producer(group.node, transactional_id=group.name)
    producer.init_transactions(30)
    commit(3)
    group.leave(member)
    successor = group.join(without_commits)
    settle([successor], PARTITIONS)
    with pytest.raises(KafkaException) as refusal:
        commit(7)
    assert refusal.value.args[0].code() in (KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION)
    producer.abort_transaction(30)
    assert successor.client.committed([TopicPartition(group.name, 0)], 30)[0].offset == 3


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["range", pytest.param("cooperative-sticky", marks=pytest.mark.long)])
def test_a_group_migrates_and_goes_back_while_its_members_read(group, strategy):
    def step(kind):
        group.settle()
        assert group.described().type == kind

    old = group.join(classic(strategy))
    step(ConsumerGroupType.CLASSIC)
    new = group.join()
    step(ConsumerGroupType.CONSUMER)
    late = group.join(classic(strategy))
    step(ConsumerGroupType.CONSUMER)
    group.leave(new)
    step(ConsumerGroupType.CLASSIC)
    assert old.lost == late.lost == new.lost == []
    assert sorted(set(group.read())) == list(range(group.sent))


def test_the_admin_client_describes_and_lists(group):
    def listed(**filters):
        found = group.admin.list_consumer_groups(**filters).result(30)
        return [(one.type, one.state) for one in found.valid if one.group_id == group.name]

    member = group.join(NEW | {"client.id": "reader"})
    settle([member], PARTITIONS)
    consumer, stable = ConsumerGroupType.CONSUMER, ConsumerGroupState.STABLE
    found = group.described()
    assert (found.type, found.state, found.coordinator.port) == (consumer, stable, group.node.port)
    (one,) = found.members
    assert (one.member_id, one.client_id, one.host) == (member.client.memberid(), "reader", "/127.0.0.1")
    for assignment in one.assignment, one.target_assignment:
        assert {(part.topic, part.partition) for part in assignment.topic_partitions} == member.owned
    assert listed(types={consumer}, states={stable}) == [(consumer, stable)]
    assert listed(types={ConsumerGroupType.CLASSIC}) == listed(states={ConsumerGroupState.EMPTY}) == []
    group.leave(member)
    assert listed() == [(consumer, ConsumerGroupState.EMPTY)]
