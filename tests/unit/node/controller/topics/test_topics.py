from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.controller.topics import topics
from odradek.node.controller.topics.topics import NewPartitions, NewTopic, TopicDefaults
from odradek.node.metadata.records import TopicRecord
from odradek.proto.kafka.errors import ErrorCode


def check(configs):
    return "retention.ms=x is not valid" if "x" in dict(configs).values() else None


def create(image, *new, seed=1):
    result = finish(topics.create_topics(image, new, TopicDefaults(3), check, Random(seed)))
    return list(result.records), result.response


def error_of(image, topic):
    records, outcomes = create(image, topic)
    assert not records
    assert outcomes[0].message
    return outcomes[0].error


class TestCreate:
    def test_ten_thousand_equal_partitions_are_one_run(self, image):
        (record,), _ = create(image, NewTopic("t", 10_000, 1))
        assert isinstance(record, TopicRecord)
        assert [run.count for run in record.partitions] == [10_000]

    @pytest.mark.parametrize("name", ["", ".", "..", "a b", "ö", "a/b", "x" * 250, "a\n"])
    def test_illegal_names(self, image, name):
        assert error_of(image, NewTopic(name, 1, 1)) is ErrorCode.INVALID_TOPIC_EXCEPTION

    @pytest.mark.parametrize("name", ["a", "...", "A.b_c-9", "x" * 249])
    def test_legal_names(self, image, name):
        assert create(image, NewTopic(name, 1, 1))[1][0].error is ErrorCode.NONE

    def test_the_metadata_log_is_not_a_topic(self, image):
        assert error_of(image, NewTopic("__cluster_metadata", 1, 1)) is ErrorCode.INVALID_REQUEST

    def test_names_that_differ_in_dots_and_underscores_collide(self, image, after):
        image = after(image, create(image, NewTopic("a.b"))[0])
        assert error_of(image, NewTopic("a_b")) is ErrorCode.INVALID_TOPIC_EXCEPTION
        assert error_of(image, NewTopic("a.b")) is ErrorCode.TOPIC_ALREADY_EXISTS
        outcomes = create(image, NewTopic("e.f"), NewTopic("e_f"))[1]
        assert [one.error for one in outcomes] == [ErrorCode.NONE, ErrorCode.INVALID_TOPIC_EXCEPTION]

    def test_a_name_twice_in_a_request_is_refused_once_and_the_rest_is_created(self, image):
        records, outcomes = create(image, NewTopic("d"), NewTopic("d"), NewTopic("e"))
        assert [(one.name, one.error) for one in outcomes] == [
            ("d", ErrorCode.INVALID_REQUEST),
            ("e", ErrorCode.NONE),
        ]
        assert len(records) == 1

    @pytest.mark.parametrize(
        ("partitions", "factor", "error"),
        [
            (0, 1, ErrorCode.INVALID_PARTITIONS),
            (-2, 1, ErrorCode.INVALID_PARTITIONS),
            (1, 0, ErrorCode.INVALID_REPLICATION_FACTOR),
            (1, -2, ErrorCode.INVALID_REPLICATION_FACTOR),
            (1, 2, ErrorCode.INVALID_REPLICATION_FACTOR),
            (10_001, 1, ErrorCode.POLICY_VIOLATION),
        ],
    )
    def test_counts_that_cannot_be(self, image, partitions, factor, error):
        assert error_of(image, NewTopic("t", partitions, factor)) is error

    def test_a_request_for_too_many_partitions_creates_none(self, image):
        records, outcomes = create(image, NewTopic("a", 6000, 1), NewTopic("b", 6000, 1))
        assert not records
        assert {one.error for one in outcomes} == {ErrorCode.POLICY_VIOLATION}

    def test_configs_are_checked_and_need_values(self, image):
        for value in ("x", None):
            topic = NewTopic("t", 1, 1, configs={"retention.ms": value})
            assert error_of(image, topic) is ErrorCode.INVALID_CONFIG

    def test_the_first_partitions_of_equal_topics_have_different_leaders(self, make_image, make_broker):
        image = make_image(*map(make_broker, range(1, 7)))
        records, _ = create(image, *[NewTopic(f"t{number}", 6, 3) for number in range(120)])
        leaders = Counter(record.partitions[0].replicas[0] for record in records)
        assert len(leaders) == 6
        assert max(leaders.values()) < 40

    def test_a_manual_assignment_places_the_partitions(self, make_image, make_broker):
        image = make_image(make_broker(1), make_broker(2))
        (record,), outcomes = create(image, NewTopic("t", assignments=[(1, [2, 1]), (0, [1, 2])]))
        assert isinstance(record, TopicRecord)
        assert [run.replicas for run in record.partitions] == [[1, 2], [2, 1]]
        assert (outcomes[0].num_partitions, outcomes[0].replication_factor) == (2, 2)

    @pytest.mark.parametrize(
        "assignments",
        [
            [(0, [1]), (2, [1])],
            [(1, [1])],
            [(0, [1]), (0, [1])],
            [(0, [9])],
            [(0, [1, 1])],
            [(0, [])],
            [(0, [1]), (1, [])],
        ],
    )
    def test_assignments_that_cannot_be(self, image, assignments):
        topic = NewTopic("t", assignments=assignments)
        assert error_of(image, topic) is ErrorCode.INVALID_REPLICA_ASSIGNMENT

    @pytest.mark.parametrize(("partitions", "factor"), [(1, -1), (-1, 1), (1, 1)])
    def test_an_assignment_excludes_counts(self, image, partitions, factor):
        topic = NewTopic("t", partitions, factor, assignments=[(0, [1])])
        assert error_of(image, topic) is ErrorCode.INVALID_REQUEST

    def test_a_broker_with_several_directories_chooses_itself(self, make_image, make_broker):
        for directories, expected in ((1, bytes([1, 0]) * 8), (2, bytes(16))):
            (record,), _ = create(make_image(make_broker(1, directories=directories)), NewTopic("t"))
            assert isinstance(record, TopicRecord)
            assert record.partitions[0].directories == [expected]

    def test_small_topics_spread_within_a_request_and_over_several(self, after):
        image = ImageWorld((1, 2, 3)).image
        for first in (0, 4, 8):
            records, _ = create(image, *[NewTopic(f"t{number}", 1, 2) for number in range(first, first + 4)])
            image = after(image, records)
        placed = [topic.partitions[0].replicas for topic in image.topics_by_id.values()]
        assert Counter(one[0] for one in placed) == {1: 4, 2: 4, 3: 4}
        assert Counter(broker for one in placed for broker in one) == {1: 8, 2: 8, 3: 8}
        grown = after(image, list(finish(topics.create_partitions(image, [NewPartitions("t0", 3)])).records))
        assert {partition.replicas[0] for partition in grown.topics_by_name["t0"].partitions} == {1, 2, 3}


class TestDelete:
    def test_a_topic_named_twice_by_whatever_means_stays(self, image, after):
        image = after(image, create(image, NewTopic("a"))[0])
        topic_id = image.topics_by_name["a"].topic_id
        for names, ids in ((["a", "a"], []), ([], [topic_id, topic_id]), (["a"], [topic_id])):
            result = finish(topics.delete_topics(image, names, ids))
            assert not result.records
            assert {one.error for one in result.response} == {ErrorCode.INVALID_REQUEST}


class TestGrow:
    def grow(self, image, *more):
        result = finish(topics.create_partitions(image, more))
        return list(result.records), result.response

    @pytest.mark.parametrize(
        ("more", "error"),
        [
            (NewPartitions("t", 2), ErrorCode.INVALID_PARTITIONS),
            (NewPartitions("t", 1), ErrorCode.INVALID_PARTITIONS),
            (NewPartitions("t", 0), ErrorCode.INVALID_PARTITIONS),
            (NewPartitions("u", 3), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
            (NewPartitions("t", 20_000), ErrorCode.POLICY_VIOLATION),
            (NewPartitions("t", 4, [[1]]), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            (NewPartitions("t", 3, [[9]]), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            (NewPartitions("t", 3, [[1, 1]]), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            (NewPartitions("t", 3, [[]]), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ],
    )
    def test_what_is_refused(self, image, after, more, error):
        image = after(image, create(image, NewTopic("t", 2, 1))[0])
        records, outcomes = self.grow(image, more)
        assert not records
        assert outcomes[0].error is error
        assert outcomes[0].message

    def test_a_topic_twice_in_a_request(self, image, after):
        image = after(image, create(image, NewTopic("t", 2, 1))[0])
        records, outcomes = self.grow(image, NewPartitions("t", 3), NewPartitions("t", 4))
        assert not records
        assert [one.error for one in outcomes] == [ErrorCode.INVALID_REQUEST]

    def test_new_partitions_have_as_many_replicas_as_the_old_ones(self, make_image, make_broker, after):
        image = make_image(make_broker(1), make_broker(2), make_broker(3))
        image = after(image, create(image, NewTopic("t", 1, 2))[0])
        image = after(image, self.grow(image, NewPartitions("t", 9))[0])
        assert {len(one.replicas) for one in image.topics_by_name["t"].partitions} == {2}
        assert (
            self.grow(image, NewPartitions("t", 10, [[1]]))[1][0].error
            is ErrorCode.INVALID_REPLICA_ASSIGNMENT
        )


def test_topic_ids_are_random_uuids_that_do_not_look_like_options():
    random = Random(3)
    made = {topics.new_topic_id(random) for _ in range(2000)}
    assert len(made) == 2000
    assert all(one[6] >> 4 == 4 and one[8] >> 6 == 2 and one[0] >> 2 != 62 for one in made)


def test_a_manual_assignment_names_two_processes_of_a_host_only_if_there_is_no_other(make_image, make_broker):
    host = make_broker(1), replace(make_broker(2), first_process_id=1)
    topic = NewTopic("t", assignments=[(0, [1, 2])])
    assert create(make_image(*host), topic)[1][0].error is ErrorCode.NONE
    assert error_of(make_image(*host, make_broker(3)), topic) is ErrorCode.INVALID_REPLICA_ASSIGNMENT
