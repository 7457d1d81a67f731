"""A node checks its new stores, whichever node the client has asked."""

import pytest
from tests.support.security.pki import Authority
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import ThreeNodes

KEY_STORE, TRUST_STORE = (f"listener.name.ssl.ssl.{kind}store.location" for kind in ("key", "trust"))


def change(node, name, value, operation="SET"):
    return {
        "resource": {"type": "CONFIG_RESOURCE_TYPE_NODE", "name": str(node)},
        "changes": [{"name": name, "value": value, "operation": f"CONFIG_OPERATION_{operation}"}],
    }


@pytest.mark.ci
async def test_stores_that_are_changed_through_another_node(tmp_path):
    ca, foreign = Authority(tmp_path), Authority(tmp_path, "CN=Other")
    settings = ca.node_properties() | {
        "inter.broker.listener.name": "SSL",
        "listener.security.protocol.map": "SSL:SSL,CONTROLLER:PLAINTEXT,GRPC:PLAINTEXT",
    }
    async with ThreeNodes(settings) as cluster:
        asked, other, active = sorted(cluster.clients.values(), key=lambda one: one.node.controller.is_active)
        for target in other, active:
            for name, value, operation, cause in [
                (KEY_STORE, ca.issue("CN=other").pem_file(), "SET", "ssl.allow.dn.changes"),
                (TRUST_STORE, foreign.file, "SET", "would refuse its own certificate"),
                ("ssl.cipher.suites", "TLS_UNKNOWN", "APPEND", "has no suite"),
            ]:
                request = change(target.node_id, name, value, operation)
                await asked.refusal("UpdateConfigs", f"INVALID_CONFIG.*{cause}", **request)
            new, certificates = ca.issue("CN=node"), target.node.certificates
            await asked.ask("UpdateConfigs", **change(target.node_id, KEY_STORE, new.pem_file()))
            await until(lambda: certificates.of("SSL").chain[0].encoded == new.der)  # noqa: B023
        await asked.refusal("UpdateConfigs", "single brokers only", **change("", KEY_STORE, new.pem_file()))
        await other.broker.stop()
        request = change(other.node_id, KEY_STORE, ca.issue("CN=node").pem_file())
        await asked.refusal("UpdateConfigs", f"UNAVAILABLE.*only node {other.node_id} can check", **request)
        await asked.ask("UpdateConfigs", **change(other.node_id, KEY_STORE, "", "DELETE"))
