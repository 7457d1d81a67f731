"""A cluster in this process, whose nodes have the given roles and settings."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

from tests.support.clients.http_api import HttpApi
from tests.support.in_process.handlers import Kafka
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import until

from odradek.node.config import NodeConfig
from odradek.node.ports import system_ports
from odradek.node.server.server import Server
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports

BOTH = "broker,controller"
#: The nodes share a loop. With these settings, a pause of the process changes no leader.
LONG_TIMEOUTS = {"controller.quorum.fetch.timeout.ms": "5000", "broker.session.timeout.ms": "30000"}


class Member(Kafka):
    def __init__(self, server):
        self.server = server

    @property
    def node(self):
        return self.server._node


class Cluster:
    """Nodes 1, 2, ... with their data in memory, or in `folder`. A setting of None leaves a default out."""

    def __init__(self, *roles, settings=None, folder=None):
        self.roles = dict(enumerate(roles, 1))
        self.settings = settings or {}
        self.folder = folder
        voters = [number for number, role in self.roles.items() if "controller" in role]
        self.ports = dict(zip(voters, quiet_ports(len(voters)), strict=True))
        self.disks = {number: VolatileDisk() for number in self.roles}
        self.servers = {}
        self.starts = {}
        self.members = {}  # the servers whose start is complete

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await asyncio.gather(*map(self.stop, self.servers))

    def voters(self, *numbers):
        listed = ",".join(f"{number}@{HOST}:{self.ports[number]}" for number in numbers)
        return {"controller.quorum.voters": listed}

    def _server(self, number, settings):
        settings = self.settings | settings
        listeners = {
            "broker": f"{settings.get('inter.broker.listener.name', 'PLAINTEXT')}://{HOST}:0",
            "controller": f"CONTROLLER://{HOST}:{self.ports.get(number)}",
        }
        defaults = self.voters(*self.ports) | {
            "node.id": number,
            "process.roles": self.roles[number],
            "listeners": ",".join(listeners[role] for role in self.roles[number].split(",")),
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self.folder / str(number) if self.folder else ROOT,
            "controlled.shutdown.enable": "false",
        }
        given = {name: str(value) for name, value in (defaults | settings).items() if value is not None}
        if self.folder:
            return Server(NodeConfig(given))
        transport = system_ports(asyncio.get_running_loop()).raft_transport
        ports = replace(memory_ports(self.disks[number]), raft_transport=transport, is_threaded=False)
        return Server(NodeConfig(given), ports)

    def launch(self, number, settings):
        """Begins to start a node, and returns the task that does it."""
        server = self.servers[number] = self._server(number, settings)

        async def start():
            await server.start()
            self.members[number] = Member(server)

        self.starts[number] = asyncio.create_task(start())
        return self.starts[number]

    async def start(self, numbers, settings):
        await asyncio.gather(*(self.launch(number, settings) for number in numbers))

    async def stop(self, *numbers):
        for number in numbers:
            server = self.servers.pop(number)
            self.starts[number].cancel()
            await asyncio.gather(self.starts.pop(number), return_exceptions=True)
            if self.members.pop(number, None):
                await server.stop()

    @property
    def nodes(self):
        return {number: member.node for number, member in self.members.items()}

    @property
    def controller(self):
        return next(node.controller for node in self.nodes.values() if node.controller.is_active)

    async def everywhere(self, condition):
        await until(lambda: all(map(condition, self.nodes.values())))

    async def current(self):
        await asyncio.gather(*(node.current() for node in self.nodes.values()))

    async def decide(self, change):
        await change(self.controller)
        await self.current()

    async def coordinator(self, shard=0):
        def leaders():
            nodes = self.nodes.items()
            return [number for number, node in nodes if node.coordinators.state_machines()[shard].is_leading]

        (leader,) = await until(leaders)
        await self.everywhere(lambda node: node.coordinators.leaders()[shard] == leader)
        return leader


@asynccontextmanager
async def http_cluster(*brokers, settings=None):
    """Yields HTTP clients of a controller and of each broker. `brokers` are their own settings."""
    common = LONG_TIMEOUTS | {"odradek.coordinator.shards": 2, "odradek.http.listener": f"{HOST}:0"}
    roles = [*["broker"] * len(brokers), "controller"]
    async with Cluster(*roles, settings=common | (settings or {})) as cluster:
        await cluster.launch(len(roles), {})
        for number, own in enumerate(brokers, 1):
            await cluster.launch(number, own)
        await cluster.everywhere(lambda node: len(node.image.live_brokers) == len(brokers))
        yield [HttpApi(server) for server in cluster.servers.values()]
