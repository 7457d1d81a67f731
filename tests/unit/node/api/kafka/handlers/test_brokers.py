import pytest
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.metadata.image import ListenerEndpoint

DIRECTORY = b"d" * 16


def sender(kafka, broker_id=1):
    return {"broker_id": broker_id, "broker_epoch": kafka.node.image.brokers[broker_id].epoch}


async def test_a_broker_registers_sends_heartbeats_and_is_unregistered(kafka):
    protocols = {0: "PLAINTEXT", 3: "SASL_SSL", 9: "UNKNOWN_9"}
    listeners = [
        {"name": f"L{number}", "host": "h", "port": 60_000, "security_protocol": number}
        for number in protocols
    ]
    kafka.node.controller.expect_others()
    fields = {"broker_id": 2, "listeners": listeners, "rack": "r", "log_dirs": [DIRECTORY]}
    assert (
        error(await kafka.ask("BROKER_REGISTRATION", cluster_id="other", **fields))
        == "INCONSISTENT_CLUSTER_ID"
    )
    response = await kafka.ask("BROKER_REGISTRATION", cluster_id=kafka.node.image.cluster_id, **fields)
    broker = kafka.node.image.brokers[2]
    assert pick(broker, "epoch rack directories") == (response.broker_epoch, "r", (DIRECTORY,))
    assert broker.endpoints == {
        f"L{number}": ListenerEndpoint("h", 60_000, name) for number, name in protocols.items()
    }
    for is_leaving in (False, True):
        await kafka.ask(
            "BROKER_HEARTBEAT", current_metadata_offset=99, want_shut_down=is_leaving, **sender(kafka, 2)
        )
        beat = await kafka.ask(
            "BROKER_HEARTBEAT", current_metadata_offset=99, want_shut_down=is_leaving, **sender(kafka, 2)
        )
        assert pick(beat, "error_code is_caught_up is_fenced should_shut_down") == (
            0,
            True,
            False,
            is_leaving,
        )
    for expected in ("NONE", "BROKER_ID_NOT_REGISTERED"):
        assert error(await kafka.ask("UNREGISTER_BROKER", broker_id=2)) == expected


@pytest.mark.parametrize("version", [2, 3])
async def test_a_proposed_isr_is_answered_with_the_new_state(kafka, version):
    await kafka.register(2)
    topic_id = await kafka.create("t", [1, 2], [1, 2])
    isr = {"new_isr": [1], "new_isr_with_epochs": [sender(kafka)]}
    topics = [{"topic_id": topic_id, "partitions": [isr, {"partition_index": 1, "leader_epoch": 5, **isr}]}]
    (topic,) = (await kafka.ask("ALTER_PARTITION", version, topics=topics, **sender(kafka))).topics
    assert topic.topic_id == topic_id and error(topic.partitions) == ["NONE", "NOT_CONTROLLER"]
    assert pick(topic.partitions[0], "leader_id isr partition_epoch") == (1, [1], 1)


async def test_replicas_are_assigned_to_directories(kafka):
    await kafka.register(2)
    topics = [
        {"topic_id": await kafka.create("t", [2]), "partitions": [{"partition_index": at} for at in (0, 4)]}
    ]
    response = await kafka.ask(
        "ASSIGN_REPLICAS_TO_DIRS", directories=[{"id": DIRECTORY, "topics": topics}], **sender(kafka, 2)
    )
    (directory,) = response.directories
    assert error(directory.topics[0].partitions) == ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]
    assert kafka.node.image.partition("t", 0).directories == (directory.id,) == (DIRECTORY,)


async def test_requests_of_brokers_need_their_listener_their_epoch_and_the_active_controller(
    kafka, monkeypatch
):
    with_epoch = ("BROKER_HEARTBEAT", "ALTER_PARTITION", "ALLOCATE_PRODUCER_IDS", "ASSIGN_REPLICAS_TO_DIRS")
    for api in with_epoch:
        assert error(await kafka.ask(api, broker_id=1, broker_epoch=0)) == "STALE_BROKER_EPOCH"
    monkeypatch.setattr(type(kafka.node.controller), "is_active", False)
    for api in ("BROKER_REGISTRATION", *with_epoch):
        assert error(await kafka.ask(api, context={"listener": "CLIENTS"})) == "CLUSTER_AUTHORIZATION_FAILED"
        assert error(await kafka.ask(api)) == "NOT_CONTROLLER"
