"""A cluster in this process, whose nodes have the given roles and are started one by one."""

import asyncio
from dataclasses import replace

from tests.support.clients.offsets_topic import TOPIC
from tests.support.in_process.handlers import Kafka
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import until

from odradek.node.config import NodeConfig
from odradek.node.ports import system_ports
from odradek.node.server.server import Server
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports

PARTITIONS = "offsets.topic.num.partitions"


class Member(Kafka):
    def __init__(self, server):
        self.server = server

    @property
    def node(self):
        return self.server._node


class Cluster:
    def __init__(self, *roles):
        self.roles, self.members = dict(enumerate(roles, 1)), {}
        voters = [number for number, role in self.roles.items() if "controller" in role]
        self.ports = dict(zip(voters, quiet_ports(len(voters)), strict=True))
        self.disks = {number: VolatileDisk() for number in self.roles}

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.stop(*self.members)

    async def start(self, numbers, settings):
        await asyncio.gather(*(self._start(number, settings) for number in numbers))

    async def _start(self, number, settings):
        listeners = {"broker": f"PLAINTEXT://{HOST}:0", "controller": f"C://{HOST}:{self.ports.get(number)}"}
        own = {
            "node.id": str(number),
            "process.roles": self.roles[number],
            "listeners": ",".join(listeners[role] for role in self.roles[number].split(",")),
            "controller.quorum.voters": ",".join(f"{one}@{HOST}:{port}" for one, port in self.ports.items()),
            "controller.listener.names": "C",
            "log.dirs": ROOT,
            "controlled.shutdown.enable": "false",
        }
        transport = system_ports(asyncio.get_running_loop()).raft_transport
        ports = replace(memory_ports(self.disks[number]), raft_transport=transport, is_threaded=False)
        await (server := Server(NodeConfig(own | settings), ports)).start()
        self.members[number] = Member(server)

    async def stop(self, *numbers):
        for number in numbers:
            await self.members.pop(number).server.stop()

    async def decide(self, change):
        nodes = [one.node for one in self.members.values()]
        await change(next(one.controller for one in nodes if one.controller.is_active))
        await asyncio.gather(*(one.current() for one in nodes))

    async def coordinator(self, shard=0):
        def leaders():
            members = self.members.items()
            voters = ((number, one.node.coordinators.state_machines()[shard]) for number, one in members)
            return [number for number, one in voters if one.is_leading]

        await until(leaders)
        (leader,) = leaders()
        await until(
            lambda: all(one.node.coordinators.leaders()[shard] == leader for one in self.members.values())
        )
        return leader

    async def partitions(self, number):
        """The number of partitions by Metadata, and by DescribeConfigs."""
        ask = self.members[number].ask
        (topic,) = (one for one in (await ask("METADATA", topics=None)).topics if one.name == TOPIC)
        asked = {"resource_type": 4, "resource_name": str(number), "configuration_keys": [PARTITIONS]}
        (described,) = (await ask("DESCRIBE_CONFIGS", resources=[asked])).results
        return len(topic.partitions), int(described.configs[0].value)
