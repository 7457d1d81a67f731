"""Stores as keytool and openssl write them, and Kafka's own tools over TLS."""

import shlex
from pathlib import Path

import pytest
from tests.support.clients.toolchains import kafka_tool, needed, run
from tests.support.processes.presets import cluster_flavour
from tests.support.processes.tls_cluster import TlsCluster
from tests.support.security.pki import PASSWORD, Authority
from tests.support.waiting import wait_until

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.tls.contexts import load

pytestmark = pytest.mark.long

IMPORT = f"keytool -importkeystore -srckeystore {{p12}} -srcstorepass {PASSWORD} -destkeystore {{out}} -deststorepass"
EXPORT = "openssl pkcs12 -export -out {out} -passout"
TRUST = "keytool -importcert -noprompt -file {ca} -keystore {out}"
ENCRYPT = "openssl pkcs8 -topk8 -provider legacy -provider default -in {pem} -out {out} -passout pass:secret"
CIPHERS = [
    *(
        f"-v1 PBE-{name}"
        for name in ("MD5-DES", "SHA1-3DES", "SHA1-RC2-40", "SHA1-RC2-128", "SHA1-RC4-40", "SHA1-RC4-128")
    ),
    *(f"-v1 PBE-{name}" for name in ("SHA1-DES", "MD5-RC2-64", "SHA1-RC2-64")),
    *("-v2 aes128 -v2prf hmacWithSHA1", "-v2 aes256 -v2prf hmacWithSHA512", "-v2 des3", "-v2 rc2", "-scrypt"),
]
UNPROTECTED = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE -J-Dkeystore.pkcs12.macAlgorithm=NONE"


def written(command, ca, own):
    files = {"p12": own.pkcs12_file(), "pem": own.pem_file(), "ca": ca.file, "out": ca.folder / "store"}
    program, *arguments = shlex.split(command.format(**files))
    run([needed(program, "writes the store"), *arguments])
    return str(files["out"])


def loaded(ca, **settings):
    named = {"ssl." + name.replace("_", "."): value for name, value in settings.items()}
    return load(NodeConfig(ca.node_properties() | named), "SSL")


@pytest.mark.parametrize(
    ("command", "password"),
    [
        (f"{IMPORT} secret -deststoretype JKS -srcalias key -destkeypass secret", "secret"),
        (f"{IMPORT} secret -deststoretype PKCS12 -destkeypass secret -srcalias key", "secret"),
        (f"{IMPORT} secret -J-Dkeystore.pkcs12.legacy -destkeypass secret -srcalias key", "secret"),
        (f"{EXPORT} pass:sésame -in {{pem}}", "sésame"),
        (f"{EXPORT} pass:secret -in {{pem}} -legacy", "secret"),
        (f"{EXPORT} pass:secret -in {{pem}} -macalg sha3-256", "secret"),
        (f"{EXPORT} pass: -in {{pem}}", ""),
        ("openssl ec -in {pem} -out {out}", None),
        *((f"{ENCRYPT} {cipher}", None) for cipher in CIPHERS),
    ],
)
def test_key_stores(tmp_path, command, password):
    ca = Authority(tmp_path, "CN=Intermediate", Authority(tmp_path))
    own = ca.issue()
    store = written(command, ca, own)
    if password is None:
        Path(store).write_text(Path(store).read_text() + own.chain_pem)
    tls = loaded(ca, keystore_location=store, keystore_password="secret" if password is None else password)
    assert (tls.key_pem.decode(), tls.chain_pem.decode()) == (own.key_pem(), own.chain_pem)


@pytest.mark.parametrize(
    ("command", "password"),
    [
        (f"{TRUST} -storetype JKS -storepass secret", "secret"),
        (f"{TRUST} -storetype JKS -storepass secret", ""),
        (f"{TRUST} -storetype PKCS12 -storepass secret", "secret"),
        (f"{TRUST} -storepass secret -J-Dkeystore.pkcs12.legacy", "secret"),
        (f"{TRUST} -storepass secret {UNPROTECTED}", ""),
        (f"{TRUST} -storepass secret {UNPROTECTED}", "changeit"),
        (f"{EXPORT} pass:secret -nokeys -in {{ca}}", "secret"),
        ("openssl x509 -in {ca} -addtrust serverAuth -out {out}", ""),
    ],
)
def test_trust_stores(tmp_path, command, password):
    ca = Authority(tmp_path)
    tls = loaded(ca, truststore_location=written(command, ca, ca.issue()), truststore_password=password)
    assert tls.trusted_pem.decode() == ca.pem


@pytest.mark.parametrize("kind", ["JKS", "PKCS12"])
def test_a_key_store_as_a_trust_store_has_the_issuer_only_if_it_was_imported(tmp_path, kind):
    ca = Authority(tmp_path, "CN=Intermediate", Authority(tmp_path))
    own = ca.issue()
    for command, expected in [
        (f"{IMPORT} secret -deststoretype {kind} -srcalias key -destkeypass secret", {own.der}),
        (f"{TRUST} -storepass secret", {own.der, ca.own.der}),
    ]:
        tls = loaded(ca, truststore_location=written(command, ca, own), truststore_password="secret")
        assert {one.encoded for one in tls.trusted} == expected


def test_an_rsa_key_in_jks_with_a_password_of_its_own(tmp_path):
    ca = Authority(tmp_path)
    command = "keytool -genkeypair -keyalg RSA -dname CN=a -keystore {out} -storetype JKS"
    store = written(f"{command} -storepass secret -keypass another", ca, ca.issue())
    assert loaded(ca, keystore_location=store, keystore_password="secret", key_password="another").key_pem
    with pytest.raises(ConfigError, match=r"ssl\.key\.password is not set"):
        loaded(ca, keystore_location=store, keystore_password="secret")


def test_kafka_configs_replaces_a_key_store(tmp_path):
    cluster = TlsCluster(cluster_flavour(), tmp_path, 1, {"ssl.client.auth": "required"})
    client = cluster.ca.node_properties(cluster.ca.issue("CN=admin")) | {"security.protocol": "SSL"}
    (tmp_path / "client").write_text("".join(f"{name}={value}\n" for name, value in client.items()))
    new = cluster.ca.issue("CN=node")
    with cluster:
        cluster.start()
        kafka_tool(
            *("org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", cluster.tls_bootstrap),
            *("--command-config", str(tmp_path / "client"), "--alter", "--broker", "1"),
            *("--add-config", f"listener.name.ssl.ssl.keystore.location={new.pem_file()}"),
        )
        wait_until(lambda: cluster.certificate_of(1) == new.der, 20, "the new certificate")
