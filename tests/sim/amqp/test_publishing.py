"""The two ways of a published message to its leader: a call in this process, or a request that queues share."""

import pytest
from tests.sim.amqp.staged import StagedClient, hanging_disk, listening
from tests.sim.settings.stage import Stage
from tests.support.security.kafka_permissions import AUTHORIZER

from odradek.node.queues.publishing import remote
from odradek.node.queues.publishing.batch import CopyTarget, RecordCopy
from odradek.node.queues.publishing.remote import REQUESTS_MAX, SHARED_WAIT_S, RemoteAppender


@pytest.fixture(scope="module")
def stage():
    """A test leaves the nodes as it found them. Clients connect to node 1."""
    with listening(Stage({"default.replication.factor": 3, "min.insync.replicas": 1}, brokers=3)) as stage:
        yield stage


class Requests:
    """The topics of each Produce request that a writer sends, and the most requests that were in flight."""

    def __init__(self, monkeypatch):
        self.sent = []
        self.in_flight = 0
        self.most_in_flight = 0
        send = RemoteAppender._send

        async def noting(appender, batches, *more):
            self.sent.append([one.to.topic for one in batches])
            self.in_flight += 1
            self.most_in_flight = max(self.most_in_flight, self.in_flight)
            try:
                await send(appender, batches, *more)
            finally:
                self.in_flight -= 1

        monkeypatch.setattr(RemoteAppender, "_send", noting)


def declare(stage, exchange, replicas_by_queue):
    """Bind queues to a new fan-out exchange, and return a client that has published b"first" to it."""
    client = StagedClient(stage, pause_s=0)
    client.declare_exchange(exchange, "fanout")
    for queue, replicas in replicas_by_queue.items():
        client.declare(queue)
        client.bind(queue, exchange)
        stage.reassign(f"amqp.{queue}", *replicas)
        assert stage.partition(f"amqp.{queue}").leader_id == replicas[0]
    confirmed(stage, client.publish(exchange, "", b"first"))
    return client


def confirmed(stage, *confirms):
    stage.until(lambda: all(one.done() for one in confirms))
    assert all(one.result() is True for one in confirms)


def take_all(client, queue):
    return [one.body for one in iter(lambda: client.get(queue, no_ack=True), None)]


@pytest.mark.ci
def test_a_fan_out_takes_one_request_to_each_other_leader_and_none_to_this_one(stage, monkeypatch):
    queues = {f"wide-{leader}-{number}": [leader] for leader in (1, 2, 3) for number in range(2)}
    client = declare(stage, "wide", queues)
    traffic = stage.node.broker._node.replicas.traffic
    timed_before = sum(traffic.produce_durations[:-1])
    requests = Requests(monkeypatch)
    confirmed(stage, client.publish("wide", "", b"second"))
    assert sorted(map(sorted, requests.sent)) == [
        ["amqp.wide-2-0", "amqp.wide-2-1"],
        ["amqp.wide-3-0", "amqp.wide-3-1"],
    ]
    assert traffic.of("amqp.wide-1-0").messages_in == 2
    assert sum(traffic.produce_durations[:-1]) == timed_before + 2
    for queue in queues:
        assert take_all(client, queue) == [b"first", b"second"]


@pytest.mark.ci
def test_stalled_queues_hold_up_another_of_their_leader_for_a_moment_and_take_few_requests(
    stage, monkeypatch
):
    monkeypatch.setattr(remote, "REQUESTS_MAX", 1)
    stalled = [f"stalled-{number}" for number in range(REQUESTS_MAX)]
    client = declare(stage, "mixed", {"sound": [2]} | {queue: [2, 3] for queue in stalled})
    requests = Requests(monkeypatch)
    with hanging_disk(stage.other):
        waiting = [client.publish("mixed", "", b"second")]
        for _ in range(4):
            behind = client.publish("", "sound", b"later")
            stage.wait(SHARED_WAIT_S + 0.1)
            assert behind.result() is True
        assert not waiting[0].done()
        waiting.append(client.publish("mixed", "", b"third"))
    confirmed(stage, *waiting)
    assert requests.most_in_flight == 2  # one of each line
    for queue in stalled:
        assert take_all(client, queue) == [b"first", b"second", b"third"]


@pytest.mark.ci
@pytest.mark.parametrize(("old", "new"), [(1, 2), (2, 1)], ids=["away", "back"])
def test_a_batch_is_stored_once_when_its_leader_moves_between_this_node_and_another(stage, old, new):
    queue = f"moving-{old}"
    client = declare(stage, queue, {queue: [old, new, 3]})
    topic = f"amqp.{queue}"
    preferred = [{"name": topic, "partitions": [{"replicas": [new, old, 3]}]}]
    stage.ask("ALTER_PARTITION_REASSIGNMENTS", topics=preferred)
    with hanging_disk(stage.other):
        confirms = [client.publish("", queue, b"second")]
        stage.wait(0.1)
        confirms.append(client.publish("", queue, b"third"))
        stage.ask("ELECT_LEADERS", topic_partitions=[{"topic": topic, "partitions": [0]}])
        stage.wait(0.2)
        assert stage.partition(topic).leader_id == new
        assert not confirms[0].done()
    confirmed(stage, *confirms)
    assert take_all(client, queue) == [b"first", b"second", b"third"]


@pytest.mark.ci
def test_a_message_and_a_dead_letter_for_one_partition_are_both_stored(stage):
    client = declare(stage, "both", {"both": [2]})
    writer = stage.node.broker._node.queues.writer
    to = CopyTarget("amqp.both", 0, 1 << 20, is_alias=False, is_optional=False)
    failures = []
    for is_dead in False, True:
        copy = RecordCopy(to, (stage.now_ms(), None, b"next", []), 600)
        writer.write([copy], lambda numbers, size, failure: failures.append(failure), 0, is_dead)
    stage.until(lambda: len(failures) == 2)
    assert failures == ["", ""]
    assert take_all(client, "both") == [b"first", b"next", b"next"]


def test_a_leader_without_its_lease_appends_nothing(stage, monkeypatch):
    client = declare(stage, "leased", {"leased": [1]})
    node = stage.node.broker._node
    with monkeypatch.context() as patch:
        patch.setattr(type(node.replicas), "is_lease_held", property(lambda one: one is not node.replicas))
        confirm = client.publish("", "leased", b"second")
        stage.wait(0.5)
        assert node.replicas.get("amqp.leased", 0).log.log_end_offset == 1
    confirmed(stage, confirm)


@pytest.mark.ci
@pytest.mark.parametrize(
    "settings", [{}, AUTHORIZER | {"super.users": "User:ANONYMOUS"}], ids=["open", "ACLs"]
)
def test_a_log_that_hangs_before_its_append_holds_up_another_queue_for_one_request(settings):
    with listening(Stage(settings, brokers=2)) as stage:
        client = declare(stage, "both", {"hangs": [2], "sound": [2]})
        stage.other.broker.node.replicas.get("amqp.hangs", 0).log.hold_appends()
        client.publish("both", "", b"2")
        behind = client.publish("", "sound", b"3")
        stage.wait(5)
        assert not behind.done()
        stage.wait(SHARED_WAIT_S + 0.2)
        assert behind.result() is True
        client.publish("both", "", b"4")
        later = client.publish("", "sound", b"5")
        stage.wait(0.1)
        assert later.result() is True
        assert take_all(client, "sound") == [b"first", b"2", b"3", b"4", b"5"]
