from dataclasses import replace
from unittest.mock import AsyncMock, Mock, call

import pytest
from tests.unit.node.api.kafka.handlers.responses import NO_ID, UNKNOWN_ID, error, pick

DIRECTORY = b"d" * 16


@pytest.fixture
async def quorum(kafka):
    """What the handlers see: nodes 1 to 3 vote, and 4 learns. Only 1 and 2 have registered as brokers."""
    await kafka.register(2, directories=(DIRECTORY, UNKNOWN_ID))
    node, real = kafka.node, kafka.node.quorum.metadata.status()
    members = [
        replace(
            real.members[0],
            node_id=number,
            is_voter=number < 4,
            match_index=index,
            last_contact_ms=contact_ms,
            last_caught_up_ms=caught_up_ms,
        )
        for number, index, contact_ms, caught_up_ms in (
            (1, 12, 50, 50),
            (2, 12, 40, 30),
            (3, 7, 20, None),
            (4, 0, None, None),
        )
    ]
    status = replace(real, term=3, commit_index=10, members=members, configuration=Mock(voters={1, 2, 3}))
    peers = Mock(addresses={number: (f"host{number}", 9093) for number in (1, 2, 3, 4)})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node.quorum, "peers", peers)
        patch.setattr(node.quorum, "_metadata", Mock(status=lambda: status))
        patch.setattr(node.quorum, "voter_changes", AsyncMock())
        patch.setattr(node, "config", Mock(controller_listener_names=["C"]))
        patch.setattr(node, "monotonic_ms", lambda: 50)
        patch.setattr(node, "wall_ms", lambda: 1050)
        patch.setitem(node.image.features, "kraft.version", 1)
        yield node.quorum


async def describe(kafka, name, *indexes):
    partitions = [{"partition_index": index} for index in indexes]
    return await kafka.ask("DESCRIBE_QUORUM", topics=[{"topic_name": name, "partitions": partitions}])


async def change(kafka, api, voter_id, directory=DIRECTORY, cluster_id=None, **more):
    response = await kafka.ask(
        f"{api}_RAFT_VOTER", voter_id=voter_id, voter_directory_id=directory, cluster_id=cluster_id, **more
    )
    assert bool(response.error_message) == bool(response.error_code)
    return error(response)


async def add(kafka, voter_id, port=9093, **more):
    listeners = [{"name": "C", "host": f"host{voter_id}", "port": port}]
    return await change(kafka, "ADD", voter_id, listeners=listeners, **more)


async def test_the_quorum_is_described_with_offsets_and_wall_times(kafka, quorum, monkeypatch):
    monkeypatch.setattr(kafka.node.feed, "observers", lambda: {8: (10, 900), 7: (9, 800), 2: (1, 1)})
    response = await describe(kafka, "__cluster_metadata", 0)
    (partition,) = response.topics[0].partitions
    assert pick(partition, "leader_id leader_epoch high_watermark") == (1, 3, 11)
    fields = "replica_id replica_directory_id log_end_offset last_fetch_timestamp last_caught_up_timestamp"
    assert pick(partition.current_voters[1:], fields) == [
        (2, DIRECTORY, 13, 1040, 1030),
        (3, NO_ID, 8, 1020, -1),
    ]
    assert pick(partition.observers, fields) == [
        (4, NO_ID, 1, -1, -1),
        (7, NO_ID, 10, 800, -1),
        (8, NO_ID, 11, 900, 900),
    ]
    assert pick(response.nodes, "node_id") == [1, 2, 3]
    assert pick(response.nodes[1].listeners, "name host port") == [("C", "host2", 9093)]
    for name, *indexes in (("t", 0), ("__cluster_metadata", 1), ("__cluster_metadata", 0, 1)):
        (topic,) = (await describe(kafka, name, *indexes)).topics
        assert error(topic.partitions) == ["UNKNOWN_TOPIC_OR_PARTITION"] * len(indexes)


async def test_voters_are_added_and_removed(kafka, quorum):
    assert await add(kafka, 4, cluster_id=kafka.node.image.cluster_id, version=0) == "NONE"
    assert await add(kafka, 4, ack_when_committed=False) == await change(kafka, "REMOVE", 2) == "NONE"
    assert quorum.voter_changes.change.await_args_list == [
        call({1, 2, 3, 4}, until_committed=True),
        call({1, 2, 3, 4}, until_committed=False),
        call({1, 3}, until_committed=True),
    ]


async def test_changes_that_are_rejected(kafka, quorum):
    assert await add(kafka, 4, cluster_id="other") == "INCONSISTENT_CLUSTER_ID"
    assert await add(kafka, 2) == "DUPLICATE_VOTER"
    assert await add(kafka, 5) == await add(kafka, 4, port=1) == "INVALID_REQUEST"
    assert await add(kafka, 4, directory=NO_ID) == await change(kafka, "REMOVE", -1) == "INVALID_REQUEST"
    assert await change(kafka, "REMOVE", 2, UNKNOWN_ID) == "VOTER_NOT_FOUND"
    quorum.metadata.status().configuration.voters = {1, 3}
    assert await change(kafka, "REMOVE", 2) == "VOTER_NOT_FOUND"
    assert await add(kafka, 2, directory=UNKNOWN_ID) == "INVALID_REQUEST"
    quorum.metadata.status().configuration.voters = {2}
    assert await change(kafka, "REMOVE", 2) == "INVALID_REQUEST"
    assert not quorum.voter_changes.change.called
    for level, changes in ((0, quorum.voter_changes), (1, None)):
        kafka.node.image.features["kraft.version"], quorum.voter_changes = level, changes
        assert await add(kafka, 4) == await change(kafka, "REMOVE", 2) == "UNSUPPORTED_VERSION"
