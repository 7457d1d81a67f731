"""The image and the compose files on a real Docker engine: one node, and each cluster with a node killed or cut off.

Skipped, with the reason, where there is no engine and none can be installed.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from confluent_kafka import Consumer, KafkaException, Producer
from tests.compat.deploy import chart
from tests.compat.deploy.docker_engine import BASE, IMAGE, DockerMissing, Engine, engine
from tests.support.clients import wire
from tests.support.clients.confluent import api
from tests.support.places import ROOT
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(1500)]

COMPOSE = ("-f", "deploy/compose.yaml", "-p", "odradek-test")
NETWORK = "odradek-test_default"
NODES = (1, 2, 3)
EXTERNAL = {1: 29092, 2: 39092, 3: 49092}
HTTP = {1: 19644, 2: 29644, 3: 39644}
WAIT_S = 60.0


@pytest.fixture(scope="module")
def docker() -> Iterator[Engine]:
    """An engine that has the image."""
    with contextlib.ExitStack() as stack:
        try:
            found = stack.enter_context(engine())
        except DockerMissing as error:
            pytest.skip(f"no containers here: {error}")
        yield found


@dataclass
class Container:
    """One node in a container, on ports of the host."""

    docker: Engine
    name: str
    port: int
    http_port: int

    @property
    def bootstrap(self) -> str:
        return f"localhost:{self.port}"

    def state(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.docker.run("inspect", self.name))[0]["State"]
        return found

    def logs(self) -> str:
        return self.docker.run("logs", self.name)


_names = itertools.count(1)


@pytest.fixture
def one(docker: Engine) -> Iterator[Callable[..., Container]]:
    """Starts a container of one node, to be advertised at a port of the host; arguments are those of `docker run`."""
    started: list[Container] = []

    def start(*arguments: str) -> Container:
        found = Container(docker, f"odradek-one-{next(_names)}", free_port(), free_port())
        started.append(found)
        ports = ("-p", f"{HOST}:{found.port}:{found.port}", "-p", f"{HOST}:{found.http_port}:9644")
        given = [argument.format(port=found.port) for argument in arguments]
        docker.run("run", "-d", "--name", found.name, *ports, *given, IMAGE)
        return found

    yield start
    for container in started:
        docker.run("rm", "-f", "-v", container.name, check=False)


def get(port: int, path: str) -> tuple[int, str]:
    """Status and body; status 0 where nobody answers."""
    connection = http.client.HTTPConnection(HOST, port, timeout=5)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)
    finally:
        connection.close()


def is_ready(port: int) -> bool:
    return get(port, "/healthz/ready")[0] == 200


def send(bootstrap: str, topic: str, values: range, timeout_s: float = WAIT_S) -> None:
    """All of them acknowledged by all in-sync replicas, in order."""
    failures: list[Any] = []
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "enable.idempotence": True,
            "acks": "all",
            "delivery.timeout.ms": int(timeout_s * 1000),
        }
    )
    for value in values:
        producer.produce(topic, str(value), partition=0, on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(timeout_s) == 0
    assert [error for error in failures if error is not None] == []
    assert len(failures) == len(values)


def read(bootstrap: str, topic: str, count: int) -> list[int]:
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": f"reader-{time.monotonic_ns()}",
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([topic])
    found: list[int] = []
    deadline = time.monotonic() + WAIT_S
    while len(found) < count and time.monotonic() < deadline:
        message = consumer.poll(0.2)
        if message is None:
            continue
        error = message.error()
        if error is None:
            value = message.value()
            assert value is not None
            found.append(int(value))
        elif not error.retriable():
            raise KafkaException(error)
    consumer.close()
    return found


# -- one node


ADVERTISED = ("-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port}")


def test_one_node_serves_the_host_and_ends_cleanly(one: Callable[..., Container], docker: Engine) -> None:
    node = one(*ADVERTISED, "--health-interval", "1s")
    wait_until(lambda: is_ready(node.http_port), WAIT_S, "ready")
    send(node.bootstrap, "t", range(100))
    assert read(node.bootstrap, "t", 100) == list(range(100))
    assert docker.run("exec", node.name, "id", "-u").strip() == "1000"
    assert "(compiled core)" in node.logs()
    assert get(node.http_port, "/")[0] == get(node.http_port, "/console/vendor/preact.js")[0] == 200
    wait_until(lambda: node.state()["Health"]["Status"] == "healthy", WAIT_S, "healthy")
    found = series(get(node.http_port, "/metrics")[1])
    assert found['kafka_topic_partition_current_offset{partition="0",topic="t"}'] == "100"
    docker.run("stop", node.name)
    assert node.state()["ExitCode"] == 0, node.logs()


def test_what_was_acknowledged_is_there_after_a_kill(one: Callable[..., Container], docker: Engine) -> None:
    node = one(*ADVERTISED)
    wait_until(lambda: is_ready(node.http_port), WAIT_S, "ready")
    send(node.bootstrap, "t", range(50))
    docker.run("kill", "--signal", "KILL", node.name)
    docker.run("start", node.name)
    wait_until(lambda: is_ready(node.http_port), WAIT_S, "ready again")
    send(node.bootstrap, "t", range(50, 60))
    assert read(node.bootstrap, "t", 60) == list(range(60))


def test_a_mounted_file_is_read_and_variables_win_over_it(
    one: Callable[..., Container], tmp_path: Path
) -> None:
    """As with the apache/kafka image: /mnt/shared/config/server.properties, then the environment."""
    (tmp_path / "server.properties").write_text(
        "process.roles=broker,controller\nnode.id=7\nnum.partitions=3\n"
        "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=7@localhost:9093\n"
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"
    )
    tmp_path.chmod(0o755)
    listeners = "KAFKA_LISTENERS=PLAINTEXT://:{port},CONTROLLER://:9093"
    mounted = ("-v", f"{tmp_path}:/mnt/shared/config:ro")
    node = one(*mounted, "-e", listeners, *ADVERTISED, "-e", "KAFKA_NUM_PARTITIONS=5")
    wait_until(lambda: is_ready(node.http_port), WAIT_S, "ready")
    send(node.bootstrap, "t", range(3))
    with wire.Connection(HOST, node.port) as connection:
        brokers, topics = wire.metadata(connection, ["t"])
    assert [broker.node_id for broker in brokers] == [7]
    assert len(topics[0].partitions) == 5


def test_other_verbs_and_wrong_settings(docker: Engine) -> None:
    assert docker.run("run", "--rm", IMAGE, "--version").startswith("odradek ")
    refused = docker.run("run", "--rm", "-e", "KAFKA_NUM_PARTITIONS=none", IMAGE, check=False)
    assert "num.partitions" in refused


def test_the_image_has_the_extra_for_buckets(docker: Engine) -> None:
    docker.run("run", "--rm", "--network", "none", IMAGE, "/opt/odradek/bin/python", "-c", "import obstore")


# -- three nodes


class Three:
    """The nodes of the compose file."""

    def __init__(self, docker: Engine) -> None:
        self.docker = docker

    def compose(self, *arguments: str) -> str:
        return self.docker.compose(*COMPOSE, *arguments)

    def container(self, node: int) -> str:
        return self.compose("ps", "-a", "-q", f"odradek-{node}").strip()

    def view(self, node: int) -> wire.ClusterView:
        """What a node tells the host."""
        with wire.Connection(HOST, EXTERNAL[node]) as connection:
            return wire.cluster_view(connection, ["t"])

    def partition(self, node: int) -> wire.Replicated | None:
        return next(iter(self.view(node).topics.get("t", [])), None)

    def seen_inside(self, node: int) -> set[str]:
        """The addresses that a node tells a container of its network."""
        look = (
            "from tests.support.clients import wire\n"
            f"with wire.Connection('odradek-{node}', 19092) as connection:\n"
            "    for broker in wire.cluster_view(connection, []).brokers:\n"
            "        print(broker.host, broker.port, sep=':')\n"
        )
        network = ("--network", NETWORK)
        repository = ("-v", f"{ROOT / 'tests'}:/repo/tests:ro", "-w", "/repo")
        python = ("--entrypoint", "/opt/odradek/bin/python", IMAGE)
        return set(self.docker.run("run", "--rm", *network, *repository, *python, "-c", look).split())


@pytest.fixture
def three(docker: Engine) -> Iterator[Three]:
    """The compose file, up; without a trace afterwards."""
    nodes = Three(docker)
    try:
        nodes.compose("up", "-d", "--no-build")
        wait_until(lambda: all(is_ready(port) for port in HTTP.values()), WAIT_S, "three nodes ready")
        yield nodes
    finally:
        sys.stdout.write(nodes.compose("logs", "--no-color", "--tail", "60"))  # shown where the test failed
        nodes.compose("down", "-v", "-t", "20")


def test_three_nodes_survive_a_kill(three: Three, docker: Engine) -> None:
    outside = {f"localhost:{port}" for port in EXTERNAL.values()}
    inside = {f"odradek-{node}:19092" for node in NODES}
    for node in NODES:
        brokers = three.view(node).brokers
        assert {f"{broker.host}:{broker.port}" for broker in brokers} == outside
        assert three.seen_inside(node) == inside
    bootstrap = ",".join(sorted(outside))
    create_topic(bootstrap, "t")
    send(bootstrap, "t", range(100))
    partition = three.partition(1)
    assert partition is not None
    assert sorted(partition.isr) == sorted(NODES)
    killed = partition.leader
    survivor = next(node for node in NODES if node != killed)
    docker.run("kill", "--signal", "KILL", three.container(killed))
    send(bootstrap, "t", range(100, 200))
    after = three.partition(survivor)
    assert after is not None
    assert after.leader in NODES and after.leader != killed
    docker.run("start", three.container(killed))

    def is_whole() -> bool:
        found = three.partition(survivor)
        return found is not None and sorted(found.isr) == sorted(NODES)

    wait_until(is_whole, WAIT_S, "the killed node is in sync again")
    wait_until(lambda: is_ready(HTTP[killed]), WAIT_S, "and ready")
    assert read(bootstrap, "t", 200) == list(range(200))


def create_topic(bootstrap: str, topic: str) -> None:
    """One partition, on every node."""
    client = api.AdminClient({"bootstrap.servers": bootstrap})
    for future in client.create_topics([api.NewTopic(topic, 1, len(NODES))]).values():
        future.result(WAIT_S)


def series(text: str) -> dict[str, str]:
    return dict(line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))


# -- a node that is cut off

CLIENTS = ("kafka", "celery", "python")
TOPICS = ["t", "amqp.celery", "jobs"]
MOVE_S = 180.0
"""With its defaults, librdkafka waits a minute for a response."""


class SteadyClients:
    """The programs of `steady_clients`, each in a container on the network of the nodes."""

    def __init__(self, docker: Engine) -> None:
        self._docker = docker
        self._names: list[str] = []

    def start(self, name: str, nodes: list[int], *command: str) -> None:
        program = Path(__file__).with_name("steady_clients.py")
        options = ["--name", name, "--network", NETWORK, "--no-healthcheck", "--entrypoint", command[0]]
        options += ["-v", f"{program}:/app/{program.name}:ro"]
        options += ["-v", f"{sysconfig.get_path('purelib')}:/packages:ro", "-e", "PYTHONPATH=/app:/packages"]
        options += ["-e", "NODES=" + " ".join(f"odradek-{node}" for node in nodes)]
        self._names.append(name)
        self._docker.run("run", "-d", *options, IMAGE, *command[1:])

    def close(self) -> None:
        for name in self._names:
            lines = self._docker.run("logs", "-t", name, check=False).splitlines(keepends=True)
            others = [line for line in lines if not re.search(r" (sent|got) \w+ \d+ at ", line)]
            sys.stdout.write(f"== {name}\n{''.join(others[-60:])}")  # shown where the test failed
            self._docker.run("rm", "-f", "-v", name, check=False)

    def times(self, verb: str, client: str) -> dict[int, float]:
        """When each number was first `sent` or `got`."""
        log = self._docker.run("logs", "senders" if verb == "sent" else client)
        found = re.findall(rf"{verb} {client} (\d+) at (\S+)\n", log)
        return {int(number): float(at) for number, at in reversed(found)}

    def await_new_messages(self) -> None:
        """Waits until each client has got a message whose sending began after this call."""
        under_way = {client: max(self.times("sent", client), default=0) + 1 for client in CLIENTS}

        def stuck() -> list[str]:
            return [one for one in CLIENTS if max(self.times("got", one), default=0) <= under_way[one]]

        wait_until(lambda: not stuck(), MOVE_S, lambda: f"new messages for {stuck()}")

    def await_all_acknowledged(self, client: str) -> None:
        acknowledged = self.times("sent", client).keys()

        def missing() -> list[int]:
            return sorted(acknowledged - self.times("got", client).keys())

        wait_until(lambda: not missing(), MOVE_S, lambda: f"{client} gets {missing()}")

    def gap_since(self, moment: float, verb: str, client: str) -> float:
        times = sorted(self.times(verb, client).values())
        return max(later - earlier for earlier, later in itertools.pairwise(times) if later > moment)


def partitions_at(node: int) -> list[wire.Replicated]:
    with wire.Connection(HOST, EXTERNAL[node]) as connection:
        return [part for parts in wire.cluster_view(connection, TOPICS).topics.values() for part in parts]


def coordinator_of(group: str) -> int | None:
    with wire.Connection(HOST, EXTERNAL[1]) as connection:
        node = wire.coordinator(connection, group)
    return node if node in NODES else None


def address_of(docker: Engine, container: str) -> str:
    return json.loads(docker.run("inspect", container))[0]["NetworkSettings"]["Networks"][NETWORK][
        "IPAddress"
    ]


def test_three_kinds_of_clients_go_on_while_their_node_is_cut_off(three: Three, docker: Engine) -> None:
    """The node leads the data of all three, and coordinates the consumer's group. It returns at another address."""

    def must(*arguments: str) -> None:
        done = odradek(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr

    def await_in_sync() -> None:
        wait_until(lambda: [len(one.isr) for one in partitions_at(others[0])] == [3] * len(TOPICS), MOVE_S)

    wait_until(lambda: odradek("cluster", "health").returncode == 0, WAIT_S, "healthy")
    victim = wait_until(lambda: coordinator_of("readers"), WAIT_S)
    others = [node for node in NODES if node != victim]
    victim_first = [victim, *others]
    must("topic", "create", "t", "jobs", "-a", ",".join(map(str, victim_first)))
    must("queue", "create", "jobs")
    container = three.container(victim)
    with contextlib.closing(SteadyClients(docker)) as clients:
        clients.start("kafka", victim_first, "python3", "-m", "steady_clients", "consume")
        clients.start(
            "celery", victim_first, "python3", "-m", "celery", "-A", "steady_clients", "worker", "-c1"
        )
        clients.start("python", victim_first, "odradek", "worker", "steady_clients:worker")
        await_in_sync()  # the node at which the Celery worker declares its queue becomes the leader
        clients.start("senders", [*others, victim], "python3", "-m", "steady_clients", "send")
        clients.await_new_messages()
        assert {partition.leader for partition in partitions_at(others[0])} == {victim}
        old_address = address_of(docker, container)

        cut_at = time.time()
        docker.run("network", "disconnect", NETWORK, container)
        clients.await_new_messages()
        for verb, client in itertools.product(("sent", "got"), CLIENTS):
            sys.stdout.write(f"gap of {client}, {verb}: {clients.gap_since(cut_at, verb, client):.1f} s\n")

        clients.start("takes-the-address", [], "sleep", "infinity")
        docker.run("network", "connect", "--alias", f"odradek-{victim}", NETWORK, container)
        assert address_of(docker, container) != old_address
        await_in_sync()
        wait_until(lambda: odradek("cluster", "health").returncode == 0, MOVE_S, "healthy again")
        clients.await_new_messages()
        for client in CLIENTS:
            clients.await_all_acknowledged(client)


# -- the other compose files


@contextlib.contextmanager
def up(docker: Engine, *files: str, **environ: str) -> Iterator[Callable[..., str]]:
    """Starts the services of `files`, and gives a function that runs Compose on them."""

    def compose(*arguments: str) -> str:
        return docker.compose(*(f"--file={file}" for file in files), *arguments, **environ)

    try:
        compose("up", "-d", "--no-build", "--wait")
        yield compose
    finally:
        sys.stdout.write(compose("logs", "--no-color", "--tail", "40"))  # shown where the test failed
        compose("down", "-v", "-t", "20")


def odradek(*arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
    """The command on the host, with the published ports of all three brokers."""
    command = [str(Path(sys.executable).with_name("odradek")), *arguments]
    command += ["-s", "localhost:50051,localhost:50052,localhost:50053"]
    environ = {"PATH": os.environ["PATH"], "ODRADEK_CONFIG": os.devnull}
    return subprocess.run(command, input=text, env=environ, capture_output=True, text=True, timeout=90)


def assert_nothing_is_lost(compose: Callable[..., str], killed: list[str], *login: str) -> None:
    """Writes before and after `killed` are killed, replaces all containers, and reads."""

    def must(*arguments: str, text: str = "") -> str:
        done = odradek(*arguments, *login, text=text)
        assert done.returncode == 0, done.stderr
        return done.stdout

    must("topic", "create", "t", "--partitions", "6")
    lines = [f"{number}\n" for number in range(200)]
    must("produce", "t", text="".join(lines[:100]))
    wait_until(lambda: odradek("cluster", "health", *login).returncode == 0, WAIT_S, "healthy")
    compose("kill", *killed)
    must("produce", "t", text="".join(lines[100:]))
    compose("down")
    compose("up", "-d", "--no-build", "--wait")
    wait_until(lambda: odradek("cluster", "health", *login).returncode == 0, WAIT_S, "healthy again")
    assert sorted(must("consume", "t", "-e").splitlines(keepends=True)) == sorted(lines)


def test_separate_roles(docker: Engine) -> None:
    with up(docker, "deploy/compose.roles.yaml") as compose:
        send("localhost:29092", "kafka", range(10))
        assert read("localhost:49092", "kafka", 10) == list(range(10))
        assert_nothing_is_lost(compose, ["controller-1", "broker-1"])


def test_the_secured_cluster_and_a_new_certificate(docker: Engine, tmp_path: Path) -> None:
    def certificate() -> str:
        return ssl.get_server_certificate((HOST, EXTERNAL[1]))

    with up(docker, "deploy/compose.secure.yaml") as compose:
        for name in ("ca.pem", "admin.password"):
            compose("cp", f"odradek-1:/etc/kafka/secrets/{name}", str(tmp_path))
        trust = ("--tls-ca", f"{tmp_path}/ca.pem")
        assert odradek("topic", "list", *trust).returncode == 6
        before = certificate()
        compose("run", "--rm", "secrets", "/bin/rm", "/etc/kafka/secrets/odradek-1.pem")
        compose("run", "--rm", "secrets")
        wait_until(lambda: certificate() != before, WAIT_S, "a new certificate")
        login = ("--username", "admin", "--password-file", f"{tmp_path}/admin.password")
        assert_nothing_is_lost(compose, ["odradek-1"], *trust, *login)


EACH_FILE = pytest.mark.parametrize("file", ["compose.yaml", "compose.roles.yaml", "compose.secure.yaml"])
SECRETS = "/etc/kafka/secrets"


def login_for(file: str, folder: str) -> list[str]:
    flags = [
        "--tls-ca",
        f"{folder}/ca.pem",
        "--username",
        "admin",
        "--password-file",
        f"{folder}/admin.password",
    ]
    return flags if "secure" in file else []


@EACH_FILE
def test_containers_reach_all_leaders(docker: Engine, file: str) -> None:
    broker, login = "broker" if "roles" in file else "odradek", " ".join(login_for(file, SECRETS))
    with up(docker, f"deploy/{file}") as compose:
        node = compose("ps", "-q", f"{broker}-2").strip()
        (network,) = json.loads(docker.run("inspect", node))[0]["NetworkSettings"]["Networks"]
        beside = f"--network {network} --volumes-from {node}:ro -e ODRADEK_SERVER={broker}-3:50051"
        places = {"inside": ("exec", node), "beside": ("run", "--rm", *beside.split(), IMAGE)}
        for topic, place in places.items():
            script = f"""
                odradek topic create {topic} --partitions 3 {login}
                for partition in 0 1 2; do echo hello | odradek produce {topic} --partition $partition {login}; done
                odradek consume {topic} -e {login}
                odradek doctor --watch 0 {login} || [ $? = 5 ]  # only warnings
            """
            assert docker.run(*place, "sh", "-ec", script).count("hello\n") == 3


@EACH_FILE
def test_writes_go_on_during_the_upgrade_of_the_manual(docker: Engine, file: str, tmp_path: Path) -> None:
    """A throttle stands for a backlog. It ends only when the recipe waits before the second broker."""
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "deploy" / "README.md").read_text(), re.DOTALL)
    (loop,) = (one for one in blocks if one.startswith("upgrade() {"))
    (call,) = (one for one in blocks if "\nupgrade " in one and f"deploy/{file}" in one)
    noting_sleep = f'sleep() {{ touch "{tmp_path}/$node"; command sleep $1; }}\n'
    recipe = noting_sleep + loop.replace("compose build", ":") + call
    second, rate = "broker-2" if "roles" in file else "odradek-2", "follower.replication.throttled.rate"
    docker.run("tag", IMAGE, "odradek:next")

    def must(*arguments: str, text: str = "") -> str:
        done = odradek(*arguments, *login_for(file, f"{tmp_path}/secrets"), text=text)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with up(docker, f"deploy/{file}") as compose, ThreadPoolExecutor() as pool:
        compose("cp", f"{second}:{SECRETS}", str(tmp_path))
        must("topic", "create", "t", "--partitions", "1", "-c", "follower.replication.throttled.replicas=*")
        must("config", "set", "node:1", f"{rate}=1")
        upgrade = pool.submit(docker.script, recipe, ODRADEK_IMAGE="odradek:next")
        written, is_throttled = 0, True
        while not upgrade.done():
            must("produce", "t", text=f"{os.urandom(5000).hex()}\n")
            written += 1
            if is_throttled and (tmp_path / second).exists():
                must("config", "set", "node:1", f"{rate}={10**9}")
                is_throttled = False
        sys.stdout.write(upgrade.result())
        assert not is_throttled
        assert set(compose("ps", "--format", "{{.Image}}").split()) == {"odradek:next"}
        assert must("consume", "t", "-e").count("\n") == written


@EACH_FILE
def test_compose_builds_the_image(docker: Engine, file: str) -> None:
    image = f"odradek:{file}"
    build = ("build", "--build-arg", "PIP_NO_INDEX=1")
    docker.compose("-f", f"deploy/{file}", *build, BASE=BASE, ODRADEK_IMAGE=image, DOCKER_BUILDKIT="0")
    assert docker.run("run", "--rm", image, "--version").startswith("odradek ")


def test_prometheus_scrapes_the_cluster_while_a_node_is_down(docker: Engine, tmp_path: Path) -> None:
    """Its image is made of the installed program, with the paths of prom/prometheus. Grafana does not start."""
    if (program := shutil.which("prometheus")) is None:
        pytest.skip("prometheus is not installed")
    shutil.copy(program, tmp_path)
    (tmp_path / "Dockerfile").write_text(f"""
        FROM {BASE}
        COPY prometheus /usr/bin/
        RUN install -d -o nobody /prometheus
        USER nobody
        CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    """)
    docker.run("build", "-t", "prometheus:test", str(tmp_path))
    (tmp_path / "override.yaml").write_text("services: {grafana: {profiles: [unused]}}")
    files = ("deploy/compose.yaml", "deploy/monitoring/compose.yaml", f"{tmp_path}/override.yaml")

    def values(query: str) -> list[str]:
        status, body = get(9090, f"/api/v1/query?query={query}")
        return sorted(one["value"][1] for one in json.loads(body)["data"]["result"]) if status == 200 else []

    with up(docker, *files, PROMETHEUS_IMAGE="prometheus:test") as compose:
        wait_until(lambda: values("up") == ["1"] * 4, WAIT_S, "four targets")
        assert "OdradekBrokerDown" in get(9090, "/api/v1/rules")[1]
        compose("kill", "odradek-1")
        wait_until(lambda: values("kafka_brokers") == ["2"], WAIT_S, "the cluster's series from another node")


def test_the_pods_of_the_chart_run_in_the_image_without_privileges(docker: Engine, tmp_path: Path) -> None:
    objects = chart.rendered(chart.SECURED)
    recovery = objects["ConfigMap", "odradek-recovery"].get("data", {})
    data = chart.make_secrets(tmp_path / "secrets") | {"odradek-recovery": recovery}
    services = {}
    for name, pod in chart.pods_of(objects).items():
        (container,) = pod["spec"]["containers"]
        user = pod["spec"]["securityContext"]
        context = container["securityContext"]
        variables = chart.variables_of(name, pod)
        services[name] = chart.service_of(name, pod, data, tmp_path) | {
            "image": IMAGE,
            # Unlike a service in a namespace, a container has its own /tmp, so the chart's command runs unchanged.
            "entrypoint": [chart.expand(part, variables) for part in container["command"]],
            "user": f"{user['runAsUser']}:{user['runAsGroup']}",
            "read_only": context["readOnlyRootFilesystem"],
            "cap_drop": context["capabilities"]["drop"],
            "tmpfs": ["/tmp"],
            "networks": {"default": {"aliases": [f"{name}.{chart.DOMAIN}"]}},
        }
        os.chown(tmp_path / name / "data", 0, user["fsGroup"])
        (tmp_path / name / "data").chmod(0o2775)
    (tmp_path / "pods.yaml").write_text(yaml.dump({"name": "pods", "services": services}).replace("$", "$$"))
    with up(docker, f"{tmp_path}/pods.yaml") as compose:
        command = ("exec", "-T", "odradek-0", "sh", "-ec")
        compose(*command, "echo hello | odradek produce greetings")
        compose("down")  # the new containers get their addresses in any order
        compose("up", "-d", "--wait")
        assert compose(*command, "odradek consume greetings -e") == "hello\n"
