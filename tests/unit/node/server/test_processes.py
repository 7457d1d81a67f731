"""The supervisor of `--processes`, with children that only report what happens to them."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

_SUPERVISOR = """
import logging, os, signal, sys
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.processes import process_configs
from odradek.node.runtime.reports import Listening, StartFailed, Registered
from odradek.node.server import processes

def say(text):
    os.write(1, f"{text}\\n".encode())

def run(config, is_restart, parent):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    if config.node_id != 1 and sys.argv[1] == ("refuses again" if is_restart else "refuses"):
        parent.send(StartFailed("no port"))
        return 2
    say(f"pid {os.getpid()}")
    parent.send(Registered())
    parent.send(Listening([], None))
    signal.sigwait([signal.SIGTERM])
    say(f"{parent.name} stops")
    while sys.argv[1] == "hangs":
        signal.pause()
    return 0

logging.basicConfig(stream=sys.stdout, format="%(message)s")
processes.FIRST_PAUSE_S = 0.001
try:
    sys.exit(not processes.HostProcesses(process_configs(NodeConfig(), 2), run, lambda _: say("ready")).run())
except ConfigError as error:
    say(error)
    sys.exit(2)
"""


@contextmanager
def supervisor(kind):
    command = [sys.executable, "-c", _SUPERVISOR, kind]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.kill()


def pids_when_ready(process):
    *pids, ready = (process.stdout.readline().split()[-1] for _ in range(3))
    assert ready == "ready"
    return [int(pid) for pid in pids]


def test_a_killed_process_comes_back_and_ctrl_c_stops_the_first_last():
    with supervisor("serves") as process:
        os.kill(pids_when_ready(process)[0], signal.SIGKILL)
        assert process.stdout.readline().startswith("node 1 was killed by signal 9, and starts again")
        assert process.stdout.readline().startswith("pid ")
        os.killpg(process.pid, signal.SIGINT)
        assert process.stdout.read() == "node 1001 stops\nnode 1 stops\n"
        assert process.wait() == 0


@pytest.mark.ci
@pytest.mark.parametrize(("kind", "restarts"), [("refuses", 0), ("refuses again", 6)])
def test_a_process_that_cannot_start_ends_all(kind, restarts):
    with supervisor(kind) as process:
        if restarts:
            os.kill(pids_when_ready(process)[1], signal.SIGKILL)
        output = process.stdout.read()
        assert output.count("starts again") == restarts
        assert output.endswith(
            "node 1 stops\nprocess 2 cannot start (node 1001; its ports are higher by 10): no port\n"
        )
        assert process.wait() == 2


@pytest.mark.ci
@pytest.mark.parametrize(("second", "status"), [(signal.SIGTERM, 1), (signal.SIGKILL, -signal.SIGKILL)])
def test_no_process_outlives_the_supervisor(second, status):
    with supervisor("hangs") as process:
        pids_when_ready(process)
        process.terminate()
        assert process.stdout.readline() == "node 1001 stops\n"
        process.send_signal(second)
        assert "stops" not in process.stdout.read()  # the pipe ends only when all that have it are gone
        assert process.wait() == status
