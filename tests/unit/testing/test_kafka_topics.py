"""The topics of a request are found, and taken out of it."""

import pytest
from tests.support.clients.served_apis import KEYS, filled

from odradek.proto.kafka.api import request_class
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.offsets import (
    OffsetCommitRequest,
)
from odradek.proto.kafka.messages.topics import DeleteTopicsRequest
from odradek.testing.kafka_topics import TOPICS, only_topic, topics_of, without_topic

IDS = {b"a" * 16: "orders", b"b" * 16: "clicks"}


@pytest.mark.parametrize("api", sorted(TOPICS))
def test_topics_are_found_and_taken_out_in_every_api_that_has_any(api):
    key = KEYS[api]
    request = filled(request_class(key), request_class(key))
    assert set(topics_of(api, request, IDS.get)) == {"name"}
    rest = without_topic(api, request, "name", IDS.get)
    only = only_topic(api, request, "name", IDS.get)
    assert topics_of(api, rest, IDS.get) == []
    assert topics_of(api, only, IDS.get) == topics_of(api, request, IDS.get)


def test_topics_are_found_by_their_ids():
    topic = OffsetCommitRequest.OffsetCommitRequestTopic
    request = OffsetCommitRequest(topics=[topic(topic_id=one) for one in (*IDS, b"c" * 16)])
    assert topics_of("OffsetCommit", request, IDS.get) == ["orders", "clicks"]
    rest = without_topic("OffsetCommit", request, "orders", IDS.get)
    assert [one.topic_id for one in rest.topics] == [b"b" * 16, b"c" * 16]


def test_a_fetch_of_other_topics_does_not_wait_for_records():
    topics = [FetchRequest.FetchTopic(topic=name) for name in ("orders", "clicks")]
    request = FetchRequest(max_wait_ms=500, topics=topics)
    assert without_topic("Fetch", request, "orders", IDS.get).max_wait_ms == 0
    assert request.max_wait_ms == 500


def test_old_and_new_ways_to_name_topics_to_delete():
    state = DeleteTopicsRequest.DeleteTopicState
    request = DeleteTopicsRequest(
        topics=[state(name=None, topic_id=b"a" * 16)], topic_names=["orders", "clicks"]
    )
    assert topics_of("DeleteTopics", request, IDS.get) == ["orders", "orders", "clicks"]
    only = only_topic("DeleteTopics", request, "orders", IDS.get)
    assert (only.topics, only.topic_names) == (request.topics, ["orders"])
