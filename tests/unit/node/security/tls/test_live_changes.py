"""Each `ssl.*` setting has its effect on a running node: when it is set, after a restart, and until it is deleted."""

import asyncio
import socket
import threading
from contextlib import suppress

import pytest
from tests.support.clients.kafka_messages import build
from tests.support.security.pki import PASSWORD, Authority
from tests.support.security.tls_changes import TLS_CHANGES
from tests.unit.node.whole_node import ask

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.tls import transport
from odradek.node.security.tls.certificates import Certificates
from odradek.node.server.server import Server
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports

API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
BEFORE = dict.fromkeys(("is_renewed", "serves_anonymous", "serves_stranger", "dials_other_name"), False)
BEFORE["cipher"] = "TLS_AES_256_GCM_SHA384"


def served(port, context):
    """Return cipher and certificate if the listener answers a request of this client."""
    with (
        suppress(OSError),
        socket.create_connection(("127.0.0.1", port), 20) as plain,
        context.wrap_socket(plain, server_hostname="node") as client,
    ):
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.sendall(API_VERSIONS)
        if client.recv(4):
            return client.cipher()[0], client.getpeercert(True)
    return None, None


class Peer(asyncio.Protocol):
    def connection_made(self, transport):
        self.close = transport.abort


async def dials(broker, port):
    """Whether the node connects to its listener by an address that the certificate does not name."""
    with suppress(OSError):
        await transport.connect(broker._node.certificates, "SSL", peer := Peer(), "127.0.0.1", port)
        peer.close()
        return True
    return False


async def alter(broker, settings, operation):
    key = ApiKey.INCREMENTAL_ALTER_CONFIGS
    configs = [
        {"name": f"listener.name.ssl.{name}", "value": value, "config_operation": operation}
        for name, value in settings.items()
    ]
    request = build(
        request_class(key), {"resources": [{"resource_type": 4, "resource_name": "1", "configs": configs}]}
    )
    (answer,) = (await ask(broker, request, 1)).responses
    assert not answer.error_code, answer


def case(change, effect):
    """All settings take the same path to a listener, so `make test` tries only a new key store."""
    name = next(iter(change))
    return pytest.param(
        change, effect, id=name, marks=() if name == "ssl.keystore.location" else pytest.mark.ci
    )


@pytest.mark.parametrize(("change", "effect"), [case(*one) for one in TLS_CHANGES])
async def test_a_setting_does_what_it_says(tmp_path, monkeypatch, change, effect):
    ca, other = Authority(tmp_path), Authority(tmp_path, "CN=Other")
    first, new = (ca.issue(hosts=["node"]) for _ in range(2))
    clients = [ca.client_context(one) for one in (ca.issue(), None, other.issue())]
    values = {"password": PASSWORD, "key": new.key_pem(PASSWORD), "chain": new.chain_pem}
    values |= {
        "key_store": new.pkcs12_file(),
        "trust_store": other.pkcs12_file(),
        "trusted": ca.pem + other.pem,
    }
    change = {name: text.format(**values) for name, text in change.items()}
    disk, file = VolatileDisk(), ca.node_properties(first) | {"log.dirs": ROOT, "ssl.client.auth": "required"}
    file |= {"listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "odradek.coordinator.shards": "1"}

    async def expect(wanted, attempts=500):
        port = int(broker.addresses[1].rpartition(":")[2])
        for _ in range(attempts):  # a thread loads the stores
            known, anonymous, stranger = [await asyncio.to_thread(served, port, one) for one in clients]
            seen = {"cipher": known[0], "is_renewed": known[1] and known[1] == new.der}
            seen |= {"serves_anonymous": any(anonymous), "serves_stranger": any(stranger)}
            seen["dials_other_name"] = await dials(broker, port)
            if seen == wanted:
                break
            await asyncio.sleep(0.01)
        assert seen == wanted

    is_checked, watch = threading.Event(), Certificates._watch
    monkeypatch.setattr(Certificates, "_watch", lambda self: is_checked.wait(30) and watch(self))
    for operation, before, after in (0, BEFORE, BEFORE | effect), (1, BEFORE | effect, BEFORE):
        broker = Server(NodeConfig(file), memory_ports(disk))
        is_checked.clear()
        await broker.start()
        try:
            await expect(before, attempts=1)  # the file's values must not hold even for a moment
            is_checked.set()
            await alter(broker, change, operation)
            await expect(after)
        finally:
            await broker.stop()


@pytest.mark.ci
async def test_no_change_at_runtime_asks_for_certificates_without_a_trust_store(tmp_path):
    disk, required = VolatileDisk(), {"ssl.client.auth": "required"}
    file = Authority(tmp_path).node_properties() | {"log.dirs": ROOT, "odradek.coordinator.shards": "1"}
    file["listeners"] = "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"
    without_store = file | {"ssl.truststore.location": ""}

    async def change(settings):
        broker = Server(NodeConfig(settings), memory_ports(disk))
        await broker.start()
        try:
            await alter(broker, required, 0)
        finally:
            await broker.stop()

    with pytest.raises(AssertionError, match="needs a trust"):
        await change(without_store)
    await change(file)
    with pytest.raises(
        ConfigError, match="needs a trust store"
    ):  # the change is stored, and cannot be obeyed
        await change(without_store)
