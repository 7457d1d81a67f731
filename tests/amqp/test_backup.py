"""`odradek backup` with AMQP queues, exchanges and bindings."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import grpc
import pytest
from tests.support.clients.amqp_admin import bind, channel_of, declare, exchange, get, publish, take
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.hosts import queue_broker
from tests.support.processes.presets import OF_THREE
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.client.backup.restoring.groups import RestoredGroups
from odradek.client.backup.restoring.restore import Restore
from odradek.client.backup.saving import create
from odradek.client.cli import exits
from odradek.node.queues.state.reclaiming import STORE_AFTER_MS
from odradek.node.queues.upkeep import compaction
from odradek.node.queues.upkeep.trimming import LARGE_LOG_BYTES
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.backup_service_pb2_grpc import BackupServiceStub

ci = pytest.mark.ci


@pytest.fixture
def source():
    with queue_broker(grpc=True) as broker:
        yield broker


@pytest.fixture
def target():
    with queue_broker(grpc=True) as broker:
        yield broker


def fill(client):
    """Declare the way from `front` over `shop` to the queue `jobs`, whose dead letters go to `failed`."""
    exchange(client, "front", "fanout")
    exchange(client, "shop", "x-delayed-message", {"x-delayed-type": "topic"})
    exchange(client, "unused", "direct")
    client.call(1, "Exchange.Bind", source="front", destination="shop")
    declare(client, "jobs", {"x-dead-letter-exchange": "amq.fanout", "x-delivery-limit": 5})
    declare(client, "failed")
    bind(client, "shop", "jobs", "order.#")
    bind(client, "amq.fanout", "failed")
    for body in b"finished", b"first", b"second":
        publish(client, "front", "order.new", body, correlation_id="7")
    publish(client, "shop", "order.late", b"delayed", headers={"x-delay": 3_600_000})
    assert get(client, "jobs").body == b"finished"


def declared(broker):
    with broker.admin() as admin:
        queues = [admin.describe_queue(name) for name in names(broker) if name.startswith("amqp")]
        return admin.list_exchanges(), {one.name: (one.amqp, one.configs) for one in queues}


def names(broker):
    with broker.admin() as admin:
        return [one.name for one in admin.list_topics()]


def test_a_program_goes_on_after_a_restore(source, target, backup, tmp_path):
    source.create_topic("events")
    with channel_of(source) as client:
        fill(client)
        declare(client, "log", {"x-odradek-topic": "events"})
        bind(client, "front", "log")
        declare(client, "listened", auto_delete=True)
        client.call(1, "Basic.Consume", queue="listened")
        saved = declared(source)
        declare(client, "mine", exclusive=True)
        bind(client, "shop", "mine", "#")
        publish(client, "", "mine", b"not saved")
        backup(source, "create")
    (manifest,) = tmp_path.glob("saved/backups/*")
    assert "mine" not in manifest.read_text()

    assert "4 AMQP queues, 3 exchanges" in backup(target, "restore")
    with channel_of(target) as client, target.admin() as admin:
        assert admin.describe_queue("amqp.jobs").counts.delayed == 1
        first = get(client, "jobs", no_ack=False)
        assert (first.body, first["routing_key"], first.properties["correlation_id"]) == (
            b"first",
            "order.new",
            "7",
        )
        client.send(1, "Basic.Reject", delivery_tag=first["delivery_tag"], requeue=False)
        assert wait_until(lambda: get(client, "failed"), 10, "the dead letter").body == b"first"
        publish(client, "front", "order.next", b"third")
        assert take(client, "jobs") == [b"second", b"third"]
        with sync.Consumer(target.grpc_servers, topics=["events"], offset_reset="earliest") as consumer:
            assert [one.value for one in consumer.poll(timeout_ms=30_000)] == [b"third"]
        assert declared(target) == saved, "also the auto-delete queue, which waits for its consumer"


@ci
def test_only_a_message_that_was_held_at_the_backup_is_flagged_as_redelivered(source, target, backup):
    with channel_of(source) as client:
        fill(client)
        assert get(client, "jobs", no_ack=False).body == b"first"
        time.sleep(2 * STORE_AFTER_MS / 1000)
        backup(source, "create")
    backup(target, "restore")
    with channel_of(target) as client:
        messages = [get(client, "jobs") for _ in range(2)]
    assert [(one.body, one["redelivered"]) for one in messages] == [(b"first", True), (b"second", False)]


@ci
def test_a_retention_for_all_restored_topics_spares_the_queues(source, target, backup):
    source.create_topic("events")
    with channel_of(source) as client:
        declare(client, "jobs")
    backup(source, "create")
    backup(target, "restore -c retention.ms=1000")
    with target.admin() as admin:
        assert [admin.get_topic(one).configs["retention.ms"] for one in ("events", "amqp.jobs")] == [
            "1000",
            "-1",
        ]


@ci
def test_three_nodes_take_a_restore_and_give_a_backup(source, target, backup, tmp_path):
    own = {
        n: {f"odradek.{name}.listener": f"{HOST}:{free_port()}" for name in ("grpc", "amqp")}
        for n in (1, 2, 3)
    }
    nodes = [
        SimpleNamespace(
            grpc_servers=one["odradek.grpc.listener"], amqp_url=f"amqp://{one['odradek.amqp.listener']}"
        )
        for one in own.values()
    ]
    with channel_of(source) as client:
        fill(client)
    backup(source, "create")
    with Cluster(OdradekFromFile(), tmp_path, 3, OF_THREE, own) as cluster:
        cluster.start()
        backup(nodes[0], "restore --replicas 3")
        with channel_of(nodes[1]) as client:
            assert get(client, "jobs").body == b"first"
            publish(client, "front", "order.next", b"third")
        backup(nodes[2], "create --take-over")
    backup(target, "restore")
    with channel_of(target) as client:
        assert take(client, "jobs")[-2:] == [b"second", b"third"]


@ci
def test_a_deleted_queue_comes_back_alone_or_beside_its_successor(source, target, backup):
    with channel_of(source) as client, source.admin() as admin:
        fill(client)
        saved = declared(source)
        backup(source, "create")
        admin.delete_queue("amqp.jobs")
        declare(client, "jobs")
        publish(client, "", "jobs", b"new")
        assert "topic amqp.jobs exists" in backup(source, "restore --topic amqp.jobs", exits.FAILED)
        assert "like amqp.NAME" in backup(source, "restore --topic amqp.jobs --as old", exits.FAILED)
        backup(source, "restore --topic amqp.jobs --as amqp.old")
        assert (take(client, "old"), take(client, "jobs")) == ([b"first", b"second"], [b"new"])
        assert admin.delete_queue("amqp.old").amqp.bindings == ()
        admin.delete_queue("amqp.jobs")
        backup(source, "restore --topic amqp.jobs")
        assert take(client, "jobs") == [b"first", b"second"]
        assert declared(source) == saved

    backup(target, "restore --topic amqp.jobs --no-groups")
    with channel_of(target) as client:
        publish(client, "front", "order.next", b"third")
        assert take(client, "jobs")[-3:] == [b"first", b"second", b"third"]
        assert [one.name for one in declared(target)[0]] == ["front", "shop"]
        assert names(target) == ["amqp.jobs"]
        declare(client, "failed")  # nothing of it is in the way


@ci
def test_what_a_client_has_declared_before_is_never_dropped_in_silence(source, target, backup):
    with channel_of(source) as client:
        fill(client)
    backup(source, "create")
    target.create_topic("events")
    with channel_of(target) as client:
        exchange(client, "unused", "fanout")
        declare(client, "jobs", {"x-odradek-topic": "events"})
        assert "stands for something else" in backup(target, "restore", exits.FAILED)
        assert names(target) == ["events"]
        client.call(1, "Queue.Delete", queue="jobs")
        declare(client, "jobs", exclusive=True)  # which no snapshot shows
        assert "'amqp.jobs' already exists" in backup(target, "restore", exits.FAILED)
        client.call(1, "Queue.Delete", queue="jobs")
        assert "exchange amqp.unused exists, and keeps its other type" in backup(target, "restore")
        assert take(client, "jobs") == [b"first", b"second"]


@ci
@pytest.mark.parametrize(
    "step", [(Restore, "_fill"), (RestoredGroups, "restore_states")], ids=["records", "states"]
)
def test_a_consumer_that_comes_during_an_interrupted_restore_gets_the_messages(
    source, target, backup, monkeypatch, step
):
    async def fail(*_):
        raise create.BackupError("interrupted")

    with channel_of(source) as client:
        fill(client)
    backup(source, "create")
    with monkeypatch.context() as patch:
        patch.setattr(*step, fail)
        backup(target, "restore", exits.FAILED)

    def consume():
        with channel_of(target) as client:
            declare(client, "jobs", {"x-dead-letter-exchange": "amq.fanout", "x-delivery-limit": 5})
            client.call(1, "Basic.Consume", queue="jobs", no_ack=True)
            consuming.set()
            return [client.expect(1, "Basic.Deliver").body for _ in range(2)]

    consuming = threading.Event()
    with ThreadPoolExecutor() as pool:
        bodies = pool.submit(consume)
        wait_until(lambda: consuming.is_set() or bodies.done(), 40, "the consumer")
        backup(target, "restore")
        assert bodies.result() == [b"first", b"second"]


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        ({"queues": [{"key": "amqp.q", "vhost": "/", "name": "q"}]}, "declared or deleted"),
        ({"queues": [{"key": "orders", "vhost": "/", "name": "q", "target_topic": "t"}]}, "not that of"),
        ({"bindings": [{"source": "amqp.e", "destination": "amqp.q"}]}, "amqp.q of a binding"),
        ({"bindings": [{"source": "amqp.e", "arguments": b"\1"}]}, "arguments"),
    ],
)
@ci
def test_rows_that_would_break_the_rules_are_refused_together(target, rows, reason):
    rows = rows | {"exchanges": [{"key": "amqp.e", "vhost": "/", "name": "e", "kind": "direct"}]}
    with grpc.insecure_channel(target.grpc_servers) as channel, pytest.raises(grpc.RpcError, match=reason):
        BackupServiceStub(channel).RestoreAmqp(pb.RestoreAmqpRequest(amqp=rows), timeout=30)
    assert declared(target) == ([], {})


@contextmanager
def running(*steps):
    """Repeat each step in a thread of its own."""
    ended = threading.Event()

    def repeat(step):
        while not ended.is_set():
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        runs = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            ended.set()
        for one in runs:
            one.result()


@ci
@pytest.mark.parametrize("delay_s", [4.5, 11], ids=["within the stay of finished messages", "after it"])
def test_messages_that_keep_moving_between_queues_are_all_restored(
    source, target, backup, monkeypatch, delay_s
):
    ring, tokens, numbers = [f"ring{n}" for n in range(8)], {b"%d" % n for n in range(5)}, itertools.count()

    def move():
        for queue, following in zip(ring, [*ring[1:], ring[0]], strict=True):
            while message := get(mover, queue, no_ack=False):
                publish(mover, "", following, message.body)
                mover.send(1, "Basic.Ack", delivery_tag=message["delivery_tag"])

    def come_and_go():
        name = f"brief{(number := next(numbers)) % 3}"
        declare(other, name, exclusive=number % 2 == 0)
        bind(other, "amq.direct", name)
        publish(other, "", name, b"brief")
        other.call(1, "Queue.Delete", queue=name)

    copy, delays = create._Copier.copy, [delay_s]

    async def slow_at_first(*arguments, **options):
        time.sleep(delays.pop() if delays else 0)  # noqa: ASYNC251  as a copy of much data would
        return await copy(*arguments, **options)

    with channel_of(source) as mover, channel_of(source) as other:
        for name in ring:
            declare(mover, name)
        for token in tokens:
            publish(mover, "", ring[0], token)
        with running(move, come_and_go):
            began = time.monotonic()
            while time.monotonic() < began + 8:  # the logs are trimmed every 5 s
                assert "lacks" not in backup(source, "create")
            monkeypatch.setattr(create._Copier, "copy", slow_at_first)
            assert "lacks" not in backup(source, "create")
    backup(target, "restore")
    with channel_of(target) as client, target.admin() as admin:
        assert {body for name in ring for body in take(client, name)} == tokens
        assert [admin.describe_queue(f"amqp.{name}").counts.lost for name in ring] == [0] * len(ring)
        for number in range(3):
            declare(client, f"brief{number}")


@ci
@pytest.mark.parametrize("passes", [1, 2])
@pytest.mark.in_process
def test_a_queue_that_is_compacted_during_a_backup_is_restored_with_its_gaps(
    source, target, backup, monkeypatch, passes
):
    copy = create._Copier.copy
    waiting = [bytes(600_000)] * 6

    async def after_a_compaction(*arguments, **options):
        while waiting:
            assert get(client, "jobs").body == waiting.pop()
        wait_until(lambda: len(source.records("amqp.jobs")) == 2, 30, "the compaction")
        return await copy(*arguments, **options)

    monkeypatch.setattr(create._Copier, "copy", after_a_compaction)
    monkeypatch.setattr(create, "PASSES_MAX", passes)
    monkeypatch.setattr(create, "FINISHED_STAY_S", 0)
    monkeypatch.setattr(compaction, "FINISHED_STAY_S", 0)
    for module in "declared", "declared_log":
        monkeypatch.setattr(f"odradek.node.queues.upkeep.{module}.ROUND_MS", 200)
    with channel_of(source) as client:
        declare(client, "jobs", {"x-max-priority": 2})
        for body in b"first", b"second":
            publish(client, "", "jobs", body, priority=1)
            for _ in range(3):
                publish(client, "", "jobs", bytes(600_000), priority=2)
        assert ("amqp.jobs lacks messages" in backup(source, "create")) == (passes == 1)
    backup(target, "restore")
    with channel_of(target) as client, target.admin() as admin:
        counts = admin.describe_queue("amqp.jobs").counts
        assert (counts.ready, counts.lost) == (2, 0)
        publish(client, "", "jobs", b"new", priority=1)
        assert take(client, "jobs") == [b"first", b"second", b"new"]


@ci
@pytest.mark.in_process
def test_a_queue_that_is_always_trimmed_first_keeps_its_unfinished_messages(
    source, target, backup, monkeypatch
):
    copy = create._Copier.copy
    finished_meanwhile = bytes(LARGE_LOG_BYTES)

    async def after_a_trim(*arguments, **options):
        assert get(client, "jobs").body == finished_meanwhile
        wait_until(lambda: len(source.records("amqp.jobs")) == 1, 30, "the trim")
        return await copy(*arguments, **options)

    monkeypatch.setattr(create._Copier, "copy", after_a_trim)
    monkeypatch.setattr(create, "PASSES_MAX", 1)
    monkeypatch.setattr(create, "FINISHED_STAY_S", 0)
    with channel_of(source) as client:
        declare(client, "jobs")
        for body in finished_meanwhile, b"waiting":
            publish(client, "", "jobs", body)
        assert "amqp.jobs lacks messages that were finished" in backup(source, "create")
    backup(target, "restore")
    with channel_of(target) as client:
        assert take(client, "jobs") == [b"waiting"]
