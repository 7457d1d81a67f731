"""The tests of what must work on Windows and macOS too. They use nothing of Unix, and the workflow runs them there.

On Linux, `test_imitated` runs them in an imitation of each system."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.portable.commands import Command

from odradek.testing import BrokerThread


@pytest.fixture(scope="module")
def broker() -> Iterator[BrokerThread]:
    with BrokerThread(grpc=True) as running:
        yield running


@pytest.fixture
def odradek(broker: BrokerThread, tmp_path: Path) -> Iterator[Command]:
    command = Command(broker.grpc_servers, tmp_path)
    yield command
    command.kill_all()
