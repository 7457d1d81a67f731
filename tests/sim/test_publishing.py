"""Publish on several nodes: a used producer name and sequence, and a partition without a leader."""

from dataclasses import replace

import pytest
from tests.sim.guards.clients import Clients, Refused
from tests.sim.settings.stage import Stage

from odradek.node.replication.follower.replica_fetch import READS_TO_LOG_END
from odradek.node.requests import one_partition
from odradek.node.requests.router import after

ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def publish(stage, value, user="ANONYMOUS"):
    request = {"topic": "t", "records": [{"value": value}], "producer_name": "billing", "sequence": 0}
    return list(Clients(stage, user).grpc("Publish", **request).offsets)


def check_only_the_retry_is_confirmed(stage, user="ANONYMOUS"):
    assert publish(stage, b"Monday", user) == [0]
    with pytest.raises(Refused, match="OUT_OF_ORDER_SEQUENCE_NUMBER: other records are stored"):
        publish(stage, b"Tuesday", user)


@pytest.mark.ci
def test_a_leader_elsewhere_and_its_successor_tell_a_retry_from_another_record():
    with Stage(brokers=2) as stage:
        stage.create("t", {"min.insync.replicas": 1}, replicas=(2, 1))
        publish(stage, b"Monday")
        check_only_the_retry_is_confirmed(stage)
        stage.other.kill()
        check_only_the_retry_is_confirmed(stage)
        assert stage.values("t") == [b"Monday"]


@pytest.mark.ci
def test_the_check_holds_after_a_restart_and_needs_no_permission_to_read():
    with Stage(ACLS, brokers=2) as stage:
        stage.create("t", replicas=(2,))
        write = {"resource_type": 2, "resource_name": "t", "resource_pattern_type": 3, "operation": 4}
        allowed = {"principal": "User:ann", "host": "*", "permission_type": 3}
        Clients(stage).kafka("CREATE_ACLS", creations=[write | allowed])
        stage.wait(0.1)
        publish(stage, b"Monday", "ann")
        stage.restart()
        check_only_the_retry_is_confirmed(stage, "ann")


@pytest.mark.ci
@pytest.mark.parametrize("settings", [{}, ACLS])
@pytest.mark.parametrize("leader", [1, 2])
def test_a_retry_with_acks_1_does_not_wait_for_the_high_watermark(leader, settings):
    with Stage(settings, brokers=3) as stage:
        stage.create("t", {"min.insync.replicas": 2}, replicas=(leader, 3))
        stage.stop(stage.other)
        stage.wait(1)
        request = {"topic": "t", "producer_name": "billing", "acks": "ACKS_LEADER"}
        for _ in range(2):
            assert Clients(stage).grpc("Publish", records=[{"value": b"Monday"}], **request).offsets == [0]
        with pytest.raises(Refused, match="other records are stored"):
            Clients(stage).grpc("Publish", records=[{"value": b"Tuesday"}], **request)


@pytest.mark.ci
def test_only_a_node_reads_above_the_high_watermark():
    with Stage(brokers=2) as stage:
        stage.create("t", {"min.insync.replicas": 2}, replicas=(1, 2))
        stage.stop(stage.other)
        stage.wait(1)
        clients = Clients(stage)
        clients.grpc("Publish", topic="t", records=[{"value": b"v"}], acks="ACKS_LEADER")
        request = one_partition.fetch("t", 0, 0, bytes_max=1000, wait_ms=0)
        request.replica_id = READS_TO_LOG_END
        router = clients.node.router

        async def records_for(context):
            response = await router.attempt(context, request, after(1))
            return response.responses[0].partitions[0].records

        assert clients.run(records_for(router.own))
        assert not clients.run(records_for(replace(router.own, is_node=False, listener="GRPC")))


def test_a_kafka_client_gets_no_field_of_ours_with_a_duplicate():
    with Stage() as stage:
        stage.create("t")
        producer = stage.new_producer()
        answers = []
        ask = stage.ask
        stage.ask = lambda *args, **fields: answers.append(ask(*args, **fields)) or answers[-1]
        stage.write("t", times=2, base_sequence=0, **producer)
        repeated = answers[-1].responses[0].partition_responses[0]
        assert (repeated.base_offset, repeated.is_duplicate) == (0, False)


@pytest.mark.ci
def test_records_without_a_key_avoid_a_partition_without_a_leader():
    with Stage(brokers=2) as stage:
        clients = Clients(stage)
        assignments = [{"partition_index": index, "broker_ids": [index + 1]} for index in (0, 1)]
        topic = {"name": "t", "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        clients.kafka("CREATE_TOPICS", topics=[topic], timeout_ms=3000)
        stage.stop(stage.other)
        stage.wait(1)
        for _ in range(10):
            assert clients.grpc("Publish", topic="t", records=[{"value": b"v"}]).partitions == [0]
        # Partition 1 may have an earlier attempt of a named request.
        with pytest.raises(Refused, match=r"LEADER_NOT_AVAILABLE: partition 1 .* producer_name"):
            for sequence in range(10):
                clients.grpc("Publish", topic="t", records=[{}], producer_name="me", sequence=sequence)
