"""Controllers in the test's process, with Raft's real transport behind their listeners."""

import asyncio

from tests.support.in_process.cluster import Cluster
from tests.support.processes.servers import HOST
from tests.support.security.logins import SCRAM
from tests.support.security.sasl_client import Client
from tests.support.waiting import until

from odradek.node.net.peer import PeerConnection
from odradek.proto.kafka.messages.cluster import DescribeClusterRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter

FIRST = ",".join(f"SCRAM-SHA-256=[name={name},password=first]" for name in ("node", "admin", "gone", "same"))


class Controllers(Cluster):
    """Up to three controllers on real files. Each is launched with `voters` or `bootstrap`."""

    def __init__(self, folder):
        settings = {"controller.quorum.voters": None, "odradek.coordinator.shards": 1}
        super().__init__(*["controller"] * 3, settings=settings, folder=folder)

    def bootstrap(self, *node_ids):
        return {
            "controller.quorum.bootstrap.servers": ",".join(f"{HOST}:{self.ports[one]}" for one in node_ids)
        }

    def launch(self, number, settings, protocol="PLAINTEXT"):
        own = {
            "listener.security.protocol.map": f"CONTROLLER:{protocol}",
            "metadata.log.dir": self.folder / f"metadata{number}",
        }
        return super().launch(number, own | settings)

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


class ScramControllers(Controllers):
    """Controllers that log in to each other with SCRAM. Their first users are those of `FIRST`."""

    def __init__(self, folder):
        super().__init__(folder)
        self._clients = []

    def boot(self, *numbers, voters=(1, 2, 3), user="node", password="first", more=None):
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
        await self.everywhere(lambda node: node.image.scram)
        await until(lambda: any(node.controller.is_active for node in self.nodes.values()))
        _, client = await self.login(self.controller.node_id, "same", "first")
        assert not any(one.error_code for one in (await client.ask(Alter(**changes), 0)).results)

    async def __aexit__(self, *_):
        for client in self._clients:
            client.writer.close()
        await super().__aexit__()
