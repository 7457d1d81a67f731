"""Any node answers for the whole cluster: one that is only a controller, and brokers with and without gRPC."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

from tests.support.clients.http_api import PATHS, UNARY, HttpApi
from tests.support.processes.servers import quiet_ports
from tests.support.security.grpc_permissions import DENIED, ROWS, START, G, Q
from tests.support.security.kafka_permissions import grant
from tests.support.security.secured import basic, secured
from tests.support.waiting import until

from odradek.node.api.console.policy import READING
from odradek.node.config import NodeConfig
from odradek.node.ports import system_ports
from odradek.node.server.server import Server
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports

LOGINS = {
    "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
}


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


async def test_every_method_is_served_by_every_kind_of_node(caplog):
    async with cluster({"odradek.grpc.listener": "127.0.0.1:0"}, {}) as apis:
        controller, leader, _ = apis
        await controller.ok("CreateTopic", {"name": "t", "assignments": [{"nodeIds": [1]}]})
        await controller.ok("CreateQueue", Q)
        await controller.ok("SetGroupOffsets", G | {"positions": [START]})
        await controller.ok("InitTransactions", {"transactionalId": "x"})
        await until(lambda: all(api.node.image.topic("dlq.q") for api in apis))
        for number, api in enumerate(apis):
            assert (await api.ok("Publish", {"topic": "t", "records": [{}]}))["offsets"] == [str(number)]
            assert (await api.ok("/console/session"))["grpcAddress"] == leader.server.grpc_address
            nodes = (await api.ok("Metadata"))["nodes"]
            assert [f"{one['host']}:{one['port']}" for one in nodes] == [leader.server.grpc_address]
        rows = sorted((row for row in ROWS if row[0] in UNARY), key=lambda row: row[0].startswith("Delete"))
        assert {row[0] for row in rows} == UNARY
        for name, _, fields in rows:
            for api in apis:
                answer = await api.post(name, {"nodeId": 77} if name == "RetireNode" else fields)
                if PATHS[name][1:] in READING and name != "ListAcls":  # that needs an authorizer
                    assert answer.status == 200, (name, answer)
                assert answer.status != 500 and (answer.status == 200 or answer.json["reason"]), (
                    name,
                    answer,
                )
    assert not [one for one in caplog.records if one.exc_info]


async def test_an_open_controller_is_no_way_around_the_logins_of_the_brokers():
    async with cluster(LOGINS) as (controller, broker):
        answer = await controller.post("ListTopics")
        assert answer.status == 403 and "SASL_PLAINTEXT" in answer.message
        assert (await broker.post("ListTopics")).status == 401


async def test_permissions_hold_for_calls_that_a_controller_passes_on(ca):
    async with cluster({}, settings=secured(ca, "SASL_PLAINTEXT")) as (controller, broker):
        root, alice = (controller.with_headers(authorization=basic(user)) for user in ("root", "alice"))
        await root.ok("Publish", {"topic": "t", "records": [{"value": "YQ=="}]})
        await root.ok("CreateQueue", Q)
        await root.ok("SetGroupOffsets", G | {"positions": [START]})
        for name, needs, fields in ROWS:
            if name in UNARY and needs:
                assert DENIED in (await alice.post(name, fields)).body.decode(), name
        await grant(controller.node, "alice", "READ TOPIC t")
        await broker.node.current()
        (found,) = (await alice.ok("ReadRecords", {"topic": "t"}))["records"]
        assert found["record"]["value"] == "YQ=="
