"""A node of one's own beside the test, and the command as a function."""

from __future__ import annotations

import socket
import uuid
from dataclasses import dataclass
from functools import cache

import pytest

from odradek.client.connecting import defaults
from odradek.node import cli
from odradek.testing import BrokerThread

_shared_parser = cache(cli._parser)  # building it takes most of the time of a short command


@dataclass(frozen=True)
class Outcome:
    code: int
    out: str
    err: str


@pytest.fixture(scope="session")
def server():
    """One node for all tests."""
    with BrokerThread(settings={"num.partitions": 2}, grpc=True) as broker:
        yield broker.grpc_servers


@pytest.fixture
def no_names(monkeypatch):
    """No host name can be resolved, and no name server is asked."""

    def fail(host, *_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)


@pytest.fixture(autouse=True)
def profiles_file(tmp_path_factory, monkeypatch):
    """The test's own file of profiles, which does not exist yet. A `tmp_path` would cost more than most tests."""
    path = tmp_path_factory.getbasetemp() / f"profiles-{uuid.uuid4()}.toml"
    monkeypatch.setenv("ODRADEK_CONFIG", str(path))
    monkeypatch.delenv("ODRADEK_SERVER", raising=False)
    # `odradek worker` sets the defaults for its process.
    monkeypatch.setattr(defaults, "current", defaults.Defaults())
    return path


@pytest.fixture
def alone(capsys, monkeypatch):
    """The command without a node."""
    monkeypatch.setattr(cli, "_parser", _shared_parser)

    def run(*arguments):
        try:
            code = cli.main(list(arguments))
        except SystemExit as stopped:
            code = int(stopped.code or 0)
        captured = capsys.readouterr()
        return Outcome(code, captured.out, captured.err)

    return run


@pytest.fixture
def odradek(server, alone, monkeypatch):
    """The command, told of the node."""
    monkeypatch.setenv("ODRADEK_SERVER", server)
    return alone
