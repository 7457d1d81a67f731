from pathlib import Path

import pytest
from tests.support.security.pki import Authority, renewed
from tests.support.waiting import wait_until

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.tls import certificates as tls
from odradek.node.security.tls.certificates import Certificates

LOCATION = "listener.name.ssl.ssl.keystore.location"


class Node:
    """Its key store is a symbolic link, as in Kubernetes."""

    def __init__(self, folder, **more):
        self.ca, self.link = Authority(folder), folder / "keystore"
        self.point_to(self.ca.issue().pem_file())
        settings = {"listeners": "SSL://localhost:9093", "ssl.keystore.location": str(self.link)}
        settings |= {name.replace("_", "."): value for name, value in more.items()}
        self.config = NodeConfig(self.ca.node_properties() | settings)
        self.certificates = Certificates(lambda _: self.config)
        self.first = self.certificates.of("SSL")

    def point_to(self, path):
        self.link.with_suffix(".new").symlink_to(path)
        self.link.with_suffix(".new").replace(self.link)

    def await_serving(self, identity):
        wait_until(
            lambda: self.certificates.of("SSL").chain_pem.decode() == identity.chain_pem, 20, "the new chain"
        )

    async def check(self, path):
        await self.certificates.check(self.config.with_dynamic({}, {LOCATION: path}), [LOCATION])


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(tls, "WATCH_INTERVAL_S", 0.01)
    nodes = []
    yield lambda **more: nodes.append(Node(tmp_path, **more)) or nodes[-1]
    for node in nodes:
        node.certificates.stop()


def test_a_changed_link_or_file_is_loaded(start):
    node = start()
    second, third = node.ca.issue(), node.ca.issue()
    node.point_to(second.pem_file())
    node.await_serving(second)
    node.link.write_bytes(Path(third.pem_file()).read_bytes())
    node.await_serving(third)


def test_a_bad_file_is_logged_once_and_the_certificates_stay(start, caplog):
    node = start()
    for path, cause in (
        (node.ca.file, "no private key"),
        (node.ca.issue("CN=x").pem_file(), "allow.dn.changes"),
    ):
        node.point_to(path)
        wait_until(lambda cause=cause: cause in caplog.text, 20, cause)
        assert node.certificates.of("SSL") is node.first
    good = node.ca.issue()
    node.point_to(good.pem_file())
    node.await_serving(good)
    assert caplog.text.count("keeps its certificates") == 2


def test_a_changed_setting_is_loaded(start):
    node = start()
    new = node.ca.issue("CN=allowed before a restart")
    node.config = node.config.with_dynamic({}, {LOCATION: new.pem_file()})
    node.certificates.on_config()
    node.await_serving(new)


def test_a_stored_setting_that_would_lock_other_nodes_out_is_not_loaded(start, tmp_path, caplog):
    node = start()
    node.config = node.config.with_dynamic({}, {LOCATION: Authority(tmp_path, "CN=Other").issue().pem_file()})
    node.certificates.on_config()
    wait_until(lambda: "would refuse its own certificate" in caplog.text, 20, "the refusal")
    assert node.certificates.of("SSL") is node.first


@pytest.mark.ci
async def test_a_key_store_may_change_to_a_renewed_authority(start, tmp_path):
    old, new, both = renewed(tmp_path)
    stores = {"ssl_truststore_location": both, "ssl_keystore_location": old.issue().pem_file()}
    node = start(**stores, ssl_client_auth="required")
    await node.check(new.issue().pem_file())
    with pytest.raises(ConfigError, match="would refuse its own certificate"):
        await node.check(Authority(tmp_path, names_keys=False).issue().pem_file())


async def test_a_replacement_that_would_lock_others_out_is_refused(start, tmp_path):
    node = start()
    for identity, cause in [
        (node.ca.issue("CN=other"), "is for CN=other, not CN=localhost, and ssl.allow.dn.changes"),
        (node.ca.issue(hosts=["localhost"]), "lacks the names 127.0.0.1, and ssl.allow.san.changes"),
        (node.ca.issue(days=-1), "expired"),
        (Authority(tmp_path, "CN=Other").issue(), "its trust store would refuse its own certificate"),
    ]:
        with pytest.raises(ConfigError, match=cause):
            await node.check(identity.pem_file())
    await node.check(node.ca.issue(hosts=["localhost", "127.0.0.1", "more"]).pem_file())
    assert node.certificates.of("SSL") is node.first


def test_settings_allow_other_names(start):
    node = start(ssl_allow_dn_changes="true", ssl_allow_san_changes="true")
    new = node.ca.issue("CN=other", ["other"])
    node.point_to(new.pem_file())
    node.await_serving(new)


async def test_a_bad_file_does_not_hold_up_changes_of_other_settings(start):
    node = start()
    node.point_to(node.ca.file)
    await node.certificates.check(node.config.with_dynamic({}, {"max.connections": "5"}), ["max.connections"])
    with pytest.raises(ConfigError, match="no private key"):
        await node.check(str(node.link))
