"""The tasks, internal topics and statuses that follow from a topology. Codes and texts are Kafka's."""

import random

import pytest
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.groups.streams.topology import InvalidTopologyError, configure, topics_of
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatRequest as Request

DIFFER = "Following topics do not have the same number of partitions: "


def info(topic):
    """`topic` is a name, a name with a fixed count, or the message itself."""
    if isinstance(topic, Request.TopicInfo):
        return topic
    name, partitions = (topic, 0) if isinstance(topic, str) else topic
    return Request.TopicInfo(name=name, partitions=partitions)


def part(name, sources=(), reads=(), writes=(), logs=(), joins=()):
    return Request.Subtopology(
        subtopology_id=name,
        source_topics=list(sources),
        repartition_source_topics=list(map(info, reads)),
        repartition_sink_topics=list(writes),
        state_changelog_topics=list(map(info, logs)),
        copartition_groups=[
            Request.CopartitionGroup(source_topics=own, repartition_source_topics=read) for own, read in joins
        ],
    )


def steps(parts, topics, epoch=0):
    by_name = {name: TopicImage(name, bytes(16), (None,) * count) for name, count in topics.items()}
    return configure(
        Request.Topology(epoch=epoch, subtopologies=parts), MetadataImage(topics_by_name=by_name)
    )


def configured(*parts, **topics):
    return finish(steps(list(parts), {"a": 2, "b": 3} | topics))


def test_internal_topics_are_asked_for_and_then_the_tasks_follow():
    compact = Request.KeyValue(key="cleanup.policy", value="compact")
    log = Request.TopicInfo(name="log", replication_factor=3, topic_configs=[compact])
    parts = part("0", "ab", writes="r"), part("1", reads="r", logs=[log])
    waiting = configured(*parts)
    assert (waiting.tasks, waiting.status) == ({}, (3, "Internal topics are missing: log, r"))
    assert [
        (one.name, one.num_partitions, one.replication_factor, [(c.name, c.value) for c in one.configs])
        for one in waiting.missing
    ] == [("log", 3, 3, [("cleanup.policy", "compact")]), ("r", 3, -1, [])]
    assert configured(*parts, r=3, log=3) == ({"0": 3, "1": 3}, waiting.partitions, [], None)
    assert topics_of(Request.Topology(subtopologies=list(parts))) == ["a", "b", "r", "log"]


@pytest.mark.parametrize(
    ("parts", "partitions"),
    [
        ([part("0", "a", writes="r"), part("1", reads=[("r", 7)], logs="l")], {"r": 7, "l": 7}),
        (
            [part("0", reads="s"), part("1", reads="r", writes="s"), part("2", "b", writes="r")],
            {"r": 3, "s": 3},
        ),
        ([part("0", "b", writes="r"), part("1", "a", "r", logs="l", joins=[([0], [0])])], {"r": 2, "l": 2}),
        (
            [
                part("0", "a", writes="r"),
                part("1", "b", writes="s"),
                part("2", reads="rs", joins=[([], [0, 1])]),
            ],
            {"r": 3, "s": 3},
        ),
        (
            [part("0", "a", writes="rs"), part("1", reads=["r", ("s", 5)], joins=[([], [0, 1])])],
            {"r": 5, "s": 5},
        ),
        (
            [
                part("0", reads="rs", writes="t"),
                part("1", "a", writes="r"),
                part("2", "b", writes="s"),
                part("3", reads="t"),
            ],
            {"r": 2, "s": 3, "t": 3},
        ),
        # Of two writers, the one that comes first in Java's HashMap decides.
        ([part("11", "b", writes="r"), part("1", "a", writes="r"), part("2", reads="r")], {"r": 3}),
        ([part("10", "b", writes="r"), part("9", "a", writes="r"), part("2", reads="r")], {"r": 2}),
    ],
)
def test_partition_counts(parts, partitions):
    assert configured(*parts).partitions == partitions


@pytest.mark.parametrize(
    ("parts", "status"),
    [
        ([part("0", "ayx")], (1, "Source topics x, y are missing.")),
        (
            [part("0", "zyx"), part("1", "vwx")],
            (1, "Source topics v, w, x and 2 additional topics are missing."),
        ),
        ([part("0", "ba", joins=[([0, 1], [])])], (2, DIFFER + "[{a=2, b=3}]")),
        ([part("0", reads=[("r", 1), ("s", 2)], joins=[([], [0, 1])])], (2, DIFFER + "[{r=1, s=2}]")),
        (
            [part("0", "a", [("r", 5)], joins=[([0], [0])])],
            (
                2,
                "Number of partitions [5] of repartition topic [r] doesn't match "
                "number of partitions [2] of the source topic.",
            ),
        ),
        (
            [part("0", "a", logs="b")],
            (2, "Existing topic b has different number of partitions: expected 2, found 3"),
        ),
    ],
)
def test_a_group_waits_for_topics_that_fit(parts, status):
    assert configured(*parts) == ({}, {}, [], status)


@pytest.mark.parametrize(
    ("parts", "words"),
    [
        ([part("0", reads="r", writes="s"), part("1", reads="s", writes="r")], "There may be loops"),
        ([part("0", "a", "r")], "never used as a sink topic"),
        ([part("0")], "No source topics found for subtopology 0"),
        ([part("0", "a", logs=[("l", 2)])], "Changelog topic l must have an undefined partition count"),
        ([part("0", "a"), part("0", "b")], "Subtopology 0 is listed twice"),
        ([part("0", "a", logs="ll")], "Internal topic l is listed twice"),
        ([part("0", "a", logs=["no good"])], "illegal name"),
        ([part("0", reads=[("r", -1)])], "r has -1 partitions"),
        ([part("0", "a", joins=[([1], [])])], "index 1 into a list of 1 topics"),
        ([part("0", "a", joins=[([-1], [])])], "index -1"),
        ([part("0", "a", joins=[([], [0])])], "index 0 into a list of 0 topics"),
        (
            [
                part(
                    "0",
                    "a",
                    logs=[Request.TopicInfo(name="l", topic_configs=[Request.KeyValue(key="k")] * 2)],
                )
            ],
            "Topic config k is listed twice",
        ),
    ],
)
def test_an_invalid_topology_is_refused_with_the_cause(parts, words):
    with pytest.raises(InvalidTopologyError, match=words):
        configured(*parts)


def test_a_negative_epoch_is_refused():
    with pytest.raises(InvalidTopologyError, match="epoch is -1"):
        finish(steps([], {}, epoch=-1))


def test_texts_fit_into_a_response_however_long_the_names_are():
    topics = {f"{number:0249}": number + 1 for number in range(200)}
    assert len(configured(part("0", topics, joins=[(list(range(200)), [])]), **topics).status[1]) < 2**15
    assert len(configured(part("0", [letter * 30_000 for letter in "xyz"])).status[1]) < 2**15


def test_any_topology_is_configured_or_refused():
    rng, outcomes = random.Random(1), set()

    def some(items):
        return rng.sample(items, rng.choice([0, 0, 1, 1, 2]))

    for _ in range(3000):
        parts = [
            part(
                str(number),
                some("aaabbbr"),
                [(name, rng.choice([0, 0, 2, 2**31 - 1])) for name in some("rsa")],
                some("rsb"),
                some("lrb"),
                [(some([0, 0, 1]), some([0, 0, 1]))] * rng.choice([0, 0, 1]),
            )
            for number in range(rng.randint(0, 3))
        ]
        try:
            result = configured(*parts)
        except InvalidTopologyError:
            outcomes.add("invalid")
            continue
        outcomes.add(result.status and result.status[0])
        assert all(topic.num_partitions > 0 for topic in result.missing)
        assert len(result.tasks) == (0 if result.status else len(parts))
    assert outcomes == {"invalid", None, 1, 2, 3}


@pytest.mark.ci
def test_a_long_chain_in_any_order_takes_linear_work_in_short_steps():
    parts = [part(str(at), reads=[f"r{at}"], writes=[f"r{at + 1}"], logs=[f"l{at}"]) for at in range(1500)]
    result, lines = counted(steps([*parts[::-1], part("first", "a", writes=["r0"])], {"a": 2}))
    assert [topic.num_partitions for topic in result.missing] == [2] * 3000
    assert lines < 600 * 1500
