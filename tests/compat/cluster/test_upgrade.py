"""Three nodes of an earlier commit are upgraded one by one while clients work, and then get share groups."""

import grpc
import pytest
from confluent_kafka import KafkaException, TopicPartition
from tests.compat.cluster.share_workers import ShareWorkers, configure_group
from tests.compat.node.make_stored import Checkout
from tests.support.clients import confluent
from tests.support.clients.kafka_messages import ask
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import unpack_commit
from tests.support.processes.presets import OF_THREE, QUICK_GROUPS, replicated_topic
from tests.support.processes.servers import HOST, free_port

from odradek.client import sync
from odradek.client.errors import OdradekError
from odradek.common.version import VERSION
from odradek.proto.kafka.api import ApiKey
from odradek.v1.record_service_pb2 import ReadRecordsRequest
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]
COMMITS = {"format 4": "f31506b", "format 8": "a8be4a4b"}


def newest_values(address, topic):
    with grpc.insecure_channel(address) as channel:
        page = RecordServiceStub(channel).ReadRecords(
            ReadRecordsRequest(topic=topic, backward=True), timeout=30
        )
    return [one.record.value for one in page.records]


@pytest.mark.parametrize("release", COMMITS)
def test_a_rolling_upgrade_keeps_records_and_offsets_and_then_allows_share_groups(release, tmp_path):
    (old := tmp_path / "old").mkdir()
    unpack_commit(COMMITS[release], old)
    listeners = {node: {"odradek.grpc.listener": f"{HOST}:{free_port()}"} for node in (1, 2, 3)}
    first = listeners[1]["odradek.grpc.listener"]
    with Cluster(
        Checkout(old, OdradekFromFile()), tmp_path, 3, OF_THREE | QUICK_GROUPS, listeners
    ) as cluster:
        cluster.start()
        topic, admin = replicated_topic(cluster), confluent.admin(cluster)
        consumer = confluent.consumer(cluster, "billing")
        for node, server in cluster.nodes.items():
            confluent.send(cluster, topic, [b"%d" % node], enable_idempotence=True)
            consumer.commit(offsets=[TopicPartition(topic, 0, node)], asynchronous=False)
            if node > 1:
                with (
                    sync.Admin(first) as own,
                    pytest.raises(OdradekError, match="INVALID_UPDATE_VERSION"),
                ):
                    own.upgrade_features()
                with sync.Admin(first) as own:
                    releases = [(one.reachable, one.version) for one in own.list_nodes()]
                assert releases == [(True, VERSION if other < node else "") for other in cluster.nodes]
                assert newest_values(first, topic) == [b"%d" % one for one in range(node, 0, -1)]
            cluster.stop(node)
            server.flavour = OdradekFromFile()
            cluster.start([node])
            cluster.await_in_sync({topic: 1}, 3)
        joining = {"group_id": "q", "member_id": "m", "subscribed_topic_names": [topic]}
        assert "features upgrade" in ask(server, ApiKey.SHARE_GROUP_HEARTBEAT, 1, **joining).error_message
        backoff = {"odradek.share.backoff.ms": 100}
        with pytest.raises(KafkaException, match="features upgrade"):
            configure_group(admin, "q", backoff)
        with sync.Admin(first) as own:
            own.upgrade_features()
        configure_group(admin, "q", backoff)
        with ShareWorkers(tmp_path) as workers:
            worker = workers.start("librdkafka", {"bootstrap.servers": cluster.bootstrap}, "q", topic)
            assert worker.work(3) == ["1:1", "2:1", "3:1"]
        assert consumer.committed([TopicPartition(topic, 0)], 30)[0].offset == 3
        consumer.close()
