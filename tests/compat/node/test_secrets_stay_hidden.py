"""A node full of marked secrets, at debug level: whatever goes wrong, no output and no answer has one of them."""

from __future__ import annotations

import asyncio
import json
import stat
import subprocess
import urllib.error
import urllib.request
from base64 import b64encode
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from tests.support.processes.servers import HOST, Odradek, Server, quiet_ports
from tests.support.security.pki import Authority

from odradek.client import Admin, OdradekError, Security
from odradek.client.descriptions import ConfigResource as GrpcResource

MARK = "hunter2"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
LISTENER = "listener.name.plaintext"


def settings(folder: Path, ca: Authority, grpc: int, http: int) -> dict[str, str]:
    return {
        "listener.security.protocol.map": "PLAINTEXT:SASL_SSL",
        "odradek.grpc.listener": f"{HOST}:{grpc}",
        "odradek.http.listener": f"{HOST}:{http}",
        "ssl.keystore.location": ca.issue().pkcs12_file(f"{MARK}-store"),
        f"{LISTENER}.ssl.keystore.password": f"{MARK}-store",
        "ssl.keystore.password": f"{MARK}-unused",
        "ssl.truststore.location": ca.pkcs12_file(f"{MARK}-trust"),
        "ssl.truststore.password": f"{MARK}-trust",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        f"{LISTENER}.plain.sasl.jaas.config": f'{PLAIN} user_admin="{MARK}-admin";',
        "odradek.scram.users": f"SCRAM-SHA-256=[name=bob,password={MARK}-bob]",
        "delegation.token.secret.key": f"{MARK}-tokens",
        "connection.failed.authentication.delay.ms": "0",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "odradek.audit.log": str(folder / "audit.log"),
        "odradek.audit.events": "denied,change,login_failed,login,allowed",
        "acme.plugin.password": f"{MARK}-unknown",
    }


def over_kafka(server: Server, ca: Authority) -> list[object]:
    def client(mechanism, user, password, **more):
        login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
        common = {"bootstrap.servers": server.bootstrap, "security.protocol": "SASL_SSL", "log_level": 0}
        return AdminClient(ca.librdkafka_properties() | common | login | more)

    def alter(name, value):
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        (future,) = admin.incremental_alter_configs(
            [ConfigResource("broker", "1", incremental_configs=[entry])]
        ).values()
        return future.exception(30)

    admin, seen = client("PLAIN", "admin", f"{MARK}-admin"), []
    admin.list_topics(timeout=30)
    for mechanism, user in ("PLAIN", "admin"), ("SCRAM-SHA-256", "bob"):
        errors = []
        refused = client(mechanism, user, f"{MARK}-wrong", error_cb=errors.append)
        while "Authentication failed" not in str(errors):
            refused.poll(0.05)
        seen.append(errors)
    upsertion = UserScramCredentialUpsertion(
        "eve", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"x"
    )
    admin.alter_user_scram_credentials([upsertion])["eve"].result(30)
    assert alter("acme.plugin.secret", f"{MARK}-dynamic") is None
    for name in f"{LISTENER}.ssl.keystore.password", "ssl.key.password", "delegation.token.secret.key":
        seen.append(alter(name, f"{MARK}-refused"))
        assert isinstance(seen[-1], KafkaException)
    (future,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    entries = future.result(30)
    assert (
        entries["acme.plugin.secret"].is_sensitive and entries[f"{LISTENER}.ssl.keystore.password"].synonyms
    )
    return [*seen, *(str(one) for entry in entries.values() for one in (entry, *entry.synonyms.values()))]


async def over_grpc(port: int, ca: Authority) -> list[object]:
    def client(password):
        return Admin(f"{HOST}:{port}", security=Security(tls_ca=ca.file, username="admin", password=password))

    async with client(f"{MARK}-wrong") as admin:
        with pytest.raises(OdradekError) as refused:
            await admin.get_cluster()
    async with client(f"{MARK}-admin") as admin:
        entries = [one async for one in admin.list_configs(GrpcResource.node(1))]
        (findings,) = [
            one async for one in admin.list_configs(GrpcResource.node(1), ["odradek.security.findings"])
        ]
    assert "odradek.scram.users" in json.loads(findings.value)[0]["problem"]
    return [refused.value, entries, findings]


def over_http(port: int, ca: Authority, password: str) -> bytes:
    header = {"Authorization": f"Basic {b64encode(f'admin:{password}'.encode()).decode()}"}
    request = urllib.request.Request(f"https://{HOST}:{port}/metrics", headers=header)
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ca.client_context())
    )
    try:
        answer = opener.open(request, timeout=30)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        return answer.read()


@pytest.mark.ci
def test_a_running_node(tmp_path, monkeypatch):
    ca, (grpc, http) = Authority(tmp_path), quiet_ports(2)
    given = settings(tmp_path, ca, grpc, http)
    # Some secrets come as they come to Kafka's image: as arguments of the JVM, and in variables of several lines.
    del given[f"{LISTENER}.plain.sasl.jaas.config"]
    (tmp_path / "jaas").write_text(f'KafkaServer {{ {PLAIN} user_admin="${{admin}}"; }};', "utf-16")
    store = "-Djavax.net.ssl.trustStore"
    for variable, text in {
        "KAFKA_JMX_OPTS": f"-Djava.security.auth.login.config={tmp_path}/jaas -Dadmin={MARK}-admin",
        "KAFKA_OPTS": f"{store}={given.pop('ssl.truststore.location')} {store}Password={MARK}-trust",
        "EXTRA_ARGS": f"-Djavax.net.ssl.keyStorePassword={MARK}-unused",
        "KAFKA_SSL_KEYSTORE_PASSWORD": rf"{MARK}\\unused",
        "KAFKA_DELEGATION_TOKEN_SECRET_KEY": given.pop("delegation.token.secret.key") + r"\\2",
        "KAFKA_ODRADEK_SCRAM_USERS": given.pop("odradek.scram.users").replace(",", ",\\\n  "),
    }.items():
        monkeypatch.setenv(variable, text)
    with Server(Odradek(), tmp_path, given) as server:
        server.spawn("--log-level", "debug")
        seen = [*over_kafka(server, ca), *asyncio.run(over_grpc(grpc, ca))]
        seen += [over_http(http, ca, f"{MARK}-{which}") for which in ("admin", "wrong")]
        assert server.stop() == 0
    log, audit = server.log.read_text(), (tmp_path / "audit.log").read_text()
    assert "failed (PLAIN)" in log and "acme.plugin.secret" in log and "login_failed" in audit
    assert "keyStorePassword in EXTRA_ARGS" in log and "backslashes of KAFKA_DELEGATION_TOKEN" in log
    for text in repr(seen), log, audit:
        assert MARK not in text and b64encode(f"admin:{MARK}".encode()).decode()[:16] not in text
    assert stat.S_IMODE((tmp_path / "data" / "raft").stat().st_mode) == 0o700


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "value"),
    [
        (f"{LISTENER}.ssl.keystore.password", f"{MARK}-wrong"),
        (f"{LISTENER}.plain.sasl.jaas.config", f'{PLAIN} user_admin="{MARK};'),
        (f"{LISTENER}.plain.sasl.jaas.config", f"{PLAIN} user_admin {MARK};"),
        (f"{LISTENER}.plain.sasl.jaas.config", f"{PLAIN} user_admin=a {MARK};"),
        (f"{LISTENER}.plain.sasl.jaas.config", f"{MARK} required;"),
        ("odradek.scram.users", f"SCRAM-SHA-256=[name=bob,password=a,{MARK}]"),
        ("odradek.scram.users", f"bob:{MARK}"),
        ("ssl.keystore.key", f"-----BEGIN PRIVATE KEY----- {MARK}"),
    ],
)
def test_a_start_that_fails(tmp_path, name, value):
    given = settings(tmp_path, Authority(tmp_path), 0, 0) | {name: value}
    command = [*Odradek().command(tmp_path, 0, given), "--log-level", "debug"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 2
    assert MARK not in done.stdout + done.stderr
