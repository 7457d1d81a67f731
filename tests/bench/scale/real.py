"""Real processes on loopback. They share this machine's cores, so their CPU times say more than their rates."""

import asyncio
import contextlib
import shutil
import time
from collections import Counter
from collections.abc import Coroutine, Iterator, Mapping
from pathlib import Path
from typing import Any, TypeVar

import uvloop
from tests.bench.scale.rig import SETTINGS, Address, Reading, Shape
from tests.bench.scale.versions import Version
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster
from tests.support.processes.roles import Isolated
from tests.support.processes.servers import HOST, Server, free_port
from tests.support.waiting import wait_until

from odradek.node.config.processes import ID_STEP

T = TypeVar("T")
FOLDER = CACHE / "bench" / "scale"
_PATIENCE_S = 180
_AMQP, _AWS = "odradek.amqp.listener", "odradek.aws.listener"


def _pids(cluster: Cluster) -> list[int]:
    """The processes of the running nodes, with the supervisors."""
    servers = cluster.nodes.values()
    nodes = [server.pid for server in servers if server.process and server.process.poll() is None]
    children = [Path(f"/proc/{pid}/task/{pid}/children").read_text().split() for pid in nodes]
    return nodes + [int(pid) for own in children for pid in own]


def cpu_by_process(cluster: Cluster) -> Counter[int]:
    """Seconds by process id. The clock is that of `clock_getcpuclockid`, because /proc counts in steps of 10 ms."""
    return Counter({pid: time.clock_gettime(~pid << 3 | 2) for pid in _pids(cluster)})


def _address(server: Server, listener: str) -> Address:
    """RabbitMQ has only one port."""
    return HOST, int(server.properties.get(listener, server.bootstrap).rpartition(":")[2])


class Real:
    """A `Rig` of running nodes."""

    def __init__(self, cluster: Cluster, processes: int, scale: float, seed: int) -> None:
        self.cluster = cluster
        self.scale = scale
        self.seed = seed
        hosts = {node: cluster.nodes[node] for node in cluster.running}
        self.brokers = {
            node + number * ID_STEP: (HOST, server.port + number)
            for number in range(processes)
            for node, server in hosts.items()
        }
        self.amqp_addresses = [_address(server, _AMQP) for server in hosts.values()]
        self.aws_addresses = [_address(server, _AWS) for server in hosts.values()]

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs clients to their end. Fails if an exception reaches their event loop."""
        return uvloop.run(_watch(work))

    def read(self) -> Reading:
        return Reading(time.monotonic(), cpu_by_process(self.cluster), node_messages=0)

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


async def _watch(work: Coroutine[Any, Any, T]) -> T:
    loop = asyncio.get_running_loop()
    problems: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
    loop.set_exception_handler(lambda _, context: problems.put_nowait(context))
    working, problem = loop.create_task(work), loop.create_task(problems.get())
    await asyncio.wait([working, problem], timeout=_PATIENCE_S, return_when=asyncio.FIRST_COMPLETED)
    assert not problem.done(), problem.result()
    assert working.done(), f"the clients have not finished within {_PATIENCE_S} s"
    return working.result()


def new_cluster(version: Version, folder: Path, shape: Shape, settings: Mapping[str, str]) -> Cluster:
    """A cluster that is not started yet."""
    assert not shape.racks, "only the model has racks"
    properties = SETTINGS | {"odradek.processes.port.step": "1"} | dict(settings)
    if shape.has_separate_controllers:
        return Isolated(folder, shape.hosts, properties=properties, flavour=version)
    cluster = Cluster(version, folder, shape.hosts, properties | {"odradek.processes": str(shape.processes)})
    for server in cluster.nodes.values():
        server.configure({_AMQP: f"{HOST}:{free_port()}", _AWS: f"{HOST}:{free_port()}"})
    return cluster


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[Cluster]:
    """Starts a cluster. At the end, kills it and deletes its data."""
    with contextlib.ExitStack() as held:
        held.callback(shutil.rmtree, cluster.folder, ignore_errors=True)
        held.callback(_kill, cluster)
        cluster.start()
        try:
            yield cluster
        except Exception as error:
            error.add_note(cluster.log_tails())
            raise


def _kill(cluster: Cluster) -> None:
    """The processes of a host end by themselves, a moment after their supervisor."""
    pids = _pids(cluster)
    cluster.kill_all()
    wait_until(lambda: not any(map(_is_running, pids)), _PATIENCE_S, "the end of all processes")


def _is_running(pid: int) -> bool:
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except (FileNotFoundError, ProcessLookupError):
        return False
