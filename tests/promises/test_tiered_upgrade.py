"""Three nodes of release 0.6.0 with tiered storage are upgraded one by one, in a folder and in a bucket."""

import pytest
from tests.support.clients.audit import assert_exactly_once_in_order
from tests.support.clients.load import PARTITIONS, Load
from tests.support.fake_s3 import s3  # noqa: F401
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import RELEASE_0_6_0, EarlierNode, unpack_commit
from tests.support.processes.presets import OF_THREE, replicated_topic
from tests.support.processes.servers import HOST, free_port
from tests.support.tiered_stores import TIERED
from tests.support.waiting import wait_until

from odradek.client.sync import Admin
from odradek.node.tiers.marked_store import MARKS

pytestmark = pytest.mark.timeout(600)
GRPC = "odradek.grpc.listener"


def await_tiers(cluster, condition):
    def holds():
        return [condition(one) for one in admin.list_tiers()] == [True] * PARTITIONS

    with Admin(cluster.nodes[1].properties[GRPC]) as admin:
        wait_until(holds, 120, cluster.log_tails)


def await_freed(cluster, load):
    """Wait until the records that have been sent so far have left the leaders' disks."""
    sent = load.sent // PARTITIONS
    await_tiers(cluster, lambda tiers: (tiers.local_start_offset or 0) > sent)


@pytest.mark.parametrize(
    "store", [pytest.param("bucket", marks=pytest.mark.ci), pytest.param("folder", marks=pytest.mark.long)]
)
def test_uploads_go_on_and_all_records_stay(tmp_path, s3, store):  # noqa: F811
    unpack_commit(RELEASE_0_6_0, tmp_path)
    folder = tmp_path / "store"
    settings = {
        "odradek.remote.storage.url": "s3://b" if store == "bucket" else str(folder),
        "log.retention.check.interval.ms": "200",
    }
    own = {node: {GRPC: f"{HOST}:{free_port()}"} for node in (1, 2, 3)}
    with Cluster(EarlierNode(tmp_path), tmp_path, 3, OF_THREE | settings, own) as cluster:
        cluster.start()
        topic = replicated_topic(cluster, PARTITIONS, TIERED)
        load = Load(cluster, topic, per_s=200, enable_idempotence=True, batch_size=1000)
        try:
            for node, server in cluster.nodes.items():
                await_freed(cluster, load)
                cluster.stop(node)
                server.flavour = OdradekFromFile()
                cluster.start([node])
                cluster.await_in_sync({topic: PARTITIONS}, 3)
            await_freed(cluster, load)
            load.finish()
        finally:
            load.abandon()
        assert_exactly_once_in_order(cluster, topic, load)
    names = s3.files if store == "bucket" else [one.name for one in folder.iterdir()]
    assert sum(name.startswith(MARKS) for name in names) == 1
