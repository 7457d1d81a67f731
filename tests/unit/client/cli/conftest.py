"""A node of one's own beside the test, and the command as a function."""

from __future__ import annotations

import socket
from dataclasses import dataclass

import pytest

from odradek.node.cli import main
from odradek.testing import BrokerThread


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


@pytest.fixture(scope="session")
def deaf():
    """host:port that refuses connections: it is taken, and nothing listens there."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{taken.getsockname()[1]}"


@pytest.fixture
def no_names(monkeypatch):
    """No host name can be resolved, and no name server is asked."""

    def fail(host, *_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)


@pytest.fixture(autouse=True)
def _own_profiles(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    monkeypatch.delenv("ODRADEK_SERVER", raising=False)


@pytest.fixture
def alone(capsys):
    """The command without a node."""

    def run(*arguments):
        try:
            code = main(list(arguments))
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
