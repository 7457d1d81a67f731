"""The names of the client's loggers, and what an import loads."""

import subprocess
import sys
from importlib import import_module

import pytest


@pytest.mark.parametrize("module", ["odradek.client.producer", "odradek.client.consumer"])
def test_producer_and_consumer_log_under_the_names_of_their_packages(module):
    assert import_module(module).log.name == module


def test_importing_an_error_loads_no_other_module_of_the_client():
    program = "import sys, odradek.client.errors; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert sorted(name for name in loaded.split() if name.startswith(("odradek.", "grpc"))) == [
        "odradek.client",
        "odradek.client.errors",
    ]
