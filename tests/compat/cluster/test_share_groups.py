"""Share groups with librdkafka, Java, franz-go and Kafka's tools, on each form of cluster with ACLs.

Alice may read only the groups and topics whose names begin with `alice`.
"""

import itertools
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AclBinding, NewTopic
from tests.compat.cluster.share_workers import CLIENTS, ShareWorkers, configure_group, value_of
from tests.compat.cluster.with_acls import FORMS, Secured, allow, results
from tests.support.processes.presets import QUICK_GROUPS
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.long]
PARTITIONS = 4
_names = (f"alice{number}x" for number in itertools.count())


@pytest.fixture(scope="module", params=list(FORMS))
def secured(request, tmp_path_factory):
    with FORMS[request.param](tmp_path_factory.mktemp("cluster")) as cluster:
        for server in cluster.nodes.values():
            server.configure(QUICK_GROUPS)
        secured = Secured(cluster)
        reading = "alice", "PREFIXED", "User:alice", "*", "READ", "ALLOW"
        results(secured.admin.create_acls([AclBinding(kind, *reading) for kind in ("TOPIC", "GROUP")]))
        yield secured


@pytest.fixture
def workers(tmp_path):
    with ShareWorkers(tmp_path) as workers:
        yield workers


def create(secured, name, settings=()):
    results(secured.admin.create_topics([NewTopic(name, PARTITIONS, secured.brokers)]))
    configure_group(secured.admin, name, settings)


def send(secured, topic, numbers):
    producer = Producer(secured.login("admin") | {"enable.idempotence": True})
    for number in numbers:
        producer.produce(topic, str(number).encode(), partition=number % PARTITIONS)
    assert producer.flush(60) == 0


def work_until(workers, seen, numbers):
    """Accepts all, and adds it to `seen`. Returns the values whose acknowledgement was confirmed."""
    confirmed, deadline = set(), time.monotonic() + 120
    while missing := set(map(str, numbers)) - set(seen):
        assert time.monotonic() < deadline, f"not delivered: {sorted(missing)}"
        for worker in workers:
            if values := list(map(value_of, worker.poll())):
                seen += values
                worker.do(f"accept {' '.join(values)}")
                confirmed |= set(values) if worker.ask("commit") == "ok" else set()
    return confirmed


@pytest.mark.parametrize("client", CLIENTS)
def test_what_is_acknowledged_stays_so_when_a_leader_and_then_all_nodes_are_killed(secured, workers, client):
    cluster, name, seen = secured.cluster, next(_names), []
    create(secured, name, {"share.record.lock.duration.ms": 10_000})
    both = [workers.start(client, secured.login("alice"), name, name) for _ in range(2)]
    send(secured, name, range(40))
    confirmed = work_until(both, seen, range(40))
    assert len(confirmed) > 0
    leader = secured.admin.list_topics(name, 30).topics[name].partitions[0].leader
    for numbers, victims in (range(40, 80), [leader]), (range(80, 120), list(cluster.nodes)):
        cluster.kill(*victims)
        is_available = secured.brokers > 1 and len(victims) == 1
        cluster.start([] if is_available else victims)
        send(secured, name, numbers)
        more = work_until(both, seen := [], numbers)
        assert not confirmed & set(seen)
        confirmed |= more
        cluster.start(victims if is_available else [])


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("lacking", ["group", "topic"])
def test_a_worker_without_a_permission_is_told_so(secured, workers, client, lacking):
    own = next(_names)
    other = f"bob-{own}"
    group, topic = (other, own) if lacking == "group" else (own, other)
    create(secured, topic)
    configure_group(secured.admin, group)
    send(secured, topic, range(4))
    results(secured.admin.create_acls([allow(lacking.upper(), other, "alice", "DESCRIBE")]))
    (error,) = workers.start(client, secured.login("alice"), group, topic).take()
    assert f"{lacking}authorization" in error.lower().replace("_", "").replace(" ", "")


@pytest.mark.long
def test_kafka_share_groups_shows_the_lag_that_the_leaders_know(secured, workers):
    def rows(arguments):
        output = secured.tool("alice", "consumer.group.ShareGroupCommand", f"--group {name} {arguments}")
        return sorted(line.split()[2:] for line in output.splitlines() if line.startswith(f"{name} "))

    name = next(_names)
    create(secured, name)
    send(secured, name, range(8))
    assert len(rows(f"--reset-offsets --topic {name} --to-earliest --execute")) == PARTITIONS
    assert rows("--describe") == [[str(index), "0", "2"] for index in range(PARTITIONS)]
    worker = workers.start("librdkafka", secured.login("alice"), name, name)
    worker.work(8)
    assert rows("--describe --state")[0][-2:] == ["Stable", "1"]
    worker.do("close")
    send(secured, name, range(4))
    wait_until(
        lambda: rows("--describe") == [[str(index), "2", "1"] for index in range(PARTITIONS)], 30, "the lag"
    )
