import os
import ssl
import sys
import tempfile
from contextlib import suppress

import pytest
from tests.support.security.pki import Authority, renewed, weak

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.tls.contexts import load

AES_128 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
CHACHA = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


def loaded(ca, settings, listener="SSL"):
    return load(NodeConfig(ca.node_properties() | settings), listener)


def handshake(server_context, client_context, host="localhost"):
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(back, there, server_hostname=host)
    server = server_context.wrap_bio(there, back, server_side=True)
    for side in (client, server) * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return server


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has files in memory")
def test_a_key_needs_no_temporary_folder_although_python_lacks_memfd_create(ca, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(tempfile, "tempdir", "/no/such/folder")
    assert handshake(loaded(ca, {}).server_context, ca.client_context()).version() == "TLSv1.3"


@pytest.mark.parametrize(
    ("settings", "version", "suite"),
    [
        ({}, "TLSv1.3", "TLS_AES_256_GCM_SHA384"),
        ({"ssl.protocol": "TLSv1.2"}, "TLSv1.3", "TLS_AES_256_GCM_SHA384"),
        ({"ssl.enabled.protocols": "TLSv1.2,TLSv1.1,TLSv1"}, "TLSv1.2", "ECDHE-ECDSA-AES128-GCM-SHA256"),
        (
            {"ssl.cipher.suites": f"TLS_UNKNOWN,{CHACHA},{AES_128}"},
            "TLSv1.2",
            "ECDHE-ECDSA-CHACHA20-POLY1305",
        ),
        (
            {"ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384"},
            "TLSv1.2",
            "ECDHE-ECDSA-AES256-SHA384",
        ),
        ({"ssl.cipher.suites": f"TLS_AES_256_GCM_SHA384,{AES_128}"}, "TLSv1.3", "TLS_AES_256_GCM_SHA384"),
        (
            {"ssl.cipher.suites": f"TLS_AES_128_GCM_SHA256,{AES_128}"},
            "TLSv1.2",
            "ECDHE-ECDSA-AES128-GCM-SHA256",
        ),
    ],
)
def test_versions_and_cipher_suites(ca, settings, version, suite):
    tls = loaded(ca, settings)
    server = handshake(tls.server_context, ca.client_context())
    assert (server.version(), server.cipher()[0]) == (version, suite)
    assert suite in tls.cipher_suites


@pytest.mark.parametrize(
    "settings", [{"ssl.enabled.protocols": "TLSv1.3"}, {"ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"}]
)
def test_tls_12_can_be_refused(ca, settings):
    client = ca.client_context()
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises(ssl.SSLError, match="UNSUPPORTED_PROTOCOL"):
        handshake(loaded(ca, settings).server_context, client)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ssl.enabled.protocols", "TLSv1.1"),
        ("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256"),
        ("ssl.endpoint.identification.algorithm", "none"),
        ("listener.name.ssl.ssl.principal.mapping.rules", "RULE:"),
        ("ssl.keystore.location", ""),
    ],
)
def test_a_setting_that_cannot_be_served_is_named(ca, name, value):
    with pytest.raises(ConfigError, match=name):
        loaded(ca, {name: value})


def test_with_sasl_only_the_listener_s_own_client_auth_counts(ca):
    assert loaded(ca, {"ssl.client.auth": "required"}).client_auth == "required"
    assert loaded(ca, {"ssl.client.auth": "required"}, "SASL_SSL").client_auth == "none"
    own = {"listener.name.sasl_ssl.ssl.client.auth": "required"}
    assert loaded(ca, own, "SASL_SSL").server_context.verify_mode == ssl.CERT_REQUIRED


@pytest.mark.parametrize("client_auth", ["required", "requested"])
def test_client_certificates_need_a_trust_store(ca, client_auth):
    with pytest.raises(ConfigError, match="needs a trust store"):
        loaded(ca, {"ssl.client.auth": client_auth, "ssl.truststore.location": ""})


def test_a_requested_certificate_may_be_missing_but_not_wrong(ca, tmp_path):
    tls = loaded(ca, {"ssl.client.auth": "requested"})
    for identity, principal in (None, "User:ANONYMOUS"), (ca.issue("CN=a,O=b"), "User:CN=a,O=b"):
        server = handshake(tls.server_context, ca.client_context(identity))
        assert tls.principal(server.getpeercert(True)) == principal
    for wrong in Authority(tmp_path).issue(), ca.issue(days=-1):
        with pytest.raises(ssl.SSLCertVerificationError):
            handshake(tls.server_context, ca.client_context(wrong))


def test_an_entry_of_the_trust_store_need_not_be_a_root(ca):
    alice = ca.issue("CN=alice")
    tls = loaded(ca, {"ssl.client.auth": "required", "ssl.truststore.location": alice.chain_file()})
    assert handshake(tls.server_context, ca.client_context(alice)).getpeercert(True) == alice.der
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tls.server_context, ca.client_context(ca.issue("CN=bob")))


def test_a_node_checks_the_host_name_of_another_unless_told_not_to(ca):
    tls = loaded(ca, {})
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        handshake(tls.server_context, tls.client_context, "other")
    lax = loaded(ca, {"ssl.endpoint.identification.algorithm": ""})
    assert handshake(tls.server_context, lax.client_context, "other").version()


def test_without_a_trust_store_the_system_s_authorities_count(ca, monkeypatch):
    tls = loaded(ca, {"ssl.truststore.location": ""})
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tls.server_context, tls.client_context)
    monkeypatch.setenv("SSL_CERT_FILE", ca.file)
    tls = loaded(ca, {"ssl.truststore.location": ""})
    assert handshake(tls.server_context, tls.client_context).version()
    assert tls.trusted_pem.decode() == ca.pem
    assert "PRIVATE" not in repr(tls)


def test_a_broker_needs_no_key_to_connect_to_controllers(ca):
    settings = {
        "process.roles": "broker",
        "node.id": "2",
        "listeners": "PLAINTEXT://localhost:9092",
        "controller.listener.names": "SSL",
        "controller.quorum.voters": "1@localhost:9093",
        "ssl.keystore.location": "",
    }
    tls = loaded(ca, settings, "SSL")
    assert not tls.chain_pem
    assert handshake(loaded(ca, {}).server_context, tls.client_context).version()


@pytest.mark.ci
@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
def test_both_authorities_of_one_name_are_trusted_between_nodes(tmp_path, version):
    old, new, both = renewed(tmp_path)
    below = Authority(tmp_path, "CN=Intermediate", new, names_keys=False)
    settings = {
        "ssl.client.auth": "required",
        "ssl.truststore.location": both,
        "ssl.enabled.protocols": version,
    }
    nodes = [loaded(one, settings) for one in (old, new, below)]
    for server in nodes:
        for client in nodes:
            shown = handshake(server.server_context, client.client_context).getpeercert(True)
            assert shown == client.chain[0].encoded
    stranger = loaded(Authority(tmp_path, names_keys=False), settings)
    expired = loaded(new, settings | {"ssl.keystore.location": new.issue(days=-1).pem_file()})
    for wrong in stranger, expired:
        for server, client in (nodes[0], wrong), (wrong, nodes[0]):
            with pytest.raises(ssl.SSLCertVerificationError):
                handshake(server.server_context, client.client_context)
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        handshake(nodes[1].server_context, nodes[0].client_context, "other")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("flaw", "of_own", "of_peer"),
    [
        ({"has_sha1": True}, "CN=weak is signed with SHA-1", "is signed with SHA-1"),
        ({"bits": 1024}, "RSA key of CN=weak has 1024 bits", "key is too short: RSA needs 2048"),
    ],
)
def test_a_weak_certificate_is_refused_with_its_file_and_the_cause(ca, caplog, flaw, of_own, of_peer):
    store, issuer = weak(ca.folder, **flaw)
    with pytest.raises(ConfigError, match=f"ssl.keystore.location={store} cannot be used: .*{of_own}"):
        loaded(ca, {"ssl.keystore.location": store})
    tls = loaded(ca, {"ssl.client.auth": "required", "ssl.truststore.location": issuer})
    warning = f"{issuer} has entries that no handshake accepts: the RSA key of CN=root has 1024 bits"
    assert (warning in caplog.text) == ("bits" in flaw)
    client = ca.client_context()
    client.set_ciphers("DEFAULT:@SECLEVEL=0")
    client.load_cert_chain(store)
    with pytest.raises(ssl.SSLError) as refusal:
        handshake(tls.server_context, client)
    assert of_peer in tls.reason(refusal.value)
