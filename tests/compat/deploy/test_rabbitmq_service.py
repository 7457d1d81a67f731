"""The manual's replacement of a RabbitMQ service, with a Celery worker and Flower, on a real Docker engine."""

import contextlib
import json
import re
import sys
from urllib.request import ProxyHandler, build_opener

import pika
import pytest
import yaml
from tests.compat.deploy.docker_engine import BASE, IMAGE, DockerMissing, engine
from tests.support.clients import toolchains
from tests.support.places import ROOT
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(1500)]

TASKS = """
from celery import Celery

app = Celery("tasks", broker="amqp://shop:shop-secret@rabbitmq/shop", backend="rpc://")
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task
def add(a, b):
    return a + b
"""
DEFINITIONS = {
    "rabbit_version": "4.2.5",
    "users": [{"name": "shop", "password_hash": "c2FsdGhhc2g=", "tags": ["administrator"]}],
    "vhosts": [{"name": "shop"}],
    "permissions": [{"user": "shop", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
    "queues": [{"name": "failed", "vhost": "shop", "durable": True, "auto_delete": False, "arguments": {}}],
    "policies": [
        {
            "name": "short",
            "vhost": "shop",
            "pattern": "^celery$",
            "apply-to": "queues",
            "definition": {"max-length": 2, "dead-letter-exchange": "", "dead-letter-routing-key": "failed"},
        }
    ],
}
LOGINS = "KAFKA_ADVERTISED_LISTENERS", "KAFKA_SASL_ENABLED_MECHANISMS", "KAFKA_ODRADEK_SCRAM_USERS"
MANUAL = (ROOT / "deploy" / "README.md").read_text().partition("## Replace a RabbitMQ image")[2]


@pytest.fixture(scope="module")
def packages():
    (folder,) = toolchains.flower_environment().glob("lib/*/site-packages")
    return folder.resolve()


@pytest.fixture(scope="module")
def docker(packages):
    """Comes after `packages`, because the engine's network reaches no index."""
    with contextlib.ExitStack() as stack:
        try:
            found = stack.enter_context(engine())
        except DockerMissing as error:
            pytest.skip(f"no containers here: {error}")
        found.run("tag", IMAGE, "odradek")
        yield found


def write_project(folder, packages, has_logins):
    broker = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", MANUAL, re.DOTALL)[0])
    if not has_logins:
        for name in LOGINS:
            del broker["rabbitmq"]["environment"][name]
        broker["rabbitmq"]["environment"]["KAFKA_ODRADEK_HTTP_API"] = "read-only"
    program = {
        "image": BASE,
        "volumes": [f"{packages}:/packages:ro", "./tasks.py:/app/tasks.py:ro"],
        "environment": {"PYTHONPATH": "/packages:/app", "FLOWER_UNAUTHENTICATED_API": "true"},
        "depends_on": {"rabbitmq": {"condition": "service_healthy"}},
    }
    celery = "python3 -m celery -A tasks"
    api = "http://shop:shop-secret@rabbitmq:15672/api/"
    worker = program | {"command": f"{celery} worker --pool solo"}
    flower = program | {"command": f"{celery} flower --broker-api={api}", "ports": [f"{HOST}:5555:5555"]}
    project = {"services": broker | {"worker": worker, "flower": flower}, "volumes": {"odradek-data": None}}
    (folder / "compose.yaml").write_text(yaml.safe_dump(project))
    (folder / "tasks.py").write_text(TASKS)
    (folder / "definitions.json").write_text(json.dumps(DEFINITIONS | ({} if has_logins else {"users": []})))


def lengths_in_flower():
    url = f"http://{HOST}:5555/api/queues/length"
    with contextlib.suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=10) as response:
        return {queue["name"]: queue["messages"] for queue in json.load(response)["active_queues"]}


def connect(password):
    return pika.BlockingConnection(pika.URLParameters(f"amqp://shop:{password}@{HOST}:5672/shop"))


def count(queue):
    with connect("shop-secret") as connection:
        return connection.channel().queue_declare(queue, passive=True).method.message_count


@pytest.mark.parametrize("has_logins", [True, False], ids=["logins", "open"])
def test_celery_and_flower_keep_their_urls(docker, packages, tmp_path, has_logins):
    write_project(tmp_path, packages, has_logins)
    file = str(tmp_path / "compose.yaml")

    def compose(*arguments):
        return docker.compose(*arguments, COMPOSE_FILE=file)

    def python(program):
        return compose("exec", "-T", "flower", "python3", "-c", f"from tasks import add\n{program}")

    try:
        compose("up", "-d", "--wait")
        assert count("failed") == 0
        assert python("print(add.delay(2, 3).get(timeout=60))").strip() == "5"

        compose("stop", "worker")
        python("for number in range(3): add.delay(number, 0)")
        wait_until(lambda: lengths_in_flower() == {"celery": 2}, 60, "the length in Flower")
        wait_until(lambda: count("failed") == 1, 60, "the dead letter of the policy")

        compose("kill", "rabbitmq")
        compose("up", "-d", "--wait", "rabbitmq")
        assert count("celery") == 2

        if has_logins:
            with pytest.raises(pika.exceptions.ProbableAuthenticationError):
                connect("wrong")
            command = re.findall(r"```sh\n(.*?)```", MANUAL, re.DOTALL)[0]
            assert "amqp-shop.celery" in docker.script(command, COMPOSE_FILE=file)
    finally:
        sys.stdout.write(compose("logs", "--no-color", "--tail", "40"))  # shown where the test failed
        compose("down", "-v", "-t", "5")
