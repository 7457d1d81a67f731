"""The response to a failed request has its error wherever a client looks, for every API that a node serves."""

import pytest
from tests.support.clients.served_apis import KEYS, filled

from odradek.common.slices import finish
from odradek.proto.kafka.api import APIS, request_class, response_class
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.error_responses import error_response, with_errors
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.offsets import (
    OffsetDeleteRequest,
    OffsetFetchRequest,
)
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.messages.reassignment import AlterPartitionReassignmentsRequest, ElectLeadersRequest
from odradek.proto.kafka.messages.topics import CreateTopicsRequest, DeleteTopicsRequest
from odradek.proto.kafka.schema import Struct, parse_versions

ERROR = ErrorCode.NOT_LEADER_OR_FOLLOWER


def error_codes(value, version):
    """Every error code that an answer has in a version, at any depth."""
    if isinstance(value, list):
        return [code for one in value for code in error_codes(one, version)]
    if not isinstance(value, Struct):
        return []
    found = []
    for field in type(value).FIELDS:
        if version in parse_versions(field.versions):
            inner = getattr(value, field.name)
            found += (
                [inner]
                if field.name in ("error_code", "partition_error_code")
                else error_codes(inner, version)
            )
    return found


@pytest.mark.parametrize("api", sorted(set(KEYS) - {"Metadata"}))
def test_the_error_is_in_every_answer_in_all_versions(api):
    key = KEYS[api]
    request = filled(request_class(key), request_class(key))
    response = error_response(request, ERROR, "why")
    versions = APIS[key]
    for version in range(versions.first, versions.last_stable + 1):
        cls = response_class(key)
        again = decode(cls, version, encode_to_bytes(response, version))
        found = error_codes(again, version)
        if version >= {"Fetch": 7, "AddPartitionsToTxn": 4}.get(api, 99):
            assert found.pop(0) == 0, "clients would look no further"
        # The first versions of DescribeLogDirs have no place for an error of the whole.
        assert found or (api == "DescribeLogDirs" and version <= 2), (version, again)
        assert all(code == ERROR for code in found), (version, again)


def produce(*names):
    part = ProduceRequest.PartitionProduceData
    return ProduceRequest(
        acks=-1,
        topic_data=[
            ProduceRequest.TopicProduceData(name=name, partition_data=[part(index=0), part(index=7)])
            for name in names
        ],
    )


def test_a_produce_is_refused_partition_by_partition():
    response = error_response(produce("orders"), ERROR, "why")
    (topic,) = response.responses
    assert topic.name == "orders"
    found = [
        (one.index, one.error_code, one.base_offset, one.error_message) for one in topic.partition_responses
    ]
    assert found == [(0, ERROR, -1, "why"), (7, ERROR, -1, "why")]


def test_a_fetch_is_refused_by_partition_or_as_a_whole_where_its_session_is_meant():
    partition = FetchRequest.FetchPartition(partition=3)
    request = FetchRequest(topics=[FetchRequest.FetchTopic(topic="orders", partitions=[partition])])
    response = error_response(request, ERROR, "why")
    assert response.error_code == 0
    assert response.responses[0].partitions[0].partition_index == 3
    assert response.responses[0].partitions[0].error_code == ERROR
    whole = error_response(request, ErrorCode.FETCH_SESSION_ID_NOT_FOUND, "why")
    assert (whole.error_code, whole.responses) == (ErrorCode.FETCH_SESSION_ID_NOT_FOUND, [])


def test_a_coordinator_is_not_found_in_old_and_new_versions():
    request = FindCoordinatorRequest(coordinator_keys=["g", "h"])
    response = error_response(request, ErrorCode.COORDINATOR_NOT_AVAILABLE, "why")
    assert response.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE and response.node_id == -1
    assert [(one.key, one.node_id, one.error_code) for one in response.coordinators] == [
        ("g", -1, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        ("h", -1, ErrorCode.COORDINATOR_NOT_AVAILABLE),
    ]


def test_offsets_of_groups_are_refused_by_group():
    request = OffsetFetchRequest(groups=[OffsetFetchRequest.OffsetFetchRequestGroup(group_id="g")])
    response = error_response(request, ErrorCode.NOT_COORDINATOR, "why")
    assert [(one.group_id, one.error_code, one.topics) for one in response.groups] == [
        ("g", ErrorCode.NOT_COORDINATOR, [])
    ]


def test_each_topic_gets_one_slot_by_its_name_or_id():
    create = CreateTopicsRequest(topics=[CreateTopicsRequest.CreatableTopic(name=name) for name in "tut"])
    assert [one.name for one in error_response(create, ERROR).topics] == ["t", "u"]
    state = DeleteTopicsRequest.DeleteTopicState
    for request, slots in (
        (DeleteTopicsRequest(topic_names=["t", "t"]), [("t", bytes(16))]),
        (DeleteTopicsRequest(topics=[state(name="t")]), [("t", bytes(16))]),
        (DeleteTopicsRequest(topics=[state(topic_id=b"i" * 16)]), [(None, b"i" * 16)]),
    ):
        assert [(one.name, one.topic_id) for one in error_response(request, ERROR).responses] == slots


def test_each_partition_gets_a_slot_beside_the_error_of_the_whole():
    elect = ElectLeadersRequest(
        topic_partitions=[ElectLeadersRequest.TopicPartitions(topic="t", partitions=[0, 2])]
    )
    (topic,) = error_response(elect, ERROR).replica_election_results
    assert (topic.topic, [one.partition_id for one in topic.partition_result]) == ("t", [0, 2])
    assert not error_response(ElectLeadersRequest(topic_partitions=None), ERROR).replica_election_results

    move = filled(AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsRequest)
    move.allow_replication_factor_change = False
    move.topics[0].partitions[0].partition_index = 4
    whole, partition = finish(with_errors(error_response(move, ERROR), [ERROR]))
    assert (whole.allow_replication_factor_change, partition.partition_index) == (False, 4)

    delete = filled(OffsetDeleteRequest, OffsetDeleteRequest)
    assert len(finish(with_errors(error_response(delete, ERROR), [ERROR]))) == 2
