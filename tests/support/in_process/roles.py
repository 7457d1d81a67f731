"""A cluster in this process, of a controller and brokers that each have an HTTP listener."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

from tests.support.clients.http_api import HttpApi
from tests.support.processes.servers import quiet_ports
from tests.support.waiting import until

from odradek.node.config import NodeConfig
from odradek.node.ports import system_ports
from odradek.node.server.server import Server
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports


@asynccontextmanager
async def cluster(*brokers, settings=None):
    """Yields clients of the controller and of each broker. `brokers` are their own settings."""
    (port,) = quiet_ports(1)
    common = {
        "controller.quorum.voters": f"9@127.0.0.1:{port}",
        "controller.listener.names": "CONTROLLER",
        "controlled.shutdown.enable": "false",
        "broker.session.timeout.ms": "30000",
        "log.dirs": ROOT,
        "odradek.coordinator.shards": "2",
        "odradek.http.listener": "127.0.0.1:0",
        **(settings or {}),
    }
    roles = [{"node.id": "9", "process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{port}"}]
    for number, own in enumerate(brokers, 1):
        roles.append(
            {"node.id": str(number), "process.roles": "broker", "listeners": "PLAINTEXT://127.0.0.1:0"} | own
        )
    transport = system_ports(asyncio.get_running_loop()).raft_transport
    servers = [
        Server(
            NodeConfig(common | own),
            replace(memory_ports(VolatileDisk()), raft_transport=transport, is_threaded=False),
        )
        for own in roles
    ]
    try:
        for server in servers:
            await server.start()
        await until(lambda: all(len(one._node.image.live_brokers) == len(brokers) for one in servers))
        yield [HttpApi(server) for server in servers]
    finally:
        for server in reversed(servers):
            await server.stop()
