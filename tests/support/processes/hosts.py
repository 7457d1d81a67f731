"""Real nodes for the tests of AMQP, SQS and SNS, which run with several processes if `TESTS_PROCESSES` says so.

The tests of `tests/amqp` and `tests/aws` take their node from `Host` or `queue_broker`. One that needs the node in its
own process has the marker `in_process`, and is left out of such a run.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import tempfile
from collections.abc import Mapping
from pathlib import Path

from tests.support.processes.count import PROCESSES
from tests.support.processes.servers import HOST, PORTS_IN_A_ROW, Odradek, Server, ServerFailed, free_port
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.testing import BrokerThread
from odradek.testing.broker import DEFAULTS, settings_as_text

_START_LINE = "Try it"


def _has_ended(pid):
    """Whether a process is gone, or a zombie without other threads. conda-forge's Python has no `os.pidfd_open`."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True
    return "\nState:\tZ" in status and "\nThreads:\t1\n" in status


class Host(Server):
    """`odradek start --processes`. It has started when all its processes serve, and is killed when all have ended."""

    def __init__(self, folder, properties=None, processes=PROCESSES):
        assert 1 <= processes <= PORTS_IN_A_ROW, f"a test's node can have 1 to {PORTS_IN_A_ROW} processes"
        several = {"odradek.processes": str(processes), "odradek.processes.port.step": "1"}
        super().__init__(Odradek(), folder, (several if processes > 1 else {}) | dict(properties or {}))
        self._log_start = 0

    def start(self, timeout_s=90.0):
        self._log_start = self.log.stat().st_size if self.log.exists() else 0
        self.spawn()
        wait_until(
            lambda: _START_LINE in self._log_of_run() or self.process.poll() is not None,
            timeout_s,
            self.log_tail,
        )
        if self.process.poll() is not None:
            raise ServerFailed(f"exit status {self.process.returncode}\n{self.log_tail()}")

    def _log_of_run(self):
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    @property
    def node_pids(self):
        """The process of each node."""
        by_node = dict(re.findall(r"node (\d+) serves as process (\d+)", self._log_of_run()))
        return [int(pid) for pid in by_node.values()] or [self.pid]

    def kill(self):
        """Kill all processes at once. Those that only lose their supervisor keep their ports for a moment."""
        is_running = self.process is not None and self.process.poll() is None
        children = [pid for pid in self.node_pids if pid != self.pid] if is_running else []
        for pid in children:
            with contextlib.suppress(ProcessLookupError):  # it has ended already
                os.kill(pid, signal.SIGKILL)
        super().kill()
        wait_until(lambda: all(map(_has_ended, children)), 60, "the end of the host's processes")

    def resident_bytes(self):
        pages = sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.node_pids)
        return pages * os.sysconf("SC_PAGE_SIZE")


class HostBroker:
    """A `Host` with the arguments, the addresses and the clients of a `BrokerThread`."""

    def __init__(self, *, settings=None, definitions=None, grpc=False, processes=PROCESSES):
        self._folder = tempfile.TemporaryDirectory()
        folder = Path(self._folder.name)
        self.grpc_servers = f"{HOST}:{free_port()}"
        amqp = f"{HOST}:{free_port()}"
        aws = f"{HOST}:{free_port()}"
        own = DEFAULTS | {"odradek.amqp.listener": amqp, "odradek.aws.listener": aws}
        if grpc:
            own["odradek.grpc.listener"] = self.grpc_servers
        if isinstance(definitions, Mapping):
            own["odradek.definitions"] = str(folder / "definitions.json")
            Path(own["odradek.definitions"]).write_text(json.dumps(definitions))
        elif definitions is not None:
            own["odradek.definitions"] = str(definitions)
        own |= settings_as_text(settings or {})
        has_tls = re.search(r"\bAWS:\w*SSL", own.get("listener.security.protocol.map", ""))
        self.host = Host(folder, own, processes)
        self.bootstrap_servers = self.host.bootstrap
        self.amqp_url = f"amqp://{amqp}"
        self.aws_endpoint_url = f"{'https' if has_tls else 'http'}://{aws}"

    def __enter__(self):
        try:
            self.host.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.host.kill()
        self._folder.cleanup()

    def restart(self):
        assert self.host.stop() == 0, self.host.log_tail()
        self.host.start()

    def admin(self):
        return sync.Admin(self.grpc_servers)

    def producer(self, **settings):
        return sync.Producer(self.grpc_servers, **settings)

    def queue_consumer(self, queue, **settings):
        return sync.QueueConsumer(self.grpc_servers, queue, **settings)

    def create_topic(self, name, partitions=1, configs=None):
        with self.admin() as admin:
            admin.create_topic(name, partition_count=partitions, configs=configs)
        return name


def queue_broker(**options):
    """Return a `BrokerThread`, or in a run with several processes, a real node in its place."""
    return HostBroker(**options) if PROCESSES > 1 else BrokerThread(**options)
