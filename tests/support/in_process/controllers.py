"""Controllers in the test's process, with Raft's real transport behind their listeners."""

import asyncio

from tests.support.processes.servers import HOST, quiet_ports
from tests.support.security.logins import SCRAM
from tests.support.security.sasl_client import Client
from tests.support.waiting import until

from odradek.node.config import load_config
from odradek.node.net.peer import PeerConnection
from odradek.node.server.server import Server
from odradek.proto.kafka.messages.cluster import DescribeClusterRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter

FIRST = ",".join(f"SCRAM-SHA-256=[name={name},password=first]" for name in ("node", "admin", "gone", "same"))


class Controllers:
    def __init__(self, folder):
        self.folder = folder
        self.ports = dict(enumerate(quiet_ports(3), 1))
        self.nodes, self.starts = {}, {}

    def voters(self, *node_ids):
        return {"controller.quorum.voters": ",".join(f"{one}@{HOST}:{self.ports[one]}" for one in node_ids)}

    def servers(self, *node_ids):
        return {
            "controller.quorum.bootstrap.servers": ",".join(f"{HOST}:{self.ports[one]}" for one in node_ids)
        }

    def launch(self, number, settings, protocol="PLAINTEXT"):
        own = {
            "process.roles": "controller",
            "node.id": number,
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://{HOST}:{self.ports[number]}",
            "listener.security.protocol.map": f"CONTROLLER:{protocol}",
            "metadata.log.dir": self.folder / f"metadata{number}",
            "odradek.coordinator.shards": 1,
        }
        assignments = [f"{name}={value}" for name, value in (own | settings).items()]
        node = Server(load_config(data=str(self.folder / str(number)), assignments=assignments).config)
        self.nodes[number], self.starts[number] = node, asyncio.create_task(node.start())
        return self.starts[number]

    async def ask(self, number, request, version):
        connection = PeerConnection(memoryview(bytearray(1 << 18)))
        await asyncio.get_running_loop().create_connection(lambda: connection, HOST, self.ports[number])
        try:
            return await connection.request(request, version, 20_000)
        finally:
            connection.close()

    async def described(self, number):
        answer = await self.ask(number, DescribeClusterRequest(endpoint_type=2), 2)
        return answer.controller_id, {one.broker_id: one.port for one in answer.brokers}

    async def stop(self, number):
        start, node = self.starts.pop(number), self.nodes.pop(number)
        start.cancel()
        await asyncio.wait([start])
        if not start.cancelled() and start.exception() is None:
            await node.stop()

    async def aclose(self):
        for number in list(self.nodes):
            await self.stop(number)


class ScramControllers(Controllers):
    """Controllers that log in to each other with SCRAM. Their first users are those of `FIRST`."""

    def __init__(self, folder):
        super().__init__(folder)
        self._clients = []

    def start(self, *numbers, voters=(1, 2, 3), user="node", password="first", more=None):
        settings = self.voters(*voters) | {
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
            "listener.name.controller.scram-sha-256.sasl.jaas.config": (
                f'{SCRAM} username={user} password="{password}";'
            ),
            "odradek.scram.users": FIRST,
            "connection.failed.authentication.delay.ms": 0,
            "controller.quorum.fetch.timeout.ms": 500,
        }
        return [self.launch(number, settings | (more or {}), "SASL_PLAINTEXT") for number in numbers]

    async def login(self, number, user, password):
        """Returns the error code and the connection."""
        client = Client(*await asyncio.open_connection(HOST, self.ports[number]))
        self._clients.append(client)
        return (await client.scram(user, password)).error_code, client

    async def alter(self, **changes):
        """Changes credentials at the active controller, as the user `same`."""
        nodes = self.nodes
        await until(lambda: all(node._node.image.scram for node in nodes.values()))
        await until(lambda: any(node._node.controller.is_active for node in nodes.values()))
        active = next(number for number, node in nodes.items() if node._node.controller.is_active)
        _, client = await self.login(active, "same", "first")
        assert not any(one.error_code for one in (await client.ask(Alter(**changes), 0)).results)

    async def aclose(self):
        for client in self._clients:
            client.writer.close()
        await super().aclose()
