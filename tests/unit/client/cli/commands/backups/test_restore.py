"""`odradek backup restore` into a broker in use: the state of groups and queues, new names, and what would expire."""

import asyncio
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from confluent_kafka import Consumer, TopicPartition
from tests.support.waiting import wait_until

from odradek.client import Security, sync
from odradek.client.backup.restoring.groups import RestoredGroups
from odradek.client.cli import exits
from odradek.client.cli.output import confirming
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.descriptions import Acl
from odradek.client.filling.calls import Calls
from odradek.node.metadata.image import MetadataImage
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.testing import BrokerThread

SETTINGS = {"group.initial.rebalance.delay.ms": 0, "num.partitions": 1, "log.retention.ms": 604_800_000}
SETTINGS |= {
    f"group.{kind}.{low}heartbeat.interval.ms": 100 for kind in ("consumer", "share") for low in ("", "min.")
}
DAY_MS = 86_400_000
ci = pytest.mark.ci


@pytest.fixture
def broker():
    with BrokerThread(grpc=True, settings=SETTINGS) as broker:
        yield broker


@pytest.fixture
def admin(broker):
    with broker.admin() as admin:
        yield admin


@pytest.fixture
def run(alone, broker, tmp_path):
    """Runs commands that must end with `code`, and returns the last stderr. `save` and `restore` use a folder."""
    short = {"save": ["backup", "create", str(tmp_path)], "restore": ["backup", "restore", str(tmp_path)]}

    def run(*lines, code=0, at=broker):
        for first, *rest in map(str.split, lines):
            done = alone(*short.get(first, [first]), *rest, "-s", at.grpc_servers)
            assert done.code == code, done.err
        return done.err

    return run


def put(broker, topic, *values, days_ago=0, **more):
    with broker.producer() as by:
        for value in values:
            by.publish(topic, value, timestamp_ms=round(time.time() * 1000 - days_ago * DAY_MS), **more)


def consumer(broker, **more):
    settings = {"group.id": "g", "enable.auto.commit": False, "fetch.wait.max.ms": 10, **more}
    return closing(Consumer({"bootstrap.servers": broker.bootstrap_servers, **settings}))


def commit(broker, **offsets):
    with consumer(broker) as by:
        by.commit(offsets=[TopicPartition(name, 0, at) for name, at in offsets.items()], asynchronous=False)


def join(member, topic):
    member.subscribe([topic], on_revoke=lambda *_: None)  # so that it lets go only in a poll
    wait_until(lambda: bool(member.poll(0.01) or member.assignment()), 20, "an assignment")


def committed(admin):
    return {one.topic: one.offset for one in admin.list_group_offsets("g")}


def counts(admin):
    found = admin.describe_queue("q").counts
    return found.ready, found.dead


def work(broker, count):
    with broker.queue_consumer("q", credit=9) as worker:
        messages = [worker.receive(20_000) for _ in range(count)]
        for one in messages:
            (worker.reject if one.value == b"dead" else worker.accept)(one)
    return sorted(one.value for one in messages)


def before_states(monkeypatch, action):
    """Run `action` once, when a restore has written the records."""
    real = RestoredGroups.restore_states

    async def restore_states(self):
        monkeypatch.setattr(RestoredGroups, "restore_states", real)
        await asyncio.to_thread(action)
        await real(self)

    monkeypatch.setattr(RestoredGroups, "restore_states", restore_states)


@pytest.fixture
def _saved_queue(broker, admin, run):
    """A backup in which queue q has finished a message of topic t, rejected one, and has one waiting."""
    run("queue create q --topic t --bind mine --max-deliveries 7")
    put(broker, "t", b"done", b"dead", route="mine")
    work(broker, 2)
    put(broker, "t", b"unbound", route="other")
    put(broker, "t", b"waits", route="mine")
    wait_until(lambda: counts(admin) == (1, 1), 10, "the letter")
    run("save")


def test_state_comes_back_for_the_topic_and_stays_for_others(broker, admin, run, alone):
    run("queue create q --topic t", "queue create q --topic u -c share.heartbeat.interval.ms=6000")
    put(broker, "t", b"t")
    put(broker, "u", b"u")
    commit(broker, t=1, u=0)
    run("save", "queue purge q", "config delete group:q share.heartbeat.interval.ms")
    commit(broker, u=1)
    assert run("topic delete t", "restore --topic t") == ""
    assert (committed(admin), counts(admin), work(broker, 1)) == ({"t": 1, "u": 1}, (1, 0), [b"t"])
    assert "6000" not in alone("config", "list", "group:q", "-s", broker.grpc_servers).out.split()


@ci
@pytest.mark.usefixtures("_saved_queue")
@pytest.mark.parametrize(
    "lines",
    [
        ["restore --topic t"],
        ["queue delete q", "topic delete dlq.q", "restore --topic t", "restore --topic dlq.q"],
        ["topic delete dlq.q", "restore --topic dlq.q", "restore --topic t"],
        ["topic create t", "restore --topic t --as old"],
    ],
    ids=["topic", "all deleted", "letters first", "beside"],
)
def test_a_queue_has_its_settings_bindings_and_dead_letters(broker, admin, run, lines):
    run("topic delete t", *lines)
    assert (counts(admin), admin.describe_queue("q").max_deliveries) == ((1, 1), 7)
    assert admin.redrive_queue("q").redriven == 1
    assert work(broker, 2) == [b"dead", b"waits"]


@ci
@pytest.mark.usefixtures("_saved_queue")
def test_letters_are_not_counted_in_a_topic_that_was_made_again(broker, admin, run):
    run("topic delete t dlq.q", "topic create dlq.q")
    put(broker, "dlq.q", b"another")
    assert "dlq.q lacks the backup's dead letters" in run("restore --topic t")
    assert counts(admin) == (1, 0)


@ci
@pytest.mark.usefixtures("_saved_queue")
def test_a_copy_beside_the_original_doubles_no_message(broker, admin, run):
    assert "--as NEW" in run("restore --topic t", code=exits.FAILED)
    assert "t still exists" in run("restore --topic t --as copy")
    assert (len(broker.records("copy")), counts(admin)) == (4, (1, 1))
    assert "t still exists" in run("topic delete t", "restore --topic t", "restore --topic t --as again")
    assert counts(admin) == (1, 1)


@ci
def test_a_new_topic_with_equal_values_is_not_taken_for_the_saved_one(broker, run):
    run("queue create q")
    put(broker, "q", b"tick")
    run("save", "topic delete q")
    put(broker, broker.create_topic("q"), b"tick")
    run("restore --topic q --as old")
    assert work(broker, 2) == [b"tick"] * 2


@ci
@pytest.mark.usefixtures("_saved_queue")
def test_a_worker_that_fetches_during_the_restore_gets_only_what_waited(broker, run, monkeypatch):
    def is_loaded():
        assert worker.receive(10) is None
        return bool(loads)

    real, loads = SharePartition.load, []
    run("topic delete t")
    monkeypatch.setattr(MetadataImage, "assignable_topic", MetadataImage.topic)
    monkeypatch.setattr(SharePartition, "load", lambda *given: loads.append(1) or real(*given))
    with broker.queue_consumer("q") as worker:
        before_states(monkeypatch, lambda: wait_until(is_loaded, 20, "a fetch"))
        worker.joined()
        run("restore --topic t")
        assert worker.receive(20_000).value == b"waits"


@ci
@pytest.mark.usefixtures("_saved_queue")
def test_the_letter_of_a_message_that_the_time_cuts_off_is_not_redriven(broker, admin, run):
    stop = round(time.time() * 1000)
    broker.advance_clock(60)
    put(broker, "t", b"dead", route="mine")
    work(broker, 2)
    wait_until(lambda: counts(admin) == (0, 2), 10, "the letter")
    run("save", "topic delete t", f"restore --topic t --as old --until {stop}")
    assert (counts(admin), admin.redrive_queue("q").redriven) == ((0, 1), 1)


@ci
def test_a_queue_that_is_newer_than_the_backup_keeps_its_topic(broker, admin, run):
    put(broker, broker.create_topic("t"), b"a")
    assert "queue q gets no state" in run(
        "save", "queue create q --topic t", "topic delete t", "restore --topic t"
    )
    wait_until(lambda: counts(admin) == (1, 0), 10, "the queue's start")


@contextmanager
def application(broker, api, protocol):
    """Run a member of group g that reads t and u, and yield the values that it gets."""

    def read():
        if api == "grpc":
            with broker.consumer("t", "u", group_id="g", group_protocol=protocol) as member:
                while not done.is_set():
                    got.extend(one.value for one in member.poll(timeout_ms=20))
            return
        classic = {"partition.assignment.strategy": protocol, "heartbeat.interval.ms": 100}
        classic["topic.metadata.refresh.interval.ms"] = 2000  # it may be joining just when the restore ends
        with consumer(
            broker, **({"group.protocol": protocol} if protocol == "consumer" else classic)
        ) as member:
            member.subscribe(["t", "u"])
            while not done.is_set():
                got.extend(one.value() for one in member.consume(9, 0.02) if not one.error())

    got, done = [], threading.Event()
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(read)
        try:
            yield got
        finally:
            done.set()
            reading.result()


@ci
@pytest.mark.parametrize(
    "client", ["kafka range", "kafka cooperative-sticky", "kafka consumer", "grpc classic", "grpc consumer"]
)
def test_a_running_application_continues_at_the_restored_offset(broker, run, monkeypatch, client):
    def send(topic, value):
        put(broker, topic, value)
        wait_until(lambda: value in got, 20, value)

    run("topic create t u")
    put(broker, "t", b"done", b"unread")
    commit(broker, t=1, u=0)
    run("save")
    with application(broker, *client.split()) as got:
        send("t", b"unsaved")
        before_states(monkeypatch, lambda: send("u", b"meanwhile"))
        run("topic delete t", "restore --topic t")
        send("t", b"new")
    assert [one for one in got if one != b"meanwhile"] == [b"unread", b"unsaved", b"unread", b"new"]


@ci
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_that_keeps_the_deleted_topic_stops_the_restore(broker, admin, run, monkeypatch, protocol):
    put(broker, broker.create_topic("t"), b"a", b"b")
    commit(broker, t=1)
    monkeypatch.setattr("odradek.client.filling.calls.PATIENCE_S", 0.3)
    with consumer(broker, **{"group.protocol": protocol}) as member:
        join(member, "t")
        run("save", "topic delete t")
        said = run("restore --topic t", code=exits.FAILED)
        assert "not complete" in said and "--skip-group g" in said
        run("restore --topic t --as old")
        assert committed(admin) == {"old": 1}
        run("restore --topic t --skip-group g --dry-run", "restore --topic t --as bare --no-groups")
    run("restore --topic t")
    assert committed(admin) == {"old": 1, "t": 1}


@ci
def test_a_new_cluster_remembers_deleted_queues_and_awaited_topics(broker, run):
    run("queue create q --topic t", "queue create waiting", "topic delete waiting")
    put(broker, "t", b"before")
    run("queue delete q")
    put(broker, "t", b"after")
    run("save")
    with BrokerThread(grpc=True, settings=SETTINGS) as new, new.admin() as other:
        run("restore", "queue create q --topic t", "topic create waiting", at=new)
        assert (counts(other), work(new, 1)) == ((1, 0), [b"after"])
        assert other.get_topic("waiting").configs["odradek.queue.enable"] == "true"


@ci
def test_unread_records_that_would_expire_are_named_and_can_be_kept(broker, admin, run, monkeypatch):
    for topic in "t", "read":
        put(broker, broker.create_topic(topic, 1, {"retention.ms": -1}), b"a", b"b", days_ago=8)
        put(broker, topic, b"new")
    commit(broker, t=1, read=2)
    run("save", "topic delete t read")
    said = run("restore -c retention.ms=7d --dry-run", code=exits.FAILED)
    assert "up to 1 record of t " in said and "unread by g" in said and "--keep-expired" in said
    assert "of read" not in said
    assert "up to 2 records of read" in run("restore -c retention.ms=7d --no-groups --dry-run --drop-expired")
    assert "1 record of t soon after the restore (retention.bytes=1)" in run(
        "restore -c retention.bytes=1 --dry-run --drop-expired"
    )
    assert run("restore -c retention.ms=7d -c cleanup.policy=compact --dry-run") == ""

    monkeypatch.setattr(confirming, "is_terminal", lambda _: True)
    monkeypatch.setattr(confirming, "_agrees", lambda _: True)
    assert "config set topic:t retention.ms=604800000" in run("restore --topic t -c retention.ms=7d")
    run("restore --topic t --as unasked -c retention.ms=7d --yes", code=exits.FAILED)
    run("restore --topic t --as unasked -c retention.ms=7d --drop-expired")
    assert [admin.get_topic(one).configs["retention.ms"] for one in ("t", "unasked")] == ["-1", "604800000"]


def commands_in(said):
    return re.findall(r"odradek (config .+)", said)


def keep_expired_of_billing(broker, run, deleted):
    """Restores the queue `billing` after 40 days, with a message and a dead letter. Returns the printed commands."""
    put(broker, "billing", b"rejected")
    with broker.queue_consumer("billing") as worker:
        worker.reject(worker.receive(20_000))
    put(broker, "billing", b"waiting")
    run("save", f"topic delete {deleted}")
    broker.advance_clock(40 * 86_400)
    return commands_in(run("restore --topic billing --keep-expired"))


@ci
@pytest.mark.parametrize("deleted", ["billing", "billing dlq.billing"])
def test_the_keeping_lifts_no_limit_of_a_dead_letter_topic_that_has_none(broker, admin, run, deleted):
    run("queue create billing")
    assert keep_expired_of_billing(broker, run, deleted) == ["config delete topic:billing retention.ms"]
    assert "retention.ms" not in admin.get_topic("dlq.billing").configs


@ci
def test_after_the_keeping_a_topic_has_the_restored_default_of_its_cluster(broker, run):
    run("config set cluster log.retention.ms=1d", "topic create t")
    put(broker, "t", b"old")
    run("save")
    with BrokerThread(grpc=True, settings=SETTINGS) as new:
        new.advance_clock(2 * 86_400)
        assert commands_in(run("restore --keep-expired", at=new)) == ["config delete topic:t retention.ms"]


@ci
@pytest.mark.parametrize(
    ("of_cluster", "of_topic"),
    [
        ([], ["retention.ms", "local.retention.ms"]),
        (["log.local.retention.ms"], ["retention.ms"]),
        (["log.retention.ms"], ["local.retention.ms"]),
    ],
)
def test_the_records_of_a_tiered_topic_without_uploads_can_be_kept(
    run, tmp_path_factory, of_cluster, of_topic
):
    store = {"odradek.remote.storage.url": str(tmp_path_factory.mktemp("store"))}
    store |= dict.fromkeys(of_cluster, DAY_MS)
    configs = {"remote.storage.enable": "true", "remote.log.copy.disable": "true"}
    configs |= dict.fromkeys(of_topic, str(DAY_MS))
    with BrokerThread(grpc=True, settings=SETTINGS | store) as tiered, tiered.admin() as admin:
        put(tiered, tiered.create_topic("t", 1, configs), b"old")
        run("save", "topic delete t", at=tiered)
        tiered.advance_clock(2 * 86_400)
        said = run("restore --topic t --keep-expired", at=tiered)
        assert len(tiered.records("t")) == 1
        run(*commands_in(said), at=tiered)
        assert admin.get_topic("t").configs == configs


@ci
def test_a_queue_holds_its_messages_and_their_ttl_can_be_lifted(broker, admin, run):
    run("queue create q")
    put(broker, "q", b"plain")
    put(broker, "q", b"overdue", ttl=3600)
    put(broker, "q", b"in time", ttl=30 * 86_400)
    run("save", "topic delete q")
    broker.advance_clock(8 * 86_400)
    said = run("restore --topic q --dry-run", code=exits.FAILED)
    assert "1 waiting message of q will expire" in said and "retention" not in said
    assert "retention" in run(
        "restore --topic q -c odradek.queue.keep.unfinished=false --dry-run --drop-expired"
    )
    run("restore --topic q --keep-expired")
    assert work(broker, 3) == [b"in time", b"overdue", b"plain"]
    assert [len(one.headers) for one in broker.records("q")] == [0, 0, 1]


@ci
@pytest.mark.usefixtures("_saved_queue")
def test_a_restore_of_a_topic_continues_after_each_step(broker, admin, run, monkeypatch):
    real, steps = (
        ClusterConnection._send,
        ["RestoreGroupRequest", "RestoreSettingsRequest", "RestoreRecordsRequest"],
    )

    async def sending(self, link, method, request, *more):
        response = await real(self, link, method, request, *more)
        if steps[-1:] == [request.DESCRIPTOR.name]:
            raise OSError(steps.pop())
        return response

    run("queue delete q", "topic delete t dlq.q")
    monkeypatch.setattr(ClusterConnection, "_send", sending)
    for _ in range(3):
        run("restore --topic t --as old", code=exits.FAILED)
    run("restore --topic t --as old")
    assert counts(admin) == (1, 1)


@ci
def test_wrong_names_change_nothing(admin, run):
    run("topic create t u", "save")
    run("restore --as x", "restore --topic t --topic u --as x", "restore --topic t --as=", code=exits.USAGE)
    assert "has no group g" in run("restore --topic t --as x --skip-group g", code=exits.NOT_FOUND)
    assert "topic u exists" in run("restore --topic t --as u", code=exits.FAILED)
    assert "a/b" in run("restore --topic t --as a/b", code=exits.FAILED)
    assert [one.name for one in admin.list_topics()] == ["t", "u"]


@ci
def test_a_user_who_may_not_configure_a_queue_is_refused_beforehand(run, monkeypatch):
    run("queue create q", "save")
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "odradek.scram.users": "SCRAM-SHA-512=[name=admin,password=secret]",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:admin",
    }
    login = Security(tls=False, username="admin", password="secret")
    with (
        BrokerThread(grpc=True, settings=settings) as new,
        sync.Admin(new.grpc_servers, security=login) as root,
    ):
        root.set_user("ann", "hers")
        root.create_acls([Acl("User:ann", one, "topic", "*") for one in ("create", "alter_configs")])
        root.create_acls([Acl("User:ann", "alter", "cluster", "kafka-cluster")])
        for name, value in ("USERNAME", "ann"), ("PASSWORD", "hers"), ("TLS", "false"):
            monkeypatch.setenv(f"ODRADEK_{name}", value)
        assert "group 'q'" in run(
            "restore --topic q --dry-run", "restore --topic q", at=new, code=exits.DENIED
        )
        assert list(root.list_topics()) == []
        root.create_acls([Acl("User:ann", "alter_configs", "group", "q")])
        run("restore --topic q", at=new)


@ci
def test_a_cluster_may_be_smaller_than_its_default_of_replicas(run, monkeypatch):
    async def snapshot(*given):
        found = await real(*given)
        for topic in found.topics:
            topic.replication_factor = 3
        return found

    real = Calls.snapshot
    monkeypatch.setattr(Calls, "snapshot", snapshot)
    run("topic create t", "save")
    with BrokerThread(grpc=True, settings={"default.replication.factor": 3}) as new:
        assert "room for only 1 of the replicas of t" in run("restore", at=new)


@ci
def test_a_grpc_member_without_saved_offsets_gets_the_topic_when_the_restore_ends(broker, run, monkeypatch):
    def join_meanwhile():
        got.append(running.enter_context(application(broker, "grpc", "classic")))
        wait_until(lambda: b"u" in got[0], 20, "the other topic")

    run("topic create t u")
    put(broker, "t", b"t")
    put(broker, "u", b"u")
    got = []
    before_states(monkeypatch, join_meanwhile)
    with ExitStack() as running:
        run("save", "topic delete t", "restore --topic t")
        wait_until(lambda: b"t" in got[0], 20, "the restored topic")
