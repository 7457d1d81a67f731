"""Real nodes with an AMQP listener, and a virtual host for each test."""

import contextlib
import itertools

import pytest
from tests.support.processes.hosts import Host
from tests.support.processes.servers import HOST, free_port

from odradek.client.cli import exits
from odradek.node.cli import main

_numbers = itertools.count(1)


def pytest_configure(config):
    # Existing programs use it, and so does Dramatiq.
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated:DeprecationWarning")


class AmqpNode(Host):
    """One node with an AMQP listener, whose port stays over restarts. Other settings have their defaults."""

    def __init__(self, folder, properties=None):
        self.amqp_port = free_port()
        listener = {"odradek.amqp.listener": f"{HOST}:{self.amqp_port}"}
        super().__init__(folder, listener | (properties or {}))

    def url(self, virtual_host="%2F"):
        return f"amqp://guest:guest@{HOST}:{self.amqp_port}/{virtual_host}"


@pytest.fixture(scope="session")
def amqp_node(tmp_path_factory):
    """One node for all tests that leave it running."""
    with AmqpNode(tmp_path_factory.mktemp("amqp")) as node:
        node.start()
        yield node
        assert node.process.poll() is None, f"the node ended during the tests\n{node.log_tail()}"


@pytest.fixture
def amqp_url(amqp_node):
    """The URL of an empty virtual host on the shared node."""
    return amqp_node.url(f"test{next(_numbers)}")


@pytest.fixture
def start_amqp_node(tmp_path_factory):
    """Starts nodes for one test, which may kill and restart them: `start_amqp_node({"setting": "value"})`."""
    with contextlib.ExitStack() as nodes:

        def start(properties=None):
            node = nodes.enter_context(AmqpNode(tmp_path_factory.mktemp("amqp"), properties))
            node.start()
            return node

        yield start


@pytest.fixture
def backup(tmp_path, monkeypatch, capsys):
    """`backup(broker, "restore --topic t")` must end with `code`, and returns what the command has said."""
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))

    def run(broker, line, code=exits.OK):
        verb, *more = line.split()
        ended = main(["backup", verb, str(tmp_path / "saved"), *more, "-s", broker.grpc_servers])
        said = "".join(capsys.readouterr())
        assert ended == code, said
        return said

    return run
