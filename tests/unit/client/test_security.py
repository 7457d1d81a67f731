"""`Security` against real nodes. A client that retried a refusal would run into the timeout of its test."""

import asyncio
import os
import sys

import pytest
from tests.support.processes.servers import Odradek, Server, free_port
from tests.support.security.pki import Authority, renewed, weak
from tests.support.security.secured import login, secured, token
from tests.support.waiting import until

from odradek.client import (
    AccessDeniedError,
    Admin,
    AuthenticationError,
    CallTimeoutError,
    Consumer,
    NodeUnavailableError,
    Producer,
    Security,
    sync,
)
from odradek.client.descriptions import Acl
from odradek.client.patterns import Cluster, RetryPolicy, WorkQueue, running
from odradek.testing import Broker

pytestmark = pytest.mark.timeout(25)


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


async def write(servers, security, **settings):
    async with Producer(servers, security=security, **settings) as producer:
        if not settings:
            return await producer.publish("t", b"v")
        async with producer.transaction():
            return await producer.publish("t", b"v")


async def read(servers, security):
    async with Consumer(servers, topics=["t"], group_id="g", security=security) as consumer:
        return (await anext(consumer)).value


async def create(servers, security):
    await Cluster(servers, security=security).create_topic("t")


async def refused(broker, security, match, kind=AuthenticationError):
    for use in create, write, read, lambda *given: write(*given, transactional_id="x"):
        with pytest.raises(kind, match=match) as raised:
            await use(broker.grpc_servers, security)
        assert not raised.value.is_retriable and "secret" not in repr(raised.value)


async def test_all_clients_log_in_and_report_refusals_at_once(ca, tmp_path):
    async with Broker(settings=secured(ca, identity=ca.issue("CN=node", ["127.0.0.1", "node"]))) as broker:
        servers = broker.grpc_servers
        await create(servers, login(ca, "root"))
        await write(servers, Security(tls_ca=ca.file, token=token("root") + "\n", tls_server_name="node"))
        assert await read(servers, Security(tls_ca=ca.file, token=lambda: token("root"))) == b"v"

        def blocking():
            with sync.Admin(servers, security=login(ca, "root")) as admin:
                return admin.get_topic("t").name

        assert await asyncio.to_thread(blocking) == "t"
        await refused(broker, login(ca, "root", "wrong secret"), "SASL_AUTHENTICATION_FAILED")
        await refused(broker, login(ca, "alice"), "AUTHORIZATION_FAILED", AccessDeniedError)
        await refused(broker, Security(tls_ca=ca.file), "expected the header authorization")
        await refused(broker, Security(tls_ca=ca.file, token=lambda: "a\nsecret"), "token function failed")
        await refused(broker, None, "the node expects TLS")
        await refused(broker, Security(tls_ca=Authority(tmp_path / "other").file), r"not trusted.*see tls_ca")
        await refused(broker, Security(tls_ca=ca.file, tls_server_name="other"), "see tls_server_name")


async def test_client_certificates(ca, tmp_path):
    root, stranger = ca.issue("CN=root"), Authority(tmp_path / "other").issue("CN=root")
    settings = secured(ca, "SSL") | {"ssl.client.auth": "required", "super.users": "User:CN=root"}
    async with Broker(settings=settings) as broker:
        await write(broker.grpc_servers, Security(tls_ca=ca.file, tls_cert=root.pem_file()))
        apart = {
            "tls_cert": root.chain_file(),
            "tls_key": root.key_file("secret"),
            "tls_key_password": "secret",
        }
        assert await read(broker.grpc_servers, Security(tls_ca=ca.file, **apart)) == b"v"
        wide = tmp_path / "utf-16.pem"
        wide.write_text(f"# für Tests\n{root.key_pem()}{root.chain_pem}", "utf-16", newline="\r\n")
        await write(broker.grpc_servers, Security(tls_ca=ca.file, tls_cert=wide))
        await refused(broker, Security(tls_ca=ca.file), "requires a client certificate")
        await refused(broker, Security(tls_ca=ca.file, tls_cert=stranger.pem_file()), "does not accept")


@pytest.mark.ci
@pytest.mark.skipif(
    sys.platform != "linux", reason="elsewhere the node's gRPC tries only one authority of a name"
)
async def test_an_authority_that_was_renewed_under_its_name(tmp_path, caplog):
    old, new, both = renewed(tmp_path)
    settings = secured(new, "SSL") | {"ssl.client.auth": "required", "super.users": "User:CN=root"}
    settings["ssl.truststore.location"] = both
    async with Broker(settings=settings) as broker:
        of_old, of_new, stranger = (
            Security(tls_ca=both, tls_cert=one.issue("CN=root").pem_file())
            for one in (old, new, Authority(tmp_path, names_keys=False))
        )
        port = int(broker.grpc_servers.rpartition(":")[2])
        await create(broker.grpc_servers, of_new)
        await write(broker.grpc_servers, of_old)
        assert "no answer" not in caplog.text
        with pytest.raises(AuthenticationError, match="does not accept"):
            await write(broker.grpc_servers, stranger)
        async with Admin(broker.grpc_servers, security=of_old) as admin:
            await admin.get_cluster()
            await broker.stop()
            os.replace(old.issue("CN=node").pem_file(), settings["ssl.keystore.location"])
            async with Broker(settings=settings, grpc_port=port):
                await admin.get_cluster()


async def test_a_password_crosses_as_plain_text_only_on_request(ca):
    async with Broker(settings=secured(ca, "SASL_PLAINTEXT")) as broker:
        await refused(broker, login(ca, "root"), "the node expects plain text")
        await write(broker.grpc_servers, Security(tls=False, username="root", password="root-secret"))


@pytest.mark.ci
async def test_a_consumer_outlives_its_tokens(ca):
    tokens = []

    def issue():
        tokens.append(token("root", 100))
        return tokens[-1]

    async with Broker(settings=secured(ca)) as broker:
        await create(broker.grpc_servers, login(ca, "root"))
        node = broker._server._node
        wall_ms = node.wall_ms
        node.authenticator._wall_ms = lambda: wall_ms() + 99_700
        async with Consumer(
            broker.grpc_servers, topics=["t"], security=Security(tls_ca=ca.file, token=issue)
        ) as consumer:
            while len(tokens) < 5:  # each stream also looks up the nodes
                assert not await consumer.poll(timeout_ms=20)
            node.authenticator._wall_ms = wall_ms
            await write(broker.grpc_servers, login(ca, "root"))
            assert (await anext(consumer)).value == b"v"


@pytest.mark.ci
async def test_a_producer_goes_on_when_its_user_is_back(ca):
    async with (
        Broker(settings=secured(ca)) as broker,
        Admin(broker.grpc_servers, security=login(ca, "root")) as admin,
        Producer(broker.grpc_servers, security=login(ca, "bob", "b")) as producer,
    ):
        for offset in range(2):
            with pytest.raises(AuthenticationError):
                await producer.publish("t", b"lost")
            await admin.create_acls([Acl("User:bob", "all", "topic", "*")])
            await admin.set_user("bob", "b")
            assert (await producer.publish("t", b"v")).offset == offset
            await admin.delete_user("bob")


@pytest.mark.ci
async def test_a_fault_of_tls_at_an_address_that_has_answered_is_retried(ca, tmp_path):
    async with Broker(settings=secured(ca, "SSL")) as broker:
        servers, security = broker.grpc_servers, Security(tls_ca=ca.file)
        async with Admin(servers, security=security) as admin:

            async def failure():
                with pytest.raises((NodeUnavailableError, CallTimeoutError)) as raised:
                    await admin.get_cluster()
                return raised.value

            await admin.get_cluster()
            admin._timeout_ms = 500  # a busy machine may need several calls to get to a handshake
            await broker.stop()
            untrusted = secured(Authority(tmp_path / "other"), "SSL")
            async with Broker(settings=untrusted, grpc_port=int(servers.rpartition(":")[2])):
                error = await until(failure, lambda error: "not trusted" in str(error))
    assert isinstance(error, NodeUnavailableError)


def test_wrong_arguments_are_named_and_secrets_are_not(ca):
    one, other = ca.issue(), ca.issue()
    for arguments, said in [
        ({"username": "a"}, "both username and password"),
        ({"username": "a:b", "password": "secret"}, "with ':'"),
        ({"username": "a", "password": "secret", "token": "secret"}, "either"),
        ({"token": "a secret"}, "one word"),
        ({"tls": False, "tls_ca": ca.file}, "need TLS"),
        ({"tls_ca": ca.pkcs12_file()}, "tls_ca: .* no certificate in PEM"),
        ({"tls_cert": weak(ca.folder, bits=1024)[0]}, r"\.pem cannot be used: its key is too short"),
        ({"tls_key": one.key_file()}, "give tls_cert"),
        ({"tls_cert": one.chain_file(), "tls_key": other.key_file()}, "no certificate with its key"),
        (
            {"tls_cert": one.chain_file(), "tls_key": one.key_file("x"), "tls_key_password": "secret"},
            "tls_key_password",
        ),
    ]:
        with pytest.raises(ValueError, match=said) as raised:
            Security(**{"tls_ca": ca.file} | arguments)
        assert "secret" not in str(raised.value)
    with pytest.raises(FileNotFoundError, match="missing"):
        Security(tls_ca=ca.file, tls_cert="missing")
    assert "secret" not in repr(
        [login(ca, "root"), Security(tls=False, token="secret", tls_key_password="secret")]
    )


@pytest.mark.ci
async def test_a_queue_that_exists_needs_only_the_rights_to_write_and_to_read(ca):
    async with Broker(settings=secured(ca)) as broker:
        servers, alice = broker.grpc_servers, login(ca, "alice")
        rights = [("read", "group"), ("read", "topic"), ("write", "topic")]
        async with Admin(servers, security=login(ca, "root")) as admin:
            await admin.create_acls(Acl("User:alice", *right, "jobs") for right in rights)
            with pytest.raises(AccessDeniedError, match="no queue jobs, and this user may not create it"):
                await WorkQueue(Cluster(servers, security=alice), queue="jobs", handler=len).run()
            await admin.create_queue("jobs")
        stranger = Security(tls_ca=ca.file, username="alice", password="wrong")
        with pytest.raises(AuthenticationError):
            await WorkQueue(Cluster(servers, security=stranger), queue="jobs", handler=len).run()
        more = RetryPolicy(max_attempts=9)  # than the queue's limit, which this user may not raise
        worker = WorkQueue(Cluster(servers, security=alice), queue="jobs", handler=len, retry=more)
        async with running(worker), Producer(servers, security=alice) as producer:
            await producer.publish("jobs", b"a", priority=7)
            await until(lambda: worker.counts.done)


@pytest.mark.ci
def test_a_certificate_matches_the_long_form_of_an_ipv6_address(ca, tmp_path):
    port = free_port()
    settings = ca.node_properties(ca.issue(hosts=["::1"])) | {
        "odradek.grpc.listener": f"[::1]:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,GRPC:SSL",
    }
    with Server(Odradek(), tmp_path / "node", settings) as node:
        node.start()
        assert asyncio.run(write(f"[0:0:0:0:0:0:0:1]:{port}", Security(tls_ca=ca.file))).offset == 0
