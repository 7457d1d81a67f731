"""The commands on a topic with tiered storage, on a real node with a folder as its store."""

import json
import re
import shlex

import pytest
from tests.support.processes.servers import HOST, Odradek, Server, quiet_ports
from tests.support.processes.terminal import at_terminal
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.client.sync import Admin, Producer

TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "retention.ms": "-1"}

pytestmark = pytest.mark.ci


@pytest.fixture
def node(tmp_path):
    """A node whose topic `events` has the offsets 0 to 5 in three objects, and 6 and 7 on its disk."""
    grpc = f"{HOST}:{quiet_ports(1)[0]}"
    settings = {
        "odradek.grpc.listener": grpc,
        "odradek.remote.storage.url": str(tmp_path / "store"),
        "log.retention.check.interval.ms": "200",
    }
    with Server(Odradek(), tmp_path / "node", settings) as server:
        server.start()
        with Admin(grpc) as admin, Producer(grpc) as producer:
            admin.create_topic("events", partition_count=1, configs=TIERED)
            for _ in range(8):
                producer.publish("events", bytes(400_000))
            wait_until(lambda: admin.list_tiers()[0].local_start_offset == 6, 30, "the uploads")
        yield server, grpc


def test_describe_shows_each_tier_and_previews_count_both(node, alone):
    _, grpc = node
    lines = alone("topic", "describe", "events", "-s", grpc).out.splitlines()
    assert lines[3].split()[-2:] == ["0", "8"]
    assert lines[-3] == "tiered storage: 2.3 MiB in the store, 781.4 KiB on the leaders' disks"
    assert re.split(r"  +", lines[-1].strip()) == ["0", "2.3 MiB", "3", "6", "6", "781.4 KiB", "0 B", "-"]
    (described,) = json.loads(alone("topic", "describe", "events", "-o", "json", "-s", grpc).out)
    assert described["partitions"][0]["tiers"]["remote_end_offset"] == 6
    assert "object_count: 3" in alone("topic", "describe", "events", "-o", "yaml", "-s", grpc).out

    _, printed = at_terminal(grpc, b"n\n", "topic", "delete", "events")
    assert re.search(r"events +1 +8\b", printed)
    for change in "remote.storage.enable=false", "retention.bytes=2MiB":
        refused = alone("config", "set", "topic:events", change, "-s", grpc)
        assert refused.code == exits.FAILED and "delete" in refused.err
    off = "remote.storage.enable=false", "remote.log.delete.on.disable=true"
    _, printed = at_terminal(grpc, b"", "config", "set", "topic:events", *off)
    assert "remote.storage.enable: is now false" in printed


def test_the_advice_on_a_lost_object_lets_consumers_go_on(node, alone, tmp_path):
    server, grpc = node
    min((tmp_path / "store").glob("*/*/*")).unlink()
    server.stop()
    server.start()

    def lost():
        found = json.loads(alone("doctor", "--watch", "0", "-o", "json", "-s", grpc).out)["findings"]
        return next((one for one in found if one["alert"] == "OdradekTieredRecordsLost"), None)

    finding = wait_until(lost, 30, "the finding")
    assert "lost: offsets 0 to 1" in alone("topic", "describe", "events", "-s", grpc).out
    command = re.search(r"`odradek (topic trim-prefix .*?)`", finding["advice"])[1]
    code, printed = at_terminal(grpc, b"y\n", *shlex.split(command))
    assert code == exits.OK and re.search(r"events/0 +0 +1 +2\b", printed), printed
    assert lost() is None
    assert alone("consume", "events", "-e", "-f", "%o ", "-s", grpc).out.split() == list("234567")


def test_a_local_retention_gets_a_warning_only_without_tiered_storage(node, alone):
    _, grpc = node
    for command, is_warned in [
        ("topic create plain -c local.retention.ms=1h", True),
        ("config set topic:plain local.retention.bytes=0", True),
        ("topic alter-config plain --set local.retention.ms=1d", True),
        ("config set topic:plain local.retention.ms=-2 local.retention.bytes=-1", False),
        ("config set topic:plain local.retention.ms=1h remote.storage.enable=true --dry-run", False),
        ("config set topic:events local.retention.ms=1h", False),
    ]:
        done = alone(*command.split(), "-s", grpc)
        assert done.code == exits.OK, done
        assert ("has no effect without remote.storage.enable=true" in done.err) == is_warned, command
