"""Consumer and streams groups with librdkafka, Java, franz-go and Kafka's tools, on each form of cluster with ACLs.

Alice may use only the groups and topics whose names begin with `alice`.
"""

import contextlib
import itertools
import re
import time
from http.client import HTTPConnection

import pytest
from confluent_kafka import ConsumerGroupType, KafkaError
from confluent_kafka.admin import (
    AclBinding,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)
from tests.compat.cluster.with_acls import FORMS, Secured, allow, jaas, results
from tests.support.clients import toolchains
from tests.support.clients.members import (
    NEW,
    Member,
    Observed,
    described,
    read_by,
    send,
    serve,
    serve_for,
    settle,
)
from tests.support.processes.presets import QUICK_GROUPS
from tests.support.processes.programs import Program, wait_for
from tests.support.processes.servers import HOST, free_port
from tests.support.security.logins import basic
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import kafka_classpath

pytestmark = pytest.mark.timeout(900)
PARTITIONS = 6
OTHER_CLIENTS = [pytest.param(name, marks=pytest.mark.long) for name in ("java", "franz-go")]
CONSUMER_GROUPS, STREAMS_GROUPS = "consumer.group.ConsumerGroupCommand", "streams.StreamsGroupCommand"
_names = (f"alice{number}x" for number in itertools.count())


class ProgramMember(Observed):
    """Follows the output of Member.java or go/member."""

    def __init__(self, program):
        super().__init__()
        self._program, self._seen = program, 0
        program.start()

    def step(self):
        self._program.check()
        time.sleep(0.02)
        self._follow()

    def _follow(self):
        for event, *words in map(str.split, self._program.said()[self._seen :]):
            self._seen += 1
            if event == "read":
                self.read.append(int(*words))
            elif event == "error":
                self.errors.append(" ".join(words))
            elif event != "closed":
                self.note(
                    event, [(topic, int(index)) for topic, index in (one.rsplit("-", 1) for one in words)]
                )

    def close(self):
        self._program.tell("close")
        wait_for(lambda: "closed" in self._program.said(), "the end of a member")
        self._follow()


@pytest.fixture(
    scope="module",
    params=[pytest.param(form, marks=[] if form == "one node" else pytest.mark.long) for form in FORMS],
)
def secured(request, tmp_path_factory):
    with FORMS[request.param](tmp_path_factory.mktemp("cluster")) as cluster:
        for server in cluster.nodes.values():
            server.configure(QUICK_GROUPS | {"odradek.http.listener": f"{HOST}:{free_port()}"})
        secured = Secured(cluster)
        acls = [
            AclBinding(kind, "alice", "PREFIXED", "User:alice", "*", "ALL", "ALLOW")
            for kind in ("TOPIC", "GROUP")
        ]
        results(secured.admin.create_acls(acls))
        yield secured


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    toolchains.kafka_tool("org.apache.kafka.tools.TopicCommand", "--version")  # skips without the jars
    return toolchains.java_with("Member.java", tmp_path_factory.mktemp("classes"), kafka_classpath())


@pytest.fixture
def join(secured, request, tmp_path):
    """(client, group, pattern, user) -> a new member."""

    def join(client, group, pattern, user="alice"):
        if client == "librdkafka":
            member = Member(secured, group, pattern, NEW | secured.login(user))
            running.callback(member.close)
            return member
        if client == "java":
            command = [*request.getfixturevalue("java"), "Member", secured.java_login(user)]
        else:
            program = toolchains.go_program("member", "./member")
            command = [str(program), secured.bootstrap, user, f"{user}-secret"]
        log = tmp_path / f"{next(_names)}.log"
        return ProgramMember(running.enter_context(Program([*command, group, pattern], log)))

    with contextlib.ExitStack() as running:
        yield join


def create(secured, *topics):
    results(secured.admin.create_topics([NewTopic(name, PARTITIONS, secured.brokers) for name in topics]))


def rows(output, group):
    return [line.split() for line in output.splitlines() if line.startswith(f"{group} ")]


@pytest.mark.parametrize("client", ["librdkafka", *OTHER_CLIENTS])
def test_members_share_the_topics_of_a_pattern_that_they_may_see(secured, join, client):
    def write_and_read(topic, numbers):
        send(secured, topic, numbers, PARTITIONS, secured.login("admin"))
        serve(members, lambda: len(read_by([one, two])) >= numbers.stop)

    name = next(_names)
    create(secured, name, f"hidden-{name}")
    members = one, two = [join(client, name, f"^.*{name}.*") for _ in range(2)]
    settle(members, PARTITIONS)
    assert described(secured.admin, name).type == ConsumerGroupType.CONSUMER
    write_and_read(name, range(60))
    create(secured, f"{name}-later")
    settle(members, 2 * PARTITIONS)
    write_and_read(f"{name}-later", range(60, 120))
    two.revoked.clear()
    members.pop(0).close()
    settle(members, 2 * PARTITIONS)
    write_and_read(name, range(120, 180))
    assert {topic for topic, _ in two.owned} == {name, f"{name}-later"}
    assert read_by([one, two]) == list(range(180))
    assert two.revoked == two.lost == one.lost == one.errors == two.errors == []


def test_a_member_needs_the_permission_for_its_group(secured, join):
    member = join("librdkafka", "of-another", next(_names))
    serve([member], lambda: member.errors)
    assert member.errors[0] == KafkaError.GROUP_AUTHORIZATION_FAILED


@pytest.mark.long
@pytest.mark.parametrize("client", ["librdkafka", *OTHER_CLIENTS])
def test_a_member_keeps_the_groups_heartbeat_interval_also_while_it_waits(secured, join, client):
    def heartbeats():
        count = 0
        for node in secured.cluster.running:
            address = secured.cluster.nodes[node].properties["odradek.http.listener"]
            with contextlib.closing(HTTPConnection(address, timeout=30)) as connection:
                connection.request(
                    "GET", "/metrics", headers={"authorization": basic("admin", "admin-secret")}
                )
                page = connection.getresponse().read().decode()
            count += sum(
                map(int, re.findall(r'_requests_total{request="ConsumerGroupHeartbeat"} (\d+)', page))
            )
        return count

    def per_second():
        began, before = time.monotonic(), heartbeats()
        serve_for([waiter], 4)
        rate = (heartbeats() - before) / (time.monotonic() - began)
        assert rate < 1.6
        return rate

    name = next(_names)
    create(secured, name)
    interval = ConfigEntry(
        "consumer.heartbeat.interval.ms", "2000", incremental_operation=AlterConfigOpType.SET
    )
    results(
        secured.admin.incremental_alter_configs(
            [ConfigResource(ResourceType.GROUP, name, incremental_configs=[interval])]
        )
    )
    holder = join("librdkafka", name, name, "admin")
    settle([holder], PARTITIONS)
    waiter = join(client, name, f"^{name}")
    # The holder is not served, so it gives nothing up. Its heartbeats are counted too.
    serve([waiter], lambda: len(described(secured.admin, name).members) == 2)
    wait_until(lambda: per_second() > 0.6)  # a stall can only lower the rate, so a low one is measured again
    assert not waiter.owned
    settle([holder, waiter], PARTITIONS)
    serve_for([holder, waiter], 1)
    wait_until(lambda: per_second() > 0)
    assert waiter.revoked == waiter.lost == waiter.errors == []


@pytest.mark.long
@pytest.mark.parametrize(
    ("secured", "client"),
    [
        pytest.param(form, client, marks=pytest.mark.ci if (form, client) == ("three nodes", "java") else [])
        for form in FORMS
        for client in ("java", "franz-go")
    ],
    indirect=["secured"],
)
def test_members_keep_their_partitions_while_all_nodes_restart(secured, join, client):
    name = next(_names)
    create(secured, name)
    members = [join(client, name, name) for _ in range(2)]
    settle(members, PARTITIONS)
    for member in members:
        member.revoked.clear()
    secured.cluster.kill_all()
    secured.cluster.start()
    send(secured, name, range(60), PARTITIONS, secured.login("admin"))
    serve(members, lambda: len(read_by(members)) >= 60)
    assert read_by(members) == list(range(60))
    assert not any(member.revoked or member.lost for member in members)
    members.pop().close()
    settle(members, PARTITIONS)


@pytest.mark.long
def test_kafka_consumer_groups_and_kafka_groups(secured, join):
    def tool(arguments):
        return rows(secured.tool("alice", CONSUMER_GROUPS, arguments), name)

    name = next(_names)
    create(secured, name)
    send(secured, name, range(60), PARTITIONS, secured.login("admin"))
    member = join("librdkafka", name, name)
    serve([member], lambda: len(member.read) == 60)
    member.client.commit(asynchronous=False)
    assert tool("--list --type consumer --state stable") == [[name, "Consumer", "Stable"]]
    assert rows(secured.tool("alice", "GroupsCommand", "--list"), name) == [[name, "Consumer", "consumer"]]
    assignment = f"{name}:0,1,2,3,4,5"
    assert tool(f"--describe --group {name} --members --verbose") == [
        [name, member.client.memberid(), "/127.0.0.1", "rdkafka", "6", "2", assignment, "2", assignment]
    ]
    (state,) = tool(f"--describe --group {name} --state --verbose")
    assert state[3:] == ["uniform", "Stable", "2", "2", "1"]
    member.close()
    assert len(tool(f"--reset-offsets --group {name} --topic {name} --to-offset 4 --execute")) == PARTITIONS
    assert [row[3:6] for row in tool(f"--describe --group {name}")] == [["4", "10", "6"]] * PARTITIONS
    tool(f"--delete --group {name}")
    assert tool("--list --type") == []


@pytest.mark.long
def test_kafka_streams_groups(secured, tmp_path):
    def tool(arguments):
        return rows(secured.tool("admin", STREAMS_GROUPS, arguments), name)

    def topics():
        return {topic for topic in secured.admin.list_topics(timeout=60).topics if topic.startswith(name)}

    name = next(_names)
    create(secured, "lines", "counts")
    acls = [("lines", "READ"), ("counts", "WRITE")]
    results(secured.admin.create_acls([allow("TOPIC", topic, "alice", what) for topic, what in acls]))
    send(secured, "lines", range(60), PARTITIONS, secured.login("admin"))
    settings = {
        "application.id": name,
        "group.protocol": "streams",
        "bootstrap.servers": secured.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f"{jaas('alice')};",
        "state.dir": tmp_path / "state",
        "commit.interval.ms": 100,
    }
    command = [*toolchains.word_count(tmp_path / "classes"), *(f"{k}={v}" for k, v in settings.items())]
    counts = Member(secured, name + "-reader", "counts", NEW | secured.login("admin"))
    with Program(command, tmp_path / "streams.log") as program:
        program.start()
        wait_for(lambda: bool(counts.client.poll(0.1)), "a count", program)
        counts.close()
        assert topics() == {f"{name}-words-changelog", f"{name}-words-repartition"}
        assert tool("--list --state") == [[name, "Stable"]]
        assert rows(secured.tool("alice", "GroupsCommand", "--list"), name) == [[name, "Streams", "streams"]]
        (member,) = tool(f"--describe --group {name} --members --verbose")
        assert "ACTIVE: 0:[0,1,2,3,4,5]; 1:[0,1,2,3,4,5];" in " ".join(member)
        lags = {(row[1], row[3]) for row in tool(f"--describe --group {name}")}
        assert lags == {("lines", "0"), (f"{name}-words-repartition", "0")}
    wait_for(lambda: "Empty" in tool(f"--describe --group {name} --state")[0], "the end of the session")
    reset = tool(f"--reset-offsets --group {name} --input-topic lines --to-offset 4 --execute")
    assert [row[3] for row in reset] == ["4"] * PARTITIONS
    tool(f"--delete --group {name} --delete-all-internal-topics")
    assert tool("--list --state") == []
    wait_for(lambda: not topics(), "the deletion of the internal topics")
