"""The effect of each dynamic broker setting that is not the default of a topic's or a group's config."""

from functools import partial

from tests.sim.amqp.celery_tasks import send_task, take_ready
from tests.sim.amqp.client import PORT
from tests.sim.amqp.staged import StagedClient
from tests.sim.amqp.teams import is_guard_reported
from tests.sim.settings.of_groups import CREATES_DEAD_LETTER_TOPIC, dead_letters
from tests.sim.settings.of_topics import COMPACT, COMPACTED, SEGMENT_A_BATCH, throttle
from tests.sim.settings.stage import Effect
from tests.support.security.kafka_permissions import AUTHORIZER

from odradek.node.queues.options import options_of


def copies_after_a_late_retry(stage, name):
    producer = stage.new_producer()
    stage.write(name, base_sequence=0, **producer)
    stage.wait(1.5)
    yield
    stage.wait(5)
    stage.write(name, base_sequence=0, **producer)
    yield len(stage.values(name))


def connections(stage, name):
    """Of five further ones, how many are served in half a second."""
    yield
    assert stage.can_connect("")
    stage.wait(2)
    end_ms = stage.now_ms() + 500
    count = sum(stage.can_connect(one) and stage.now_ms() < end_ms for one in "abcde")
    for one in "abcde":
        stage.client.close(one)
    stage.wait(2)
    yield count


def is_compacted_soon(stage, name):
    """Whether the cleaner soon removes all old versions of 200 keys. It may be at work during the change."""
    for _ in range(2):
        stage.wait(1.5)
        for number in range(24):
            stage.write(name, keys=[b"%d-%d" % (number % 4, key) for key in range(50)])
        stage.wait(2.5)
        yield len(stage.values(name)) == 250


def is_compacted_in_one_pass(stage, name):
    """Whether the cleaner reads a log at most twice, for its keys and to copy it, as the node's metric shows."""
    for key in range(8):
        stage.write(name, keys=[b"%d" % key])
    yield
    cleaner = stage.node.broker._cleaner
    before = cleaner.read_bytes
    stage.configure("TOPIC", name, COMPACT)
    stage.wait(3)
    assert cleaner.read_bytes > before
    yield cleaner.read_bytes - before <= 2 * sum(stage.files(name, ".log"))


def is_moved_soon(stage, name):
    """Whether a log reaches the other directory in three seconds. An earlier move may be under way at the change."""

    def places():
        found = stage.ask("DESCRIBE_LOG_DIRS", topics=[{"topic": name, "partitions": [0]}]).results
        return {one.log_dir: any(topic.partitions for topic in one.topics) for one in found}

    stage.write(name, bytes(600_000))
    for _ in range(2):
        for path in (path for path, is_there in places().items() if not is_there):
            stage.ask(
                "ALTER_REPLICA_LOG_DIRS", dirs=[{"path": path, "topics": [{"name": name, "partitions": [0]}]}]
            )
        stage.wait(3)
        yield sum(places().values()) == 1


def gets_replicas(stage, name):
    yield
    topic = {"name": f"{name}-new", "num_partitions": 1, "replication_factor": 1}
    yield not stage.ask("CREATE_TOPICS", topics=[topic], timeout_ms=3000).topics[0].error_code


def are_amqp_routes_guarded(stage, name):
    """`tests/sim/amqp/test_guard` has the effects on clients."""
    yield
    yield is_guard_reported(stage)


def delayed_tasks_that_a_worker_gets(stage, name):
    yield
    client = StagedClient(stage)
    client.declare(name)
    send_task(stage, client, name, "tomorrow")
    yield take_ready(client, name)


def is_silent_consumer_closed(stage, name):
    client = StagedClient(stage)
    client.declare(name)
    client.publish("", name, b"task")
    client.consume(name)
    client.receive()
    yield
    stage.wait(2)
    yield client.closed is not None


def is_new_queue_quorum(stage, name):
    yield
    StagedClient(stage).declare(name)
    yield options_of(stage.node.broker._node.image.declared_queues[f"amqp.{name}"]).is_quorum


def _of_cleaner(value):
    return Effect(value, is_compacted_soon, True, False, COMPACTED | {"internal.segment.bytes": 1000})


OF_BROKERS = {
    "cordoned.log.dirs": Effect("*", gets_replicas, True, False),
    "errors.deadletterqueue.auto.create.topics.enable": Effect("true", dead_letters, [], [None]),
    "errors.deadletterqueue.topic.name.prefix": Effect("dead.", partial(dead_letters, prefix="dead."), [], [None],
        file=CREATES_DEAD_LETTER_TOPIC),
    "follower.replication.throttled.rate": throttle(1000, "follower",
        topic={"follower.replication.throttled.replicas": "*"}),
    "leader.replication.throttled.rate": throttle(1000, "leader", topic={"leader.replication.throttled.replicas": "*"}),
    "log.cleaner.backoff.ms": _of_cleaner(3_600_000),
    "log.cleaner.dedupe.buffer.size": Effect(1, is_compacted_in_one_pass, True, False, SEGMENT_A_BATCH),
    "log.cleaner.io.max.bytes.per.second": _of_cleaner(10),
    "max.connection.creation.rate": Effect(1, connections, 5, 1, file={"quota.window.num": 1}),
    "max.connections": Effect(3, connections, 5, 2),
    "max.connections.per.ip": Effect(3, connections, 5, 2),
    "max.connections.per.ip.overrides": Effect("{client}:3", connections, 5, 2),
    "odradek.amqp.authorization": Effect("queue", are_amqp_routes_guarded, False, True, file=AUTHORIZER),
    "odradek.amqp.consumer.timeout.ms": Effect(1000, is_silent_consumer_closed, False, True,
        file={"odradek.amqp.listener": f"0.0.0.0:{PORT}"}),
    "odradek.amqp.default.queue.type": Effect("quorum", is_new_queue_quorum, False, True,
        file={"odradek.amqp.listener": f"0.0.0.0:{PORT}"}),
    "odradek.amqp.hold.tasks": Effect("false", delayed_tasks_that_a_worker_gets, [], ["tomorrow"],
        file={"odradek.amqp.listener": f"0.0.0.0:{PORT}"}),
    "odradek.reassignment.throttled.rate": throttle(1000, "leader"),
    "producer.id.expiration.ms": Effect(3000, copies_after_a_late_retry, 1, 2),
    "replica.alter.log.dirs.io.max.bytes.per.second": Effect(10, is_moved_soon, True, False),
}  # fmt: skip
