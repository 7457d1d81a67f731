"""tests/compat/test_tls_tools.py has the stores that keytool and openssl write."""

import hashlib
import struct
from pathlib import Path

import pytest
from tests.pki import PASSWORD, Authority

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.stores import read_identity, read_trusted


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path, "CN=Intermediate", Authority(tmp_path))


def security(**settings):
    named = {f"listener.name.ssl.ssl.{name.replace('_', '.')}": value for name, value in settings.items()}
    return NodeConfig(named).security_of("SSL")


def saved(ca, data):
    (ca.folder / "store").write_bytes(data.encode() if isinstance(data, str) else data)
    return str(ca.folder / "store")


def jks_trusting(certificate):
    store = struct.pack(">IIIIH2sQH5sI", 0xFEEDFEED, 2, 1, 2, 2, b"ca", 0, 5, b"X.509", len(certificate))
    store += certificate
    return store + hashlib.sha1(PASSWORD.encode("utf-16-be") + b"Mighty Aphrodite" + store).digest()


KEY_STORES = {
    "pem": lambda ca, own: {"keystore_location": own.pem_file(), "keystore_type": "PEM"},
    "from windows": lambda ca, own: {
        "keystore_location": saved(ca, "\ufeff" + Path(own.pem_file()).read_text().replace("\n", "\r\n"))
    },
    "issuer first": lambda ca, own: {"keystore_location": saved(ca, ca.pem + own.chain_pem + own.key_pem())},
    "encrypted pem": lambda ca, own: {
        "keystore_location": saved(ca, own.key_pem("sésame") + own.chain_pem),
        "key_password": "sésame",
    },
    "joined with blanks": lambda ca, own: {
        "keystore_key": own.key_pem().replace("\n", " "),
        "keystore_certificate_chain": own.chain_pem.replace("\n", " "),
    },
    "joined with nothing": lambda ca, own: {
        "keystore_key": own.key_pem("x").replace("\n", ""),
        "key_password": "x",
        "keystore_certificate_chain": own.chain_pem.replace("\n", ""),
    },
    "pkcs12 as type jks": lambda ca, own: {
        "keystore_location": own.pkcs12_file(),
        "keystore_password": PASSWORD,
    },
}


@pytest.mark.parametrize("kind", KEY_STORES)
def test_a_key_store_gives_the_key_and_its_chain_in_order(ca, kind):
    own = ca.issue()
    key, chain = read_identity(security(**KEY_STORES[kind](ca, own)))
    assert (key.public_key(), chain) == (own.key.public_key(), own.chain)


def test_trust_stores(ca):
    jks = saved(ca, jks_trusting(ca.own.der))
    for settings in (
        {"truststore_location": ca.file},
        {"truststore_certificates": ca.pem.replace("\n", " ")},
        {"truststore_location": ca.pkcs12_file(), "truststore_password": PASSWORD},
        {"truststore_location": jks, "truststore_password": PASSWORD},
        {"truststore_location": jks},
    ):
        assert read_trusted(security(**settings)) == [ca.own.certificate]
    with pytest.raises(ConfigError, match=r"listener\.name\.ssl\.ssl\.truststore\.password is wrong"):
        read_trusted(security(truststore_location=jks, truststore_password="other"))


def test_a_bad_key_store_names_the_setting_and_the_cause(ca):
    own = ca.issue()
    pkcs12, chain = Path(own.pkcs12_file()).read_bytes(), own.chain_pem
    for data, more, cause in [
        (b"", {}, "the file is empty"),
        (own.der, {}, "its format is none of JKS, PKCS12, PEM"),
        (chain, {}, "it has no private key"),
        (own.key_pem(), {}, "it has no certificate"),
        (ca.issue().key_pem() + chain, {}, "the private key does not match"),
        (own.key_pem().replace("\n", "\n?", 1) + chain, {}, "Base64 of a PRIVATE KEY is damaged"),
        (own.key_pem().replace("\n", "\nProc-Type: 4,ENCRYPTED\n", 1) + chain, {}, "openssl pkcs8 -topk8"),
        (own.key_pem("x") + chain, {}, "ssl.key.password is not set"),
        (own.key_pem("x") + chain, {"key_password": "hunter2"}, "ssl.key.password is wrong"),
        (pkcs12, {}, "ssl.keystore.password is not set"),
        (pkcs12, {"keystore_password": "hunter2"}, "ssl.keystore.password is wrong"),
        (pkcs12, {"keystore_type": "PKCS11"}, "ssl.keystore.type is PKCS11"),
        (pkcs12, {"keystore_key": own.key_pem()}, "cannot both be set"),
        (Path(ca.pkcs12_file()).read_bytes(), {"keystore_password": PASSWORD}, "it has no private key"),
        (jks_trusting(own.der), {}, "it has no private key"),
        (jks_trusting(own.der)[:100], {}, "cut off"),
    ]:
        with pytest.raises(ConfigError, match=r"listener\.name\.ssl\.ssl\.keystore\.location") as refusal:
            read_identity(security(keystore_location=saved(ca, data), **more))
        assert cause in str(refusal.value)
        assert "hunter2" not in str(refusal.value)
    with pytest.raises(ConfigError, match="absent cannot be read: No such file"):
        read_identity(security(keystore_location=str(ca.folder / "absent")))
