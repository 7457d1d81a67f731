"""tests/compat/clients/test_tls_tools.py has the stores that keytool and openssl write."""

import hashlib
import ssl
import struct
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    pkcs12,
)
from tests.support.security.pki import PASSWORD, Authority, renewed

from odradek.node.config import ConfigError, NodeConfig, load_config
from odradek.node.security.tls.stores import read_identity, read_trusted


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path, "CN=Intermediate", Authority(tmp_path))


def security(**settings):
    named = {f"listener.name.ssl.ssl.{name.replace('_', '.')}": value for name, value in settings.items()}
    return NodeConfig(named).security_of("SSL")


def saved(ca, data):
    (ca.folder / "store").write_bytes(data.encode() if isinstance(data, str) else data)
    return str(ca.folder / "store")


def jks_trusting(certificate, password=PASSWORD):
    store = struct.pack(">IIIIH2sQH5sI", 0xFEEDFEED, 2, 1, 2, 2, b"ca", 0, 5, b"X.509", len(certificate))
    store += certificate
    return store + hashlib.sha1(password.encode("utf-16-be") + b"Mighty Aphrodite" + store).digest()


def trusted(**settings):
    return [one.encoded for one in read_trusted(security(**settings))]


def pkcs12_of(*bags):
    """Without a MAC, and in BER with open lengths, as from Bouncy Castle."""

    def data(content):
        pieces = (primitive(4, content[at : at + 100]) for at in range(0, len(content), 100))
        return typed("2a864886f70d010701", nested(0x24, *pieces))

    return nested(0x30, b"\2\1\3", data(nested(0x30, data(nested(0x30, *bags)))))


def primitive(tag, content):
    return bytes([tag, 0x82]) + len(content).to_bytes(2) + content


def nested(tag, *parts):
    return bytes([tag, 0x80]) + b"".join(parts) + b"\0\0"


def typed(oid, value, *more):
    return nested(0x30, primitive(6, bytes.fromhex(oid)), nested(0xA0, value), *more)


def bag(kind, value, key_id=b"", is_trusted=False):
    attributes = {"2a864886f70d010915": key_id, "6086480186f966adca7b0101": b"any" * is_trusted}
    listed = [
        nested(0x30, primitive(6, bytes.fromhex(oid)), nested(0x31, primitive(4, text)))
        for oid, text in attributes.items()
        if text
    ]
    return typed(f"2a864886f70d010c0a010{kind}", value, nested(0x31, *listed))


def key_bag(identity, password, key_id):
    encryption = BestAvailableEncryption(password.encode())
    return bag(2, identity.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, encryption), key_id)


def certificate_bag(encoded, **attributes):
    return bag(3, typed("2a864886f70d01091601", primitive(4, encoded)), **attributes)


def with_own_password(ca, own):
    bags = (
        key_bag(own, "of the key", b"1"),
        certificate_bag(ca.own.der),
        certificate_bag(own.der, key_id=b"1"),
    )
    return pkcs12_of(*bags)


def in_triple_des(own):
    encryption = PrivateFormat.PKCS12.encryption_builder().key_cert_algorithm(
        pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC
    )
    encryption = encryption.kdf_rounds(2).build("sésame".encode())
    return pkcs12.serialize_key_and_certificates(b"key", own.key, own.certificate, own.chain[1:], encryption)


KEY_STORES = {
    "pkcs12 whose key has its own password": lambda ca, own: {
        "keystore_location": saved(ca, with_own_password(ca, own)),
        "keystore_password": PASSWORD,
        "key_password": "of the key",
    },
    "pkcs12 whose key has the store's password": lambda ca, own: {
        "keystore_location": saved(ca, in_triple_des(own)),
        "keystore_password": "sésame",
        "key_password": "ignored by keytool",
    },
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
    assert (key.public_key(), [one.details for one in chain]) == (own.key.public_key(), own.chain)


def test_trust_stores(ca):
    jks = saved(ca, jks_trusting(ca.own.der))
    for settings in (
        {"truststore_location": ca.file},
        {"truststore_certificates": ca.pem.replace("\n", " ")},
        {"truststore_location": ca.pkcs12_file(), "truststore_password": PASSWORD},
        {"truststore_location": jks, "truststore_password": PASSWORD},
        {"truststore_location": jks},
    ):
        assert trusted(**settings) == [ca.own.der]
    with pytest.raises(ConfigError, match=r"listener\.name\.ssl\.ssl\.truststore\.password is wrong"):
        read_trusted(security(truststore_location=jks, truststore_password="other"))


def test_of_a_key_entry_only_its_own_certificate_is_trusted(ca):
    one, other = ca.issue(), ca.issue()
    assert trusted(truststore_location=one.pkcs12_file(), truststore_password=PASSWORD) == [one.der]
    entries = [certificate_bag(ca.own.der)]
    for identity, key_id in (one, b"1"), (other, b"2"):
        entries += key_bag(identity, "unknown", key_id), certificate_bag(identity.der, key_id=key_id)
    assert trusted(truststore_location=saved(ca, pkcs12_of(*entries))) == [one.der, other.der]
    entries.append(certificate_bag(ca.own.der, is_trusted=True))
    assert trusted(truststore_location=saved(ca, pkcs12_of(*entries))) == [ca.own.der, one.der, other.der]


def test_an_issuer_that_is_not_trusted_is_named(ca, caplog):
    own = ca.issue()
    trusted(truststore_location=ca.pkcs12_file(), truststore_password=PASSWORD)
    assert not caplog.text
    trusted(truststore_location=own.pkcs12_file(), truststore_password=PASSWORD)
    assert own.pkcs12_file() in caplog.text and "and not CN=Intermediate. To trust" in caplog.text
    key, issuer = key_bag(own, "unknown", b""), certificate_bag(ca.own.der)
    assert trusted(truststore_location=saved(ca, pkcs12_of(key, certificate_bag(own.der), issuer))) == [
        own.der
    ]
    for bags in (issuer, key), (key_bag(own, "unknown", b"1"), issuer):
        with pytest.raises(ConfigError, match="and not CN=Intermediate"):
            trusted(truststore_location=saved(ca, pkcs12_of(*bags)))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("variable", "password"),
    [(r"a\\b\!", r"a\\b\!"), (r"a\\b\!", r"a\b!"), (r"a\$b", r"a\$b"), (r"a\$b", "a$b")],
)
def test_a_store_decides_what_the_backslashes_of_its_password_mean(ca, variable, password):
    own = ca.issue()
    environ = {f"KAFKA_SSL_{name}_PASSWORD": variable for name in ("KEYSTORE", "TRUSTSTORE")}
    environ["KAFKA_SSL_KEYSTORE_LOCATION"] = own.pkcs12_file(password)
    environ["KAFKA_SSL_TRUSTSTORE_LOCATION"] = saved(ca, jks_trusting(ca.own.der, password))
    loaded = load_config(environ=environ)
    settings = loaded.config.with_dynamic({}, {}).security_of("SSL")
    assert read_identity(settings).chain[0].encoded == own.der
    assert read_trusted(settings)[0].encoded == ca.own.der
    assert "backslashes" not in repr(loaded.notes)


@pytest.mark.filterwarnings("error")
def test_a_serial_number_of_zero_never_reaches_cryptography(ca):
    serial = ca.own.certificate.serial_number.to_bytes(20).lstrip(b"\0")
    serial = b"\0" * (serial[0] >> 7) + serial
    old = ca.own.der[4:].replace(bytes([2, len(serial)]) + serial, b"\2\1\0")
    signed_end = 4 + int.from_bytes(old[2:4]) - len(serial) + 1
    root = primitive(0x30, primitive(0x30, old[4:signed_end]) + old[signed_end:])
    for store in ssl.DER_cert_to_PEM_cert(root), jks_trusting(root), pkcs12_of(certificate_bag(root)):
        assert trusted(truststore_location=saved(ca, store)) == [root]
    own = ca.issue()
    store = own.key_pem() + ssl.DER_cert_to_PEM_cert(own.der) + ssl.DER_cert_to_PEM_cert(root)
    chain = read_identity(security(keystore_location=saved(ca, store))).chain
    assert [(one.encoded, one.name) for one in chain] == [
        (own.der, "CN=localhost"),
        (root, "CN=Intermediate"),
    ]


def test_a_chain_leaves_out_another_authority_of_the_same_name(tmp_path):
    old, new, _ = renewed(tmp_path)
    own = new.issue()
    store = saved(new, own.key_pem() + own.chain_pem + old.pem + new.pem)
    assert [one.encoded for one in read_identity(security(keystore_location=store)).chain] == [
        own.der,
        new.own.der,
    ]


@pytest.mark.ci
def test_a_damaged_pkcs12_file_is_only_a_config_error(ca):
    store = with_own_password(ca, ca.issue())
    for at in range(0, len(store), 29):
        for damaged in store[:at], store[:at] + bytes([store[at] ^ 0x81]) + store[at + 1 :]:
            with suppress(ConfigError):
                trusted(truststore_location=saved(ca, damaged))
    with pytest.raises(ConfigError, match="cut off or damaged"):
        trusted(truststore_location=saved(ca, store[:-9]))


def test_a_bad_key_store_names_the_setting_and_the_cause(ca):
    own = ca.issue()
    pkcs12, chain = Path(own.pkcs12_file()).read_bytes(), own.chain_pem
    cbc, gcm = bytes.fromhex("60864801650304012a"), bytes.fromhex("60864801650304012e")
    unknown = ssl.DER_cert_to_PEM_cert(
        ssl.PEM_cert_to_DER_cert(own.key_pem("x").replace("ENCRYPTED PRIVATE KEY", "CERTIFICATE")).replace(
            cbc, gcm
        )
    )
    unknown = unknown.replace("CERTIFICATE", "ENCRYPTED PRIVATE KEY") + chain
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
        (with_own_password(ca, own), {"keystore_password": "hunter2"}, "the key needs a password of its own"),
        (with_own_password(ca, own), {"key_password": "hunter2"}, "ssl.key.password is wrong"),
        (unknown, {"key_password": "x"}, "algorithm 2.16.840.1.101.3.4.1.46, which is not supported"),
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
