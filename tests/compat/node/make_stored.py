"""Makes an archive of `stored/` from an earlier one: `python -m tests.compat.node.make_stored NAME [CHECKOUT]`.

The node runs the code of CHECKOUT, by default this one. It opens the earlier archive, gets what the new one adds, and
is killed. `groups-4` is made with commit f31506b, and `format-7` with commit 8445ff77.
"""

import sys
import tarfile
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic
from tests.compat.cluster.share_workers import ShareWorkers, configure_group
from tests.compat.cluster.with_acls import results
from tests.support.clients import confluent
from tests.support.clients.compacted import put, read_table
from tests.support.clients.kafka_messages import ask
from tests.support.places import ROOT
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.proto.kafka.api import ApiKey

FOLDER = Path(__file__).parent / "stored"
KEEPING = {"offsets.retention.minutes": "2147483647"}


class Checkout:
    """A node that runs the code of another checkout, without its compiled core."""

    name = "odradek"

    def __init__(self, root, flavour):
        self.prepare, self._command = flavour.prepare, flavour.command
        self._path = ":".join(f"{root}/{one}" for one in ("node", "raft", "storage", "proto", "client"))

    def command(self, folder, port, properties):
        return [
            "env",
            f"PYTHONPATH={self._path}",
            "ODRADEK_PURE_PYTHON=1",
            *self._command(folder, port, properties),
        ]


def new_consumer(node, group, **settings):
    """A consumer with the consumer protocol, which refuses the timeouts that `confluent.consumer` sets."""
    own = {"bootstrap.servers": node.bootstrap, "group.id": group, "group.protocol": "consumer"}
    return Consumer(own | {"enable.auto.commit": False} | confluent.dotted(settings))


def stay(member, offset):
    """Joins, commits for partition 0 of `orders`, and closes. A static member stays in the group."""
    member.subscribe(["orders"])
    confluent.poll_until([member], lambda: len(member.assignment()) == 2)
    member.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    member.close()


def add_classic_group(node):
    timeouts = {"session_timeout_ms": 1_800_000, "max_poll_interval_ms": 1_800_000}
    stay(confluent.consumer(node, "shipping", group_instance_id="dock", **timeouts), 13)


def add_journal(node):
    update = {"feature": "odradek.data.version", "max_version_level": 7, "upgrade_type": 1}
    assert not ask(node, ApiKey.UPDATE_FEATURES, 1, feature_updates=[update], timeout_ms=30_000).error_code
    put(node, "empty", [(b"key", b"in the journal")], partition=2)


def add_tagged_journal(node):
    admin = confluent.admin(node)
    results(admin.create_topics([NewTopic("tagged", 1, config={"retention.ms": "-1"})]))
    put(node, "tagged", [(b"key", b"in the journal")])


def streams_heartbeat(node, epoch, **fields):
    """A heartbeat of the only member of the streams group `counting`."""
    member = {"group_id": "counting", "member_id": "counter", "member_epoch": epoch}
    response = ask(node, ApiKey.STREAMS_GROUP_HEARTBEAT, 0, **member, **fields)
    assert not response.error_code, response
    return response


def add_new_groups(node):
    with sync.Admin(node.properties["odradek.grpc.listener"]) as admin:
        admin.upgrade_features()
        admin.update_configs(
            ConfigResource.group("packing"), [ConfigChange("consumer.session.timeout.ms", 60_000)]
        )
        no_delay = ConfigChange("streams.initial.rebalance.delay.ms", 0)
        admin.update_configs(ConfigResource.group("counting"), [no_delay])
    stay(new_consumer(node, "packing", group_instance_id="bench"), 14)
    joining = {
        "process_id": "process",
        "rebalance_timeout_ms": 60_000,
        "standby_tasks": [],
        "warmup_tasks": [],
    }
    topology = {"subtopologies": [{"subtopology_id": "0", "source_topics": ["orders"]}]}
    response = streams_heartbeat(node, 0, topology=topology, active_tasks=[], **joining)
    while not response.active_tasks:
        response = streams_heartbeat(node, response.member_epoch)
    tasks = [{"subtopology_id": "0", "partitions": [0, 1]}]
    streams_heartbeat(node, response.member_epoch, active_tasks=tasks, standby_tasks=[], warmup_tasks=[])


def add_queue(node):
    """Adds the share group `q` on the topic `t`. The value of each record says what becomes of it."""
    admin, century_ms = confluent.admin(node), 100 * 365 * 86_400_000
    with sync.Admin(node.properties["odradek.grpc.listener"]) as own:
        own.upgrade_features()
    of_topics = {
        "t": {"odradek.queue.enable": "true", "odradek.queue.max.delay.ms": str(2 * century_ms)},
        "dlq.t": {"errors.deadletterqueue.group.enable": "true"},
    }
    topics = [NewTopic(name, 1, config=own | {"retention.ms": "-1"}) for name, own in of_topics.items()]
    results(admin.create_topics(topics))
    letters = {
        "errors.deadletterqueue.topic.name": "dlq.t",
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    configure_group(admin, "q", letters | {"odradek.share.bindings": "t:mail.#"})
    producer = confluent.producer(node)

    def publish(value, **headers):
        producer.produce("t", value, headers=confluent.dotted({"odradek_route": "mail"} | headers))
        assert producer.flush(30) == 0

    for value in "accepted", "released", "rejected":
        publish(value)
    publish("unbound", odradek_route="fax")
    publish("delayed", odradek_delay_ms=str(century_ms))
    publish("due after the kill", odradek_delay_ms="20000")
    with ShareWorkers(None) as workers:
        worker = workers.start("librdkafka", {"bootstrap.servers": node.bootstrap}, "q", "t")
        assert worker.take() == ["accepted:1", "released:1", "rejected:1"]
        worker.do("accept accepted", "release released", "reject rejected", "commit")
    wait_until(lambda: read_table(node, "dlq.t") or None, 10, "the dead letter")
    publish("urgent", odradek_priority="7")
    joining = {"group_id": "q", "member_id": "worker", "subscribed_topic_names": ["t"]}
    wait_until(
        lambda: bool(ask(node, ApiKey.SHARE_GROUP_HEARTBEAT, 1, **joining).assignment.topic_partitions),
        10,
        "a member",
    )


RECIPES = {
    "groups-4": ("format-4", add_classic_group),
    "format-7": ("format-6", add_journal),
    "format-8": ("format-7", add_new_groups),
    "format-9": ("format-8", add_queue),
    "format-10": ("format-9", add_tagged_journal),
}


def unpack(name, folder):
    with tarfile.open(FOLDER / f"{name}.tar.xz") as stored:
        stored.extractall(folder / "data", filter="data")


def main(name, checkout=ROOT):
    earlier, add = RECIPES[name]
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        unpack(earlier, folder)
        with Server(
            Checkout(checkout, Odradek()),
            folder,
            KEEPING | {"odradek.grpc.listener": f"{HOST}:{free_port()}"},
        ) as node:
            node.start()
            add(node)
        with tarfile.open(FOLDER / f"{name}.tar.xz", "w:xz") as archive:
            archive.add(folder / "data", ".")


if __name__ == "__main__":
    main(*sys.argv[1:])
