"""The HTTP API on every kind of node, with the largest record, in OpenAPI, and when it is loaded."""

import asyncio
import json
import random
from base64 import b64decode, b64encode

import pytest
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate
from tests.support.clients.http_api import PATHS, UNARY, HttpApi
from tests.support.in_process.cluster import http_cluster
from tests.support.security.grpc_permissions import ROWS, START, G, Q
from tests.support.security.pki import Authority
from tests.support.security.secured import basic, secured
from tests.support.waiting import until

from odradek.node.api.json_api.read_only import READING
from odradek.node.history import recorder
from odradek.proto.kafka.record_batch import iter_records
from odradek.testing import Broker

pytestmark = pytest.mark.long


@pytest.fixture
async def api():
    async with Broker(settings={"odradek.http.listener": "127.0.0.1:0"}, grpc=False) as broker:
        yield HttpApi(broker._server)


@pytest.mark.ci
async def test_every_method_is_served_by_every_kind_of_node(caplog):
    async with http_cluster({"odradek.grpc.listener": "127.0.0.1:0"}, {}) as apis:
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


@pytest.mark.parametrize("protocol", ["SSL", "SASL_SSL"])
async def test_the_history_is_whole_where_the_nodes_log_in_to_each_other(tmp_path, monkeypatch, protocol):
    monkeypatch.setattr(recorder, "INTERVAL_MS", 200)
    ca, module = Authority(tmp_path), "org.apache.kafka.common.security.plain.PlainLoginModule"
    settings = secured(ca, identity=ca.issue("CN=node")) | {
        "listener.security.protocol.map": f"PLAINTEXT:{protocol},CONTROLLER:{protocol},HTTP:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "ssl.client.auth": "required",
        "ssl.endpoint.identification.algorithm": "",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "super.users": "User:root;User:CN=node;User:node",
    }
    for listener in "plaintext", "controller":
        settings[f"listener.name.{listener}.sasl.enabled.mechanisms"] = "PLAIN"
        settings[f"listener.name.{listener}.plain.sasl.jaas.config"] = (
            f'{module} required username="node" password="secret" user_node="secret";'
        )
    async with http_cluster({}, {}, settings=settings) as apis:
        root = apis[0].with_headers(authorization=basic("root"))
        await root.ok("CreateTopic", {"name": "t"})
        await root.ok("SetGroupOffsets", G | {"positions": [START]})
        await root.ok("Publish", {"topic": "t", "records": [{}] * 50})
        for api in apis:
            samples = []
            async with asyncio.timeout(30):
                while not any(one.get("lagRecords") == "50" for one in samples):
                    await asyncio.sleep(0.1)
                    samples = (await api.ok("GetHistory", authorization=basic("root")))["samples"]
            assert not api.node.access.denials
            assert (await api.post("GetHistory", authorization=basic("alice"))).status == 403


async def test_the_largest_record_is_published_and_read(api):
    await api.ok("CreateTopic", {"name": "t", "configs": {"max.message.bytes": "20000000"}})
    value = random.Random(1).randbytes(16 * 2**20 - 100)
    body = json.dumps({"topic": "t", "records": [{"value": b64encode(value).decode()}]}).encode()
    chunks = iter((body[:10], body[10:]))  # without a length
    await api.ok("Publish", chunks, connect_protocol_version="1")
    (partition,) = (await api.ok("Fetch", {"partitions": [{"topic": "t"}]}))["partitions"]
    assert [one.value for one in iter_records(b64decode(partition["recordBatches"]))] == [value]
    await until(lambda: not api.node.memory.used_bytes)


@pytest.mark.ci
async def test_the_openapi_description_is_valid_has_the_comments_and_fits_the_answers(api):
    document = (await api.send("GET", "/openapi.json")).json
    validate(document)
    assert set(document["paths"]) == {PATHS[name] for name in UNARY}
    assert document["paths"][PATHS["Metadata"]]["post"]["description"].startswith("Returns the nodes")
    schemas = document["components"]["schemas"]
    assert (
        schemas["Header"]["properties"]["value"]["description"]
        == "The header's value. An absent value differs from an empty value."
    )
    assert schemas["Position"]["properties"]["edge"]["description"].startswith(
        "The start or the end of the partition. Not together with"
    )
    assert "`EDGE_EARLIEST`: At the oldest" in schemas["Edge"]["description"]
    for name, request, status in (
        ("Publish", {"topic": "t", "records": [{"value": "YQ==", "timestampMs": 5}]}, "200"),
        ("Metadata", {}, "200"),
        ("GetTopic", {"name": "none"}, "default"),
    ):
        operation = document["paths"][PATHS[name]]["post"]
        answer = (await api.post(name, request)).json
        for part, value in (operation["requestBody"], request), (operation["responses"][status], answer):
            reference = part["content"]["application/json"]["schema"]
            Draft202012Validator(reference | {"components": document["components"]}).validate(value)
            assert value.keys() <= schemas[reference["$ref"].rpartition("/")[2]]["properties"].keys()
