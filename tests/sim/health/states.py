"""Brings about the states of the manual's table of failures, and similar states in which nothing is wrong.

A scenario is a generator. It gets a sound cluster with the topic `t`, causes its state, and yields the affected node.
Then it ends the state.
"""

import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from tests.sim.amqp.client import PORT
from tests.sim.amqp.staged import StagedClient
from tests.sim.settings.of_groups import ACCEPT, REJECT, RELEASE, Worker
from tests.support.security.pki import Authority

from odradek.client.patterns.worker.dead_letters import dead_letter_topic
from odradek.node.queues.state import key_order
from odradek.proto.kafka.record_batch import TRANSACTIONAL
from odradek.storage.disk.port import DiskError

SINGLE, COMBINED, SEPARATE = "single", "combined", "separate"
"""One node; three that are broker and controller; three brokers and one controller."""
FENCED_S = 15
READMITTED_S = 15
BIG = bytes(200_000)


class Scenario(NamedTuple):
    """A way into a state of the table. `state` is "" if nothing is wrong."""

    state: str
    layout: str
    play: Callable


SCENARIOS = {}


def scenario(state, *layouts):
    def register(play):
        for layout in layouts:
            SCENARIOS[f"{play.__name__}-{layout}"] = Scenario(state, layout, play)
        return play

    return register


def amqp_settings(node):
    return {"odradek.amqp.listener": f"{node.address[0]}:{PORT}"}


def log_dirs(node):
    return node.broker._log_dirs.dirs


def leader(stage, topic="t"):
    return stage.cluster.nodes[stage.partition(topic).leader_id - 1]


# Disks

FULL = "A disk is full, or has no free inodes"
HANGS = "An fsync hangs for five seconds"


def fill(stage, nodes):
    """Write to `t` until the disks of these nodes are full."""
    for node in nodes:
        node.disk.capacity = node.disk.used_bytes + 4_000_000
    for _ in range(25):
        if stage.send("t", BIG, to=leader(stage)) != "NONE":
            break
    stage.wait(5)


@scenario(FULL, SINGLE, COMBINED)
def records_fill_all_disks(stage):
    stage.configure("TOPIC", "t", {"segment.bytes": 1 << 20})
    fill(stage, stage.cluster.brokers)
    stage.restart()
    assert stage.send("t", BIG, to=leader(stage)) == "KAFKA_STORAGE_ERROR"
    stage.wait(5)
    for node in stage.cluster.brokers:
        assert stage.probes(node) == {"live", "ready", "in-sync"}
    yield stage.node
    stage.configure("TOPIC", "t", {"retention.ms": 1})


@scenario(FULL, COMBINED)
def records_fill_one_disk(stage):
    fill(stage, [stage.node])
    yield stage.node
    stage.admin("delete_topic", "t")


@scenario(FULL, SINGLE)
def no_file_can_be_created(stage):
    stage.create("new")
    stage.node.disk.health.has_inodes = False
    assert stage.send("new") == "KAFKA_STORAGE_ERROR"
    yield stage.node
    stage.node.disk.health.has_inodes = True


@scenario("The disk of the Raft log is full", SEPARATE)
def another_program_fills_the_disk_of_the_controller(stage):
    (controller,) = stage.cluster.voters
    controller.disk.health.is_full = True
    _change_metadata(stage, partitions=300)  # more than the log has allocated ahead
    yield controller
    controller.disk.health.is_full = False


def _change_metadata(stage, partitions=1):
    """Make the Raft log write, and wait for longer than a sync may take."""
    topics = [
        {"name": "more", "num_partitions": partitions, "replication_factor": len(stage.cluster.brokers)}
    ]
    stage.ask("CREATE_TOPICS", topics=topics, timeout_ms=100)
    stage.wait(8)


def _hang(stage, node, flushers):
    for flusher in flushers:
        flusher.hang()
    stage.send("t")
    _change_metadata(stage)
    yield node
    for flusher in flushers:
        flusher.resume()


def _raft_flushers(node):
    return node.broker._quorum._host._flushers


@scenario(HANGS, SINGLE, COMBINED)
def the_data_of_the_leader_hangs(stage):
    yield from _hang(stage, stage.node, [one.flusher for one in log_dirs(stage.node)])


@scenario(HANGS, COMBINED)
def the_data_of_a_follower_hangs(stage):
    yield from _hang(stage, stage.other, [one.flusher for one in log_dirs(stage.other)])


@scenario(HANGS, SINGLE, COMBINED, SEPARATE)
def the_raft_log_hangs(stage):
    voter = stage.cluster.voters[0]
    yield from _hang(stage, voter, _raft_flushers(voter))


@scenario(HANGS, SINGLE)
def the_whole_disk_hangs_under_a_queue(stage):
    worker = _queue(stage)
    stage.write("q")
    worker.fetch()
    flushers = [*_raft_flushers(stage.node), *(one.flusher for one in log_dirs(stage.node))]
    yield from _hang(stage, stage.node, flushers)
    stage.admin("purge_queue", "q")


def slow_down(stage, nodes, sync_ms):
    """Write to `t` for half a minute, during which each sync of these nodes takes so long."""
    for node in nodes:
        node.disk.health.sync_min_us = node.disk.health.sync_max_us = sync_ms * 1000
    keep_writing(stage, 30)


def keep_writing(stage, seconds):
    end_ms = stage.scheduler.now_ms + seconds * 1000
    while stage.scheduler.now_ms < end_ms:
        stage.send("t", to=leader(stage))
        stage.wait(0.5)


@scenario("One node's disk is much slower than the others", COMBINED)
def the_disk_of_a_follower_is_slow(stage):
    slow_down(stage, [stage.other], 300)
    yield stage.other
    slow_down(stage, [stage.other], 1)


@scenario("One of several data directories has failed or is read-only", SINGLE, COMBINED)
def a_directory_without_partitions_fails(stage):
    (unused,) = (one for one in log_dirs(stage.other) if not one.names)
    stage.other.machine.loop.call_soon(unused.on_write_error, DiskError(unused.path, "Read-only file system"))
    stage.wait(2)
    yield stage.other
    stage.stop(stage.other)
    stage.start(stage.other)


# Nodes and partitions


def _down(stage, nodes, affected):
    for node in nodes:
        node.kill()
    stage.wait(FENCED_S)
    yield affected
    stage.start(*nodes)


@scenario("There is no active controller", COMBINED, SEPARATE)
def most_voters_are_down(stage):
    yield from _down(stage, [one for one in stage.cluster.voters if one is not stage.node], stage.node)


@scenario("A coordinator shard has no leader", COMBINED)
def the_messages_of_a_shard_are_lost(stage):
    hosts = [node.broker._quorum._host for node in stage.cluster.nodes]
    for host in hosts:
        beats = host._heartbeats
        beats.receive = lambda batch, now_ms, receive=beats.receive: receive(
            [(group, message) for group, message in batch if group == 0], now_ms
        )
    stage.wait(FENCED_S)
    yield stage.node
    for host in hosts:
        del host._heartbeats.receive


@scenario("A broker is down", COMBINED)
def a_broker_is_down(stage):
    yield from _down(stage, [stage.other], stage.other)


def active_controller(stage):
    return next(one for one in stage.cluster.voters if one.broker._node.controller.is_active)


def cut(stage, one, other):
    stage.cluster.network.cut(one.machine, other.machine)
    stage.cluster.network.cut(other.machine, one.machine)


def _until_mended(stage):
    """Yield the broker that the cluster has taken out of service, and then mend the network."""
    stage.wait(FENCED_S)
    (out,) = (one for one in stage.cluster.brokers if one.broker._node.service_state.why_out)
    yield out
    stage.cluster.network.mend()
    stage.wait(READMITTED_S)


@scenario("The link between two brokers is cut", COMBINED)
def two_brokers_lose_their_link(stage):
    cut(stage, *(one for one in stage.cluster.brokers if one is not active_controller(stage)))
    yield from _until_mended(stage)


@scenario("A broker is cut off from the active controller", COMBINED, SEPARATE)
def a_broker_loses_the_controller(stage):
    controller = active_controller(stage)
    cut(stage, controller, next(one for one in stage.cluster.brokers[1:] if one is not controller))
    yield from _until_mended(stage)


@scenario("Other nodes cannot reach a broker's port", COMBINED)
def a_firewall_blocks_the_port_of_a_leader(stage):
    stage.create("blocked", replicas=[3, 1, 2])
    for node in stage.cluster.brokers[:2]:
        stage.cluster.network.cut(node.machine, stage.other.machine, stage.other.address[1])
    yield from _until_mended(stage)


OFFLINE = "A partition has no leader"


@scenario(OFFLINE, COMBINED)
def the_only_replica_is_down(stage):
    stage.create("alone", replicas=[3])
    yield from _down(stage, [stage.other], stage.other)
    stage.admin("delete_topic", "alone")


@scenario(OFFLINE, SEPARATE)
def the_replicas_of_the_schemas_are_down(stage):
    stage.run(lambda: stage.node.broker._node.schemas.topic._create())
    stage.reassign("_odradek_schemas", 2, 3)
    stage.admin("delete_topic", "t")
    yield from _down(stage, stage.cluster.brokers[1:], stage.other)
    stage.reassign("_odradek_schemas", 1, 2, 3)


@scenario("A partition has too few in-sync replicas", SEPARATE)
def both_followers_are_down(stage):
    yield from _down(stage, stage.cluster.brokers[1:], stage.node)


@scenario("A certificate has expired", SINGLE)
def the_certificate_of_a_kafka_listener_has_expired(stage):
    stage.node.clock.step(int(time.time() * 1000) - stage.now_ms())
    certificates = stage.node.broker._node.certificates
    with tempfile.TemporaryDirectory() as folder:
        ca = Authority(Path(folder))
        config = stage.cluster.config(stage.node)

        def load(days):
            settings = config.written() | ca.node_properties(ca.issue(days=days))
            loading = type(certificates)(lambda listener: type(config)(settings))
            certificates.loaded["SSL"] = loading.of("PLAINTEXT")
            certificates.failed_handshakes["SSL"] = 0
            loading.stop()

        load(days=-1)
        yield stage.node
        load(days=90)


# Transactions and queues


def _begin(stage):
    producer = stage.new_producer("x")
    stage.write("t", txn="x", attributes=TRANSACTIONAL, base_sequence=0, **producer)


@scenario("A transaction cannot finish", SINGLE)
def the_markers_of_a_transaction_are_not_sent(stage):
    markers, unsent = stage.node.broker._node.markers, []
    markers.send = lambda *transaction: unsent.append(transaction)
    _begin(stage)
    stage.wait(125)
    yield stage.node
    del markers.send
    stage.node.machine.loop.call_soon(markers.send, *unsent[0])


def _tiered(stage):
    """Create a topic with objects in the store."""
    configs = {"remote.storage.enable": "true", "local.retention.bytes": 0, "internal.segment.bytes": 400}
    stage.create("events", configs)
    stage.write("events", times=12)
    stage.wait(2)


@scenario("Uploads of tiered storage have waited 15 minutes", SINGLE)
def the_store_refuses_writes(stage):
    _tiered(stage)
    with patch.object(stage.cluster.bucket, "write", side_effect=PermissionError("the keys have expired")):
        stage.write("events", times=10)
        stage.skip(minutes=16)
        yield stage.node


@scenario("An object of tiered storage is lost", SINGLE)
def an_object_is_deleted_from_the_store(stage):
    _tiered(stage)
    objects = stage.cluster.bucket.objects
    name, data = objects.popitem()
    stage.restart()
    stage.wait(2)
    yield stage.node
    objects[name] = data


def _queue(stage, **options):
    stage.admin("create_queue", "q", partition_count=1, start="earliest", backoff_ms=0, **options)
    stage.topic_ids["q"] = stage.node.broker._node.image.topic("q").topic_id
    return Worker(stage, "q", is_used=False)


def _acknowledge(stage, worker, kind):
    stage.write("q", times=10)
    assert worker.acknowledge(worker.fetch(), kind) == "NONE"
    stage.wait(1)


FAILED = "Messages of a queue have failed for good"
EXPIRED = "Messages of a queue have expired"


@scenario(FAILED, SINGLE)
def tasks_use_up_their_attempts(stage):
    worker = _queue(stage, max_deliveries=2)
    _acknowledge(stage, worker, RELEASE)
    assert stage.doctor().tone == "good", "they will be tried again"
    assert worker.acknowledge(worker.fetch(), RELEASE) == "NONE"
    stage.wait(1)
    yield stage.node
    assert stage.admin("redrive_queue", "q").redriven == 10


@scenario(FAILED, SINGLE)
def tasks_are_dropped_before_a_restart(stage):
    _acknowledge(stage, _queue(stage, dead_letter_topic=""), REJECT)
    stage.restart()
    stage.skip(minutes=20)
    yield stage.node
    stage.skip(minutes=41)


def _amqp_queue(stage, arguments):
    channel = StagedClient(stage)
    channel.declare("dead")
    channel.declare("work", arguments)
    channel.publish("", "work", b"task")
    return channel


def _reject_over_amqp(stage, arguments):
    channel = _amqp_queue(stage, arguments)
    channel.consume("work")
    channel.reject(channel.receive())
    yield stage.node
    channel.call("Queue.Purge", queue="dead")
    stage.skip(minutes=61)


TO_EXCHANGE = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


@scenario(FAILED, SINGLE)
def an_amqp_task_is_dropped(stage):
    yield from _reject_over_amqp(stage, {})


@scenario(FAILED, SINGLE)
def an_amqp_task_goes_to_the_dead_letter_exchange(stage):
    yield from _reject_over_amqp(stage, TO_EXCHANGE)


def _expire(stage, **options):
    _queue(stage, **options)
    stage.write("q", headers=[("odradek.ttl.ms", b"1000")])
    stage.wait(2)


@scenario(EXPIRED, SINGLE)
def a_task_expires_into_a_dead_letter(stage):
    _expire(stage)
    yield stage.node
    stage.admin("purge_queue", "q", dead=True)


@scenario(EXPIRED, SINGLE)
def a_task_expires_and_is_dropped(stage):
    _expire(stage, dead_letter_topic="")
    yield stage.node
    stage.skip(minutes=61)


@scenario("A consumer group has written dead letters to `TOPIC.dlq`", SINGLE, COMBINED)
def a_subscriber_gives_up_a_record(stage):
    stage.create(dead_letter_topic("t"), replicas=[one.node_id for one in reversed(stage.cluster.brokers)])
    stage.write("t.dlq", to=stage.other)
    yield stage.node
    stage.skip(minutes=61)


@scenario("Unfinished messages of a queue were deleted", SINGLE)
def the_topic_of_a_queue_is_trimmed(stage):
    _queue(stage)
    stage.write("q")
    stage.admin("delete_records", {("q", 0): 1})
    yield stage.node
    stage.skip(minutes=61)


@scenario("A queue cannot write its dead letters", SINGLE)
def the_dead_letter_topic_is_deleted(stage):
    worker = _queue(stage)
    stage.admin("delete_topic", "dlq.q")
    _acknowledge(stage, worker, REJECT)
    stage.skip(minutes=61)
    yield stage.node
    stage.admin("create_queue", "q")


@scenario("A message has waited ten minutes for a worker", SINGLE)
def a_queue_has_no_worker(stage):
    stage.admin("create_queue", "q", partition_count=1)
    stage.write("q")
    stage.skip(minutes=11)
    yield stage.node
    stage.admin("purge_queue", "q")


@scenario("A full queue refuses publishers", SINGLE)
def a_queue_reaches_its_limit(stage):
    _queue(stage, max_length=1)
    stage.write("q")
    yield stage.node
    stage.admin("create_queue", "q", max_length=0)


@scenario("One key blocks an ordered queue", SINGLE)
def one_key_fills_the_look_ahead(stage):
    worker = _queue(stage, ordered=True)
    with patch.object(key_order, "WAITING_MAX", 100):
        stage.write("q", times=110)
        assert worker.fetch() == [0]
        assert worker.fetch() == [], "the queue has looked as far as it may"
    yield stage.node
    stage.admin("purge_queue", "q")


# States in which nothing is wrong


@scenario("", SINGLE, COMBINED)
def all_syncs_take_most_of_a_second(stage):
    slow_down(stage, stage.cluster.nodes, 700)
    yield stage.node


@scenario("", SINGLE)
def the_process_is_paused_during_a_sync(stage):
    flushers = [one.flusher for one in log_dirs(stage.node)]
    for flusher in flushers:
        flusher.hang()
    stage.send("t")
    stage.node.freeze()
    stage.wait(60)
    stage.node.thaw()
    stage.wait(0.1)
    assert "ready" in stage.probes(stage.node)
    for flusher in flushers:
        flusher.resume()
    yield stage.node


@scenario("", COMBINED)
def the_nodes_restart_in_turn(stage):
    for node in stage.cluster.nodes:
        assert not any(stage.health().impact(node.node_id))
        stage.stop(node)
        stage.start(node)
        stage.wait(3)
    yield stage.node


@scenario("", SINGLE)
def a_queue_is_idle(stage):
    _acknowledge(stage, _queue(stage), ACCEPT)
    stage.skip(minutes=120)
    yield stage.node


@scenario("", SINGLE)
def dead_letters_are_old(stage):
    _acknowledge(stage, _queue(stage), REJECT)
    stage.skip(minutes=61)
    assert "Queue q has 10 dead letters." in [one.problem for one in stage.findings()]
    yield stage.node


@scenario("", SINGLE)
def an_amqp_queue_delays_messages(stage):
    _amqp_queue(stage, TO_EXCHANGE | {"x-message-ttl": 100})
    stage.wait(2)
    assert stage.admin("describe_queue", "amqp.work").counts.last_expiry_ms
    yield stage.node


@scenario("", SINGLE)
def an_amqp_queue_keeps_only_its_newest_messages(stage):
    _amqp_queue(stage, {"x-max-length": 1}).publish("", "work", b"newer")
    stage.wait(2)
    assert stage.admin("describe_queue", "amqp.work").counts.dropped == 1
    yield stage.node


@scenario("", SINGLE)
def a_transaction_is_open_and_times_out(stage):
    _begin(stage)
    stage.wait(50)
    yield stage.node
    stage.wait(80)
