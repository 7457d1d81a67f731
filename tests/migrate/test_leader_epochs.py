"""Consumers that store their position with its leader epoch go on after a restore, a migration and a promotion."""

from contextlib import closing

import kafka
import pytest
from confluent_kafka import KafkaError, TopicPartition
from tests.migrate.moving import Side
from tests.support.clients import confluent, toolchains
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import PROPERTIES
from tests.support.processes.servers import ApacheKafka

from odradek.client.filling.settings import TOPIC
from odradek.jepsen.db.kafka_jars import kafka_classpath
from odradek.v1.backup_service_pb2 import RaiseLeaderEpochsRequest, RestoreSettingsRequest

FAR_AHEAD = 1_900_000_000
"""An epoch that the clock does not reach, so that the target must learn it from the source."""


def with_librdkafka(server, topic, offset, epoch):
    """Return the keys from a position to the end of partition 0."""
    keys = []
    settings = {"enable_partition_eof": True, "auto_offset_reset": "latest"}
    with closing(confluent.consumer(server, "unused", **settings)) as client:
        client.assign([TopicPartition(topic, 0, offset, leader_epoch=epoch)])
        while not (one := client.poll(30)).error():
            keys.append(one.key().decode())
    assert one.error().code() == KafkaError._PARTITION_EOF
    return keys


def epoch_of_last_record(server, topic):
    with closing(confluent.consumer(server, "unused")) as client:
        _, end = client.get_watermark_offsets(TopicPartition(topic, 0), 30)
        client.assign([TopicPartition(topic, 0, end - 1)])
        return client.poll(30).leader_epoch()


def create_far_ahead(side, topic):
    """Create a topic with a high leader epoch, which a single node would not reach by elections."""
    side.run(f"topic create {topic} -c internal.restore.id=ahead")
    raised = {"name": topic, "restore_id": "ahead", "source_leader_epoch": FAR_AHEAD}
    side.call(RaiseLeaderEpochsRequest(topics=[raised]))
    side.call(RestoreSettingsRequest(resources=[{"resource_type": TOPIC, "name": topic}]))


@pytest.mark.ci
def test_librdkafka_goes_on_after_a_migration_and_commits_its_progress(move, source, target, topic):
    create_far_ahead(source, topic)
    source.write(topic, "read=1", "unread=1")
    epoch = epoch_of_last_record(source, topic)
    move("finish")
    assert with_librdkafka(target, topic, 1, epoch) == ["unread"]
    with closing(confluent.consumer(target, topic)) as client:
        position = TopicPartition(topic, 0, 1, leader_epoch=epoch)
        client.assign([position])
        client.commit(offsets=[position], asynchronous=False)
        assert client.poll(30).key() == b"unread"
        client.commit(asynchronous=False)
    assert target.committed(topic, topic).offset == 2


@pytest.mark.ci
def test_librdkafka_goes_on_after_the_source_was_lost_with_later_epochs_and_records(
    move, target, topic, tmp_path
):
    with Side(tmp_path / "source") as move.source:
        move.source.start()
        create_far_ahead(move.source, topic)
        move.source.write(topic, "copied=1")
        epoch = epoch_of_last_record(move.source, topic)
        move("copy --once")
    move("finish --force")
    target.write(topic, "new=1", "newer=1")
    assert with_librdkafka(target, topic, 2, epoch + 5) == ["new", "newer"]


@pytest.mark.ci
def test_consumers_go_on_after_a_restore_that_lacks_what_they_have_read(tmp_path, topic):
    with Side(tmp_path / "node") as side:
        side.start()
        create_far_ahead(side, topic)
        side.write(topic, "a=1", "b=1")
        side.run(f"backup create {tmp_path}/backups")
        side.write(topic, "lost=1", "lost=2")
        epoch = epoch_of_last_record(side, topic)
        with (
            closing(confluent.consumer(side, "running", topic_metadata_refresh_interval_ms=200)) as running,
            closing(kafka.KafkaConsumer(bootstrap_servers=side.bootstrap)) as in_python,
        ):
            running.assign([TopicPartition(topic, 0, 3)])
            in_python.assign([kafka.TopicPartition(topic, 0)])
            in_python.seek(kafka.TopicPartition(topic, 0), 3)
            assert running.poll(30).offset() == next(in_python).offset == 3
            side.run(f"topic delete {topic} --yes")
            side.run(f"backup restore {tmp_path}/backups --topic {topic}")
            side.write(topic, "c=1", "d=1", "e=1")
            while (first := running.poll(30)).error():  # it is told of the deletion
                pass
            assert first.key() == next(in_python).key == b"c"
        assert with_librdkafka(side, topic, 1, epoch) == ["b", "c", "d", "e"]
        assert with_librdkafka(side, topic, 4, epoch + 5) == ["c", "d", "e"]


@pytest.mark.long
def test_librdkafka_goes_on_after_a_promotion(tmp_path):
    location = tmp_path / "backups"
    with Side(tmp_path / "first") as first, Side(tmp_path / "standby") as standby:
        first.start()
        standby.start()
        create_far_ahead(first, "orders")
        first.write("orders", "read=1", "unread=1")
        first.run(f"backup create {location}")
        standby.run(f"standby follow {location} --once")
        first.write("orders", "lost=1")
        epoch = epoch_of_last_record(first, "orders")
        first.kill()
        standby.run(f"standby promote {location}")
        assert epoch_of_last_record(standby, "orders") > epoch
        standby.write("orders", "new=1", "newer=1")
        assert with_librdkafka(standby, "orders", 1, epoch) == ["unread", "new", "newer"]
        assert with_librdkafka(standby, "orders", 3, epoch + 5) == ["new", "newer"]


@pytest.mark.long
@pytest.mark.timeout(600)
def test_java_and_librdkafka_go_on_after_a_migration_from_kafka_and_a_restore_of_that(tmp_path):
    toolchains.kafka_tool("org.apache.kafka.tools.TopicCommand", "--version")  # skips without the jars
    java = toolchains.java_with("Resume.java", tmp_path, kafka_classpath())

    def assert_resumed(server, offset, epoch, keys):
        assert with_librdkafka(server, "orders", offset, epoch) == keys
        for protocol in "classic", "consumer":
            arguments = server.bootstrap, protocol, "orders", str(offset), str(epoch)
            assert toolchains.run([*java, "Resume", *arguments], timeout_s=120).split() == keys

    with (
        Cluster(ApacheKafka(alone=False), tmp_path / "kafka", 1, PROPERTIES) as source,
        Side(tmp_path / "first") as first,
        Side(tmp_path / "second") as second,
    ):
        source.start()
        source.create_topic("orders", 1, 1)
        source.stop(1)
        source.start()
        Side.write(source, "orders", "read=1", "unread=1")
        epoch = epoch_of_last_record(source, "orders")
        assert epoch > 0
        first.start()
        first.run(f"migrate finish {source.bootstrap}")
        assert_resumed(first, 1, epoch, ["unread"])

        first.write("orders", "moved=1")
        moved_epoch = epoch_of_last_record(first, "orders")
        first.run(f"backup create {tmp_path}/backups")
        second.start()
        second.run(f"backup restore {tmp_path}/backups")
        second.write("orders", "new=1", "newer=1", "newest=1")
        assert_resumed(second, 1, epoch, ["unread", "moved", "new", "newer", "newest"])
        assert_resumed(second, 5, moved_epoch + 3, ["new", "newer", "newest"])
