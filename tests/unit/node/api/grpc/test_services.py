"""TopicService, ConfigService, ClusterService and LogService. What they share with the Kafka API is in tests/apis."""

import asyncio
from types import SimpleNamespace

import pytest
from tests.support.in_process.image_world import ImageWorld
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import at, batch, fields, giving_up_early

from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.requests.router import NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.log_dirs import DescribeLogDirsRequest
from odradek.proto.kafka.messages.raft import DescribeQuorumRequest
from odradek.proto.kafka.messages.reassignment import ListPartitionReassignmentsRequest
from odradek.proto.kafka.messages.transactions import InitProducerIdRequest
from odradek.v1 import config_service_pb2

pytestmark = pytest.mark.asyncio(loop_scope="module")


def topic(name):
    return {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": name}


def node(name):
    return {"type": "CONFIG_RESOURCE_TYPE_NODE", "name": name}


def update(resource, name="retention.ms", value="1", operation="UNSPECIFIED", times=1):
    change = {"name": name, "value": value, "operation": f"CONFIG_OPERATION_{operation}"}
    return {"resource": resource, "changes": [change] * times}


INVALID = [
    ("GetTopic", {}, "name is empty"),
    ("DeleteTopic", {}, "name is empty"),
    ("CreatePartitions", {}, "topic is empty"),
    ("ListTopics", {"name_pattern": "(?=a)"}, "not a regular expression in RE2's syntax: invalid"),
    ("ListTopics", {"name_pattern": "a" * 1001}, "1000 are allowed"),
    ("ListTopics", {"page_size": -1}, "page_size -1: 1 to 1000"),
    ("DeleteRecords", {}, "before is empty"),
    ("DeleteRecords", {"before": [at("t", offset=-2)]}, "offset -2"),
    ("DeleteRecords", {"before": [at("t"), at("t")]}, "partition 0 of topic 't' more than once"),
    ("ListConfigs", {}, "resource.type 0: allowed are CONFIG_RESOURCE_TYPE_TOPIC"),
    ("ListConfigs", {"resource": topic("")}, "resource.name is empty"),
    ("ListConfigs", {"resource": node("x")}, "give the id of a node"),
    ("ListConfigs", {"resource": node("9" * 50_000)}, r"9\.\.\.$"),
    ("UpdateConfigs", update(topic("t"), times=0), "changes is empty"),
    ("UpdateConfigs", update(topic("t"), times=2), "retention.ms more than once"),
    ("UpdateConfigs", update(topic("t"), name=""), "name of a change is empty"),
    ("UpdateConfigs", update(topic("t"), operation="DELETE"), "takes no value"),
    ("UpdateConfigs", {"resource": node(""), "changes": [{"name": "a", "operation": 9}]}, "operation 9"),
    ("AlterReassignments", {}, "changes is empty"),
    ("AlterReassignments", {"changes": [at("")]}, "topic of changes is empty"),
    ("ElectLeaders", {"type": 7}, "type 7"),
    ("ElectLeaders", {"partitions": [at("t"), at("t")]}, "more than once"),
    ("Produce", {}, "partitions is empty"),
    *(("Fetch", {name: -1}, "must not be negative") for name in ("max_wait_ms", "min_bytes", "max_bytes")),
    ("Fetch", {"isolation_level": 9}, "isolation_level 9"),
    ("Fetch", {"partitions": [at("t", max_bytes=-1)]}, "max_bytes -1 of a partition"),
    ("ListOffsets", {"partitions": [at("t", position={"offset": 3})]}, "give a timestamp_ms or an edge"),
    ("ListOffsets", {"partitions": [at("t", position={"timestamp_ms": -1})]}, "must not be negative"),
    ("ListOffsets", {"partitions": [at("t", position={"edge": 9})]}, "edge 9: allowed are EDGE_UNSPECIFIED"),
]
NO_TOPIC, NO_NODE = "NOT_FOUND UNKNOWN_TOPIC_OR_PARTITION", "NOT_FOUND BROKER_ID_NOT_REGISTERED"
REFUSED = [
    ("GetTopic", {"name": "no"}, NO_TOPIC, {"topic": "no"}),
    ("DeleteTopic", {"name": "no"}, NO_TOPIC, {"topic": "no"}),
    ("ListPartitions", {"topic": "no"}, NO_TOPIC, {"topic": "no"}),
    ("CreatePartitions", {"topic": "no", "partition_count": 2}, NO_TOPIC, {"topic": "no"}),
    ("DeleteRecords", {"before": [at("no")]}, NO_TOPIC, at("no", "0")),
    ("CreateTopic", {"name": "!"}, "INVALID_TOPIC_EXCEPTION: topic name '!'", {"topic": "!"}),
    ("CreateTopic", {"name": "t", "partition_count": -1}, "INVALID_PARTITIONS.*leave it out", {}),
    ("CreateTopic", {"name": "t", "replication_factor": 0}, "INVALID_REPLICATION_FACTOR", {}),
    ("CreateTopic", {"name": "t", "replication_factor": 2**15}, "INVALID_REPLICATION_FACTOR", {"topic": "t"}),
    ("ListConfigs", {"resource": topic("no")}, NO_TOPIC, {"name": "no"}),
    ("ListConfigs", {"resource": node("7")}, NO_NODE, {"name": "7"}),
    ("UpdateConfigs", update(topic("no")), NO_TOPIC, {"name": "no"}),
    ("UpdateConfigs", update(node("1"), "node.id"), "INVALID_CONFIG", {"name": "1"}),
    ("ListLogDirs", {"node_id": 7}, NO_NODE, {"node_id": "7"}),
    ("UnregisterNode", {"node_id": 7}, NO_NODE, {"node_id": "7"}),
    ("Produce", {"partitions": [at("t")], "acks": 9}, "INVALID_REQUIRED_ACKS", {}),
]


async def test_refusals(client):
    for rpc, request, message in INVALID:
        await client.refusal(rpc, f"INVALID_ARGUMENT INVALID_REQUEST: .*{message}", **request)
    for rpc, request, status, metadata in REFUSED:
        assert await client.refusal(rpc, status, **request) == metadata, rpc


async def test_without_a_controller_the_refusal_arrives_before_the_deadline(client, monkeypatch):
    monkeypatch.setattr(type(client.node.controller), "active_controller_id", None)
    requests = {"GetQuorum": {}, "ListReassignments": {}, "ElectLeaders": {}, "CreateTopic": {"name": "t"}}
    requests["AlterReassignments"] = {"changes": [at("t")]}
    status = "UNAVAILABLE NOT_CONTROLLER: the cluster has no active controller"
    with giving_up_early():
        await asyncio.gather(*(client.refusal(rpc, status, **one) for rpc, one in requests.items()))
    assert (await client.ask("GetCluster")).controller_id == -1


@pytest.mark.parametrize(
    ("error", "silent_s", "client_s", "told"),
    [
        ("BROKER_NOT_AVAILABLE", 0, 9, "BROKER_NOT_AVAILABLE: node 2 cannot be reached"),
        ("REQUEST_TIMED_OUT", 0, 9, "NETWORK_EXCEPTION: the connection to node 2 broke: reset"),
        ("REQUEST_TIMED_OUT", 5, 9, "BROKER_NOT_AVAILABLE: node 2 did not answer within 5 s"),
        ("REQUEST_TIMED_OUT", 3.3, 4, "REQUEST_TIMED_OUT: node 2 did not answer in time"),
    ],
)
async def test_why_a_node_gave_no_answer(error, silent_s, client_s, told):
    async def attempt(*_, to):
        call.now_s = lambda: now_s() + silent_s
        raise NoAnswerError(ErrorCode[error], "reset")

    now_s = asyncio.get_running_loop().time
    call = GrpcCall(
        SimpleNamespace(router=SimpleNamespace(attempt=attempt), memory=None, call_ports=None),
        None,
        now_s() + client_s,
    )
    with pytest.raises(StatusError, match=told):
        await call.send_to(2, DescribeLogDirsRequest())


# -- topics


async def test_a_topic_is_created_and_grown_unless_it_is_only_validated(client):
    new = {"name": "new", "partition_count": 1, "replication_factor": 2, "configs": {"retention.ms": "5"}}
    await client.ask("CreateTopic", **new, validate_only=True)
    created = (await client.ask("CreateTopic", **new, timeout_s=10**7)).topic  # more than an int32 of ms
    assert created == (await client.ask("GetTopic", name="new")).topic
    assert (created.replication_factor, created.configs) == (2, new["configs"])
    await client.ask("CreatePartitions", topic="new", partition_count=3, validate_only=True)
    await client.ask("CreatePartitions", topic="new", partition_count=2, assignments=[{"node_ids": [3, 1]}])
    assert (await client.ask("ListPartitions", topic="new")).partitions[1].replicas == [3, 1]


@pytest.fixture
def unhealthy(staged):
    """Node 3 is fenced, u-0 has no leader, and t-1 is being reassigned."""
    world = ImageWorld()
    world.create("u", (3,), (1,))
    world.create("t", (1, 2, 3), (2, 3))
    world.create("tt", (2,))
    world.fence(3)
    world.put("t", 1, adding_replicas=(3,), removing_replicas=(2,))
    staged.image = world.image
    staged.log_config = lambda _: SimpleNamespace(min_insync_replicas=2)


async def test_topics_and_partitions_come_in_pages_and_by_filter(client, unhealthy):
    assert [one.name for one in await client.pages("ListTopics", "topics", 2)] == ["t", "tt", "u"]
    assert [one.name for one in await client.pages("ListTopics", "topics", 1, name_pattern=".")] == ["t", "u"]
    found = await client.pages("ListPartitions", "partitions", 1)
    assert fields(found, "topic partition") == [("t", 0), ("t", 1), ("tt", 0), ("u", 0), ("u", 1)]
    found = await client.pages("ListPartitions", "partitions", 2, only_unhealthy=True)
    assert fields(found, "leader_id in_sync_replicas offline_replicas adding_replicas removing_replicas") == [
        (1, [1, 2], [3], [], []),
        (2, [2], [3], [3], [2]),
        (-1, [], [3], [], []),
    ]
    assert found[2].eligible_leader_replicas == [3]
    await client.refusal("DeleteRecords", "UNAVAILABLE LEADER_NOT_AVAILABLE", before=[at("u")])
    setting = {"group_id": "g", "positions": [at("u", position={"offset": 0})]}
    with giving_up_early():
        await client.refusal("SetGroupOffsets", "UNAVAILABLE LEADER_NOT_AVAILABLE", **setting)


async def test_each_leader_deletes_its_records_even_if_another_refuses(cluster, client):
    name = await cluster.topic([1], [2], [1], records=5)
    before = [at(name, 1, offset=9), at(name, 0, offset=2)]
    assert await client.refusal("DeleteRecords", "OUT_OF_RANGE: offset 9", before=before) == at(name, "1")
    before = [at(name, 2, offset=-1), at(name, 1, offset=3), at(name, 0, offset=0)]
    answer = await client.ask("DeleteRecords", before=before)
    assert fields(answer.log_start_offsets, "partition offset") == [(2, 5), (1, 3), (0, 2)]
    compacted = await cluster.topic([1], configs={"cleanup.policy": "compact"})
    await client.refusal("DeleteRecords", "POLICY_VIOLATION.*is compacted", before=[at(compacted)])


async def test_a_client_learns_that_replicas_did_not_delete_in_time(cluster, monkeypatch):
    before, leader = [at(await cluster.topic([1], records=2), offset=1)], cluster.clients[1]
    monkeypatch.setattr(leader.node.replicas, "low_watermark", lambda *_: 0)
    send_to = GrpcCall.send_to

    def ask_with_short_timeout(call, node_id, request, timeout_s):
        assert request.timeout_ms / 1000 < call.give_up_s - call.now_s(), "the leader must give up first"
        request.timeout_ms = 10
        return send_to(call, node_id, request, timeout_s)

    monkeypatch.setattr(GrpcCall, "send_to", ask_with_short_timeout)
    await leader.refusal("DeleteRecords", "REQUEST_TIMED_OUT: not all replicas", before=before)


# -- configs


async def test_operations_and_sources_of_a_setting(cluster, client):
    resource = topic(await cluster.topic([1]))
    for change, value, source in [
        (update(resource, "cleanup.policy", "compact") | {"validate_only": True}, "delete", "DEFAULT"),
        (update(node(""), "log.cleanup.policy", "delete"), "delete", "CLUSTER"),
        (update(node(f"0{client.node_id}"), "log.cleanup.policy", "delete"), "delete", "NODE"),
        (update(resource, "cleanup.policy", "compact", "SET"), "compact", "TOPIC"),
        (update(resource, "cleanup.policy", "delete", "APPEND"), "compact,delete", "TOPIC"),
        (update(resource, "cleanup.policy", "compact", "SUBTRACT"), "delete", "TOPIC"),
        (update(resource, "cleanup.policy", "", "DELETE"), "delete", "NODE"),
    ]:
        await client.ask("UpdateConfigs", **change)
        (one,) = (await client.ask("ListConfigs", resource=resource, names=["cleanup.policy"])).configs
        assert (one.value, config_service_pb2.ConfigSource.Name(one.source)) == (
            value,
            f"CONFIG_SOURCE_{source}",
        )
    found = await client.pages("ListConfigs", "configs", 7, resource=resource)
    names = [one.name for one in found]
    assert len(names) > 20 and names == sorted(set(names)) and any(one.documentation for one in found)
    token = (await client.ask("ListConfigs", resource=resource, page_size=1)).next_page_token
    for other in ({"resource": node("1")}, {"resource": resource, "names": ["a"]}):
        await client.refusal("ListConfigs", "page_token does not belong", page_token=token, **other)


async def test_a_subscription_to_client_metrics_is_a_resource(client):
    resource = {"type": "CONFIG_RESOURCE_TYPE_CLIENT_METRICS", "name": "all"}
    await client.ask("UpdateConfigs", **update(resource, "interval.ms", "30000"))
    (one,) = (await client.ask("ListConfigs", resource=resource, names=["interval.ms"])).configs
    assert (one.value, one.source) == ("30000", config_service_pb2.CONFIG_SOURCE_CLIENT_METRICS)


@pytest.mark.ci
async def test_settings_of_any_node_are_read_and_changed_through_one(client):
    for name in "123":
        await client.ask("UpdateConfigs", **update(node(name), "log.retention.bytes", "-1"))
        (one,) = (await client.ask("ListConfigs", resource=node(name), names=["node.id"])).configs
        assert (one.value, one.read_only, one.source) == (name, True, config_service_pb2.CONFIG_SOURCE_STATIC)


# -- the cluster


async def test_the_counts_of_a_cluster_follow_its_metadata(client):
    before = (await client.ask("GetCluster")).partition_count
    await client.ask("CreateTopic", name="counted", partition_count=2)
    assert (await client.ask("GetCluster")).partition_count == before + 2


async def test_the_health_of_a_cluster(client, unhealthy):
    answer = await client.ask("GetCluster")
    assert (answer.topic_count, answer.partition_count, answer.leaderless_partition_count) == (3, 5, 1)
    # tt-0, u-1, and t-1 without the replica that it adds have one, so min.insync.replicas asks for no more.
    assert (answer.under_replicated_partition_count, answer.under_min_in_sync_partition_count) == (3, 1)
    assert fields(answer.nodes, "alive leader_count replica_count") == [
        (True, 2, 2),
        (True, 2, 3),
        (False, 0, 3),
    ]
    assert answer.answered_by == client.node_id and answer.version and answer.time_ms


async def test_the_quorum_is_timed_by_the_clock_of_its_leader(client, staged):
    def edit(response, _):
        quorum = response.topics[0].partitions[0]
        quorum.high_watermark = 11
        quorum.current_voters = [
            response.ReplicaState(log_end_offset=end, last_fetch_timestamp=ms, last_caught_up_timestamp=ms)
            for end, ms in [(13, 9000), (9, 8990), (11, 7000), (8, 7000), (1, -1)]
        ]

    staged.edits[DescribeQuorumRequest] = edit
    answer = await client.ask("GetQuorum")
    assert (answer.leader_id, answer.commit_index) == (client.node.controller.active_controller_id, 10)
    voters = fields(answer.voters, "log_end_index last_heard_ms current")
    assert voters == [(12, 0, True), (8, 10, True), (10, 2000, True), (7, 2000, False), (0, -1, False)]


async def test_reassignments_and_elections_have_an_outcome_for_each_partition(cluster, client):
    name = await cluster.topic([1, 2], [1, 2])
    changes = [at(name, 1), at("no", node_ids=[1]), at(name, 0, node_ids=[2, 1])]
    outcomes = (await client.ask("AlterReassignments", changes=changes)).outcomes
    reasons = ["NO_REASSIGNMENT_IN_PROGRESS", "UNKNOWN_TOPIC_OR_PARTITION", ""]
    assert [one.error.reason for one in outcomes] == reasons and not outcomes[2].HasField("error")
    answer = await client.ask("ElectLeaders", type="ELECTION_TYPE_UNCLEAN", partitions=[at(name, 0)])
    assert fields(answer.outcomes, "error.reason error.retriable") == [("ELECTION_NOT_NEEDED", False)]
    assert (name, 0, "") in fields(
        (await client.ask("ElectLeaders")).outcomes, "topic partition error.reason"
    )


async def test_reassignments_come_in_pages(client, staged):
    def edit(response, _):
        move = response.OngoingPartitionReassignment(adding_replicas=[2], removing_replicas=[1])
        response.topics = [response.OngoingTopicReassignment(name=name, partitions=[move]) for name in "bca"]

    staged.edits[ListPartitionReassignmentsRequest] = edit
    found = await client.pages("ListReassignments", "reassignments", 2)
    assert fields(found, "topic adding_replicas removing_replicas") == [(name, [2], [1]) for name in "abc"]


async def test_log_directories_list_future_replicas_last(cluster, client, staged):
    def edit(response, _):
        future = response.DescribeLogDirsPartition(partition_size=10, offset_lag=3, is_future_key=True)
        response.results[0].topics.insert(0, response.DescribeLogDirsTopic(name="a", partitions=[future]))
        response.results.append(response.DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR))

    other = client.node_id % 3 + 1
    name = await cluster.topic([other], records=1)
    staged.edits[DescribeLogDirsRequest] = edit
    online, offline = (await client.ask("ListLogDirs", node_id=other)).log_dirs
    found = fields(online.partitions, "topic size_bytes offset_lag")
    assert (name, len(batch()), 0) in found and found[-1] == ("a", 10, 3)
    assert not online.HasField("error") and offline.error.reason == "KAFKA_STORAGE_ERROR"


async def test_log_directories_list_only_the_partitions_that_are_wanted(cluster, client):
    other = client.node_id % 3 + 1
    written, empty = await cluster.topic([other], records=1), await cluster.topic([other], [other])
    for asked, expected in [
        ({"topics": [written, "no", written]}, [(written, 0, len(batch()))]),
        ({"topics": [empty]}, [(empty, 0, 0), (empty, 1, 0)]),
        ({"topics": ["no"]}, []),
        ({"topics": [written], "omit_partitions": True}, []),
    ]:
        (log_dir,) = (await client.ask("ListLogDirs", node_id=other, **asked)).log_dirs
        assert fields(log_dir.partitions, "topic partition size_bytes") == expected and log_dir.total_bytes


# -- the log


async def test_partitions_are_answered_in_order_and_name_their_leader(cluster):
    name, client = await cluster.topic([1], [2], configs={"cleanup.policy": "compact"}), cluster.clients[1]
    places = [at(name, 1), at("no"), at(name, 0)]
    written = await client.ask("Produce", partitions=[one | {"record_batch": batch()} for one in places])
    read = await client.ask("Fetch", partitions=places)
    for answer in (written, read):
        assert fields(answer.partitions, "topic partition error.reason error.retriable leader.node_id") == [
            (name, 1, "NOT_LEADER_OR_FOLLOWER", True, 2),
            ("no", 0, "UNKNOWN_TOPIC_OR_PARTITION", False, 0),
            (name, 0, "", False, 0),
        ]
    assert fields(written.partitions, "base_offset log_append_time_ms") == [(-1, -1), (-1, -1), (0, -1)]
    assert not any(
        map(read.partitions[2].HasField, ("error", "leader", "preferred_read_replica", "diverging"))
    )
    keyless = await client.ask("Produce", partitions=[at(name, record_batch=batch(key=None))])
    assert "without a key" in keyless.partitions[0].error.message


async def test_a_fetch_names_where_it_diverges_and_a_nearer_replica(cluster, client, staged):
    def edit(response, _):
        response.responses[0].partitions[0].preferred_read_replica = 0

    ahead = at(await cluster.topic([client.node_id], records=2), offset=5, last_fetched_epoch=0)
    staged.edits[FetchRequest] = edit
    (one,) = (await client.ask("Fetch", partitions=[ahead], rack_id="r", max_wait_ms=10**6)).partitions
    assert one.diverging.end_offset == 2 and one.HasField("preferred_read_replica")
    assert fields(staged.asked[-1:], "rack_id max_wait_ms min_bytes max_bytes") == [("r", 60_000, 1, 3 << 20)]


async def test_a_cancelled_fetch_leaves_nothing_waiting(cluster, client):
    name, replicas = await cluster.topic([client.node_id]), client.node.replicas
    waiting = asyncio.create_task(client.ask("Fetch", partitions=[at(name)], max_wait_ms=60_000))
    await until(lambda: replicas.watchers.by_partition.get(replicas.find(name, 0)))
    waiting.cancel()
    await until(lambda: not replicas.watchers.by_partition.get(replicas.find(name, 0)))


async def test_metadata_has_grpc_addresses_and_creates_topics_on_request(cluster, client):
    name = await cluster.topic([2, 1])
    answer = await client.ask("Metadata", topics=["absent", name, "!"])
    assert [f"{one.host}:{one.port}" for one in answer.nodes] == [
        one.grpc_address for one in cluster.servers.values()
    ]
    assert answer.nodes[0].rack == "rack-1" and "topic name '!'" in answer.topics[2].error.message
    assert fields(answer.topics[1].partitions, "leader_id replicas offline_replicas") == [(2, [2, 1], [])]
    await client.ask("Metadata", topics=["wanted"], create_topics=True)
    await cluster.everywhere(lambda node: node.controller.image.topic("wanted"))
    assert {one.name for one in (await client.ask("Metadata")).topics} & {"absent", "wanted"} == {"wanted"}


async def test_one_partition_is_looked_up_at_many_positions(cluster, client):
    name = await cluster.topic([client.node_id], records=5)
    positions = [{"edge": 0}, {"edge": "EDGE_LATEST"}, {"timestamp_ms": 1002}, {"timestamp_ms": 1009}]
    answer = await client.ask("ListOffsets", partitions=[at(name, position=one) for one in positions])
    assert fields(answer.partitions, "offset timestamp_ms") == [(0, -1), (5, -1), (2, 1002), (-1, -1)]


async def test_no_producer_id_is_a_refusal(client, staged):
    error = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    staged.edits[InitProducerIdRequest] = lambda response, _: setattr(response, "error_code", error)
    await client.refusal("InitProducerId", f"UNAVAILABLE {error.name}")
