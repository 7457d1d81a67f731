"""Names of APIs and errors: what is meant, and what is said where nothing is."""

import pytest

from odradek.testing.fault_names import KAFKA_NAMES, api_named, error_named, grpc_methods
from odradek.testing.kafka_topics import CLIENT_APIS, TOPICS

NAME_THEIR_TOPIC_OTHERWISE = ("TopicService/CreateTopic", "TopicService/DeleteTopic")


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ("Produce", "Produce"),
        ("JoinGroup", "JoinGroup"),
        ("RecordService/Publish", "RecordService/Publish"),
        ("odradek.v1.LogService/Produce", "LogService/Produce"),
        ("/odradek.v1.RecordService/Consume", "RecordService/Consume"),
    ],
)
def test_an_api_is_named_as_in_kafka_or_by_service_and_method(given, meant):
    assert api_named(given, has_grpc=True) == meant


@pytest.mark.parametrize(
    ("given", "hint"),
    [
        ("produce", "Produce"),
        ("Produc", "Produce"),
        ("OffsetsCommit", "OffsetCommit"),
        ("Publish", "RecordService/Publish"),
        ("RecordService/Publsh", "RecordService/Publish"),
        ("LogService/Publish", "RecordService/Publish"),
    ],
)
def test_a_wrong_api_is_refused_with_those_that_are_near(given, hint):
    with pytest.raises(ValueError, match=rf"{given}' is not an API of this broker; did you mean .*{hint}"):
        api_named(given, has_grpc=True)


@pytest.mark.parametrize("api", ["Heartbeat", "ClusterService/GetQuorum"])
def test_a_topic_needs_requests_with_topics(api):
    assert api_named(api, has_grpc=True) == api
    with pytest.raises(ValueError, match="name no topic"):
        api_named(api, has_grpc=True, takes_topic=True)


def test_calls_that_name_topics_are_known():
    methods = grpc_methods()
    assert (
        methods["RecordService/Publish"] and methods["LogService/Fetch"] and methods["RecordService/Consume"]
    )
    assert not methods["ClusterService/GetQuorum"]


@pytest.mark.parametrize(
    ("given", "hint"),
    [("NOT_ENOUGH_REPLICA", "NOT_ENOUGH_REPLICAS"), ("not_leader_or_follower", "NOT_LEADER_OR_FOLLOWER")],
)
def test_a_wrong_error_is_refused_with_those_that_are_near(given, hint):
    with pytest.raises(ValueError, match=rf"{given}' is not an error of Kafka; did you mean .*{hint}"):
        error_named(given)


def test_no_error_is_no_error():
    with pytest.raises(ValueError, match="'NONE' is not an error"):
        error_named("NONE")


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ("Qwxyz", "not an API of this broker$"),
        ("BrokerHeartbeat", "not an API"),
        ("RecordService/Publish", "grpc=True"),
    ],
)
def test_what_clients_cannot_call_is_refused(given, said):
    with pytest.raises(ValueError, match=said):
        api_named(given, has_grpc=False)


def test_each_pair_of_names_exists_and_both_can_be_limited_to_a_topic():
    for method, kafka_name in KAFKA_NAMES.items():
        assert method in grpc_methods() and kafka_name in CLIENT_APIS
        assert grpc_methods()[method] or kafka_name not in TOPICS or method in NAME_THEIR_TOPIC_OTHERWISE
