import asyncio
import json
import re

import pytest
from tests.support.processes.servers import Odradek, Server, free_port
from tests.support.security.pki import Authority
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.client.cli.commands.doctor import dial, exit_code
from odradek.client.doctor.facts import DoctorFinding
from odradek.common import native
from odradek.storage.compaction.compaction import Compaction
from odradek.storage.directory.log_dir import LogDirectory
from odradek.testing import BrokerThread


@pytest.mark.parametrize(
    ("severities", "code"),
    [
        ([], exits.OK),
        (["note"], exits.OK),
        (["note", "warning"], exits.PARTLY),
        (["critical", "warning"], exits.FAILED),
    ],
)
def test_the_exit_code_is_that_of_the_worst(severities, code):
    assert exit_code([DoctorFinding(severity, "c", "s", "p", "a") for severity in severities]) == code


@pytest.fixture
def own_node(odradek, monkeypatch):
    """Points the command at a new node, because other tests leave dead letters on the shared one."""
    with BrokerThread(grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        yield


def test_a_cluster_of_one_is_well(odradek, own_node, tmp_path):
    odradek("topic", "create", "d-topic", "--if-not-exists")
    odradek("group", "seek", "d-group", "--to", "start", "-t", "d-topic")
    outcome = odradek("doctor", "--watch", "0", "-o", "json", "--data", str(tmp_path))
    found = json.loads(outcome.out)
    assert all(one["check"] in ("quorum", "fsync", "disk", "core") for one in found["findings"]), found
    looked_at = found["looked_at"]
    assert [looked_at[what] for what in ("nodes", "listeners", "clocks", "voters")] == [1, 2, 1, 1]
    assert looked_at["partitions"] >= 1 and looked_at["groups"] >= 1 and looked_at["fsyncs"] > 0
    assert not list(tmp_path.glob(".odradek-doctor*"))
    text = odradek("doctor", "--watch", "0", "--data", str(tmp_path)).out
    assert text.startswith("NOTE  metadata quorum\n  There is one voter") and "Looked at: nodes 1, " in text
    assert re.search(r", fsyncs \d+ \(median [\d.]+ ms\)\.$", text.strip())


@pytest.mark.ci
def test_it_says_whether_the_node_has_the_compiled_core(odradek, monkeypatch):
    monkeypatch.setattr(native, "WHY_NOT_COMPILED", "")
    text = odradek("doctor", "--watch", "0").out
    assert "nodes 1, compiled cores 1, " in text and "pure Python" not in text
    monkeypatch.setattr(native, "WHY_NOT_COMPILED", "it is (a; b); do that")
    text = odradek("doctor", "--watch", "0").out
    assert "Node 1 runs in pure Python, which is slower: it is (a; b).\n  -> On its machine, do that." in text
    assert "compiled cores" not in text


@pytest.mark.ci
def test_what_it_is_told_to_look_at_is_not_there(odradek, tmp_path):
    outcome = odradek("doctor", "--watch", "0", "-g", "d-ghost", "-o", "json")
    assert "Could not look at the groups" in outcome.out
    assert "No problems" not in odradek("doctor", "--watch", "0", "-g", "d-ghost").out
    assert odradek("doctor", "--watch", "0", "--data", str(tmp_path / "none")).code == exits.FAILED


def test_an_address_that_refuses_clients(alone, deaf):
    with BrokerThread(settings={"advertised.listeners": f"PLAINTEXT://{deaf}"}, grpc=True) as broker:
        outcome = alone("doctor", "--watch", "0", "-s", broker.grpc_servers)
    assert outcome.code == exits.FAILED
    assert outcome.out.startswith("CRITICAL  node 1 PLAINTEXT\n")
    assert f"advertises {deaf}, and nothing listens there" in outcome.out
    assert "advertised.listeners" in outcome.out


@pytest.mark.usefixtures("no_names")
def test_dialing_an_unknown_name():
    assert asyncio.run(dial("unknown", 1)) == "unresolved"


def secured(ca, identity):
    return ca.node_properties(identity) | {"listener.security.protocol.map": "PLAINTEXT:SSL"}


@pytest.mark.ci
def test_what_a_node_finds_unsafe_is_a_warning(alone, tmp_path):
    ca = Authority(tmp_path)
    with BrokerThread(settings=secured(ca, ca.issue("CN=node", days=3)), grpc=True) as broker:
        outcome = alone("doctor", "--watch", "0", "-s", broker.grpc_servers, "--tls-ca", ca.file)
    assert outcome.code == exits.PARTLY
    assert re.search(r"WARNING  node 1 .*GRPC.*\n  The certificate CN=node expires on", outcome.out)


@pytest.mark.ci
def test_a_certificate_that_has_expired_keeps_doctor_out_and_is_its_finding(alone, tmp_path):
    ca = Authority(tmp_path)
    with BrokerThread(settings=secured(ca, ca.issue(days=-1)), grpc=True) as broker:
        outcome = alone("doctor", "--watch", "0", "-s", broker.grpc_servers, "--tls-ca", ca.file)
    assert outcome.code == exits.FAILED
    assert (
        "certificate has expired" in outcome.out
        and "Replace the file of ssl.keystore.location" in outcome.out
    )


def test_it_finds_what_the_alerts_about_consumers_and_logs_find(alone, monkeypatch):
    def alerts():
        found = json.loads(alone("doctor", "--watch", "0", "-o", "json").out)["findings"]
        return {one["alert"] for one in found} - {None, "OdradekDiskSpaceLow"}

    def fail(self):
        self.has_failed = is_damaged
        yield from () if is_damaged else run(self)

    run, is_damaged = Compaction.run, True
    monkeypatch.setattr(Compaction, "run", fail)
    monkeypatch.setattr("odradek.node.log_dirs.cleaner._RETRY_MS", 1)
    monkeypatch.setattr("odradek.client.doctor.diagnosis.GROUP_BEHIND_MS", 1)
    monkeypatch.setattr("odradek.client.doctor.queue_rules.QUEUE_BEHIND_MS", 1)
    settings = {"log.cleaner.backoff.ms": 20}
    with BrokerThread(settings=settings, grpc=True) as broker, broker.producer() as producer:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        alone("queue", "create", "mails")
        alone("group", "seek", "billing", "--to", "start", "-t", "mails")
        assert alerts() == set()
        alone("topic", "delete", "dlq.mails")
        alone("topic", "create", "latest", "-c", "cleanup.policy=compact", "-c", "max.compaction.lag.ms=1")
        for topic in "mails", "mails", "mails", "latest":
            producer.send(topic, b"v", key=b"k")
        producer.flush()
        with broker.queue_consumer("mails", credit=1) as consumer:
            consumer.reject(next(consumer), "no")
        names = "GroupStalled", "QueueBacklog", "QueueMessagesFail", "DeadLettersStuck"
        expected = {f"Odradek{name}" for name in names}
        wait_until(lambda: alerts() == expected | {"OdradekCompactionFails"}, 30, lambda: str(alerts()))
        is_damaged = False
        wait_until(lambda: alerts() == expected, 30, lambda: str(alerts()))
        monkeypatch.setattr(LogDirectory, "unwritable_reason", lambda *_: "its disk hangs")
        text = alone("doctor", "--watch", "0").out
    assert "takes no writes: its disk hangs." in text
    assert "\n     See docs/operate/alerts.md#odradekdisktakesnowrites\n" in text


@pytest.mark.ci
def test_a_node_whose_crc_library_lacks_its_extension(alone, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text("import sys; sys.modules['google_crc32c._crc32c'] = None")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    address = f"127.0.0.1:{free_port()}"
    with Server(Odradek(), tmp_path, {"odradek.grpc.listener": address}) as node:
        node.start()
        wait_until(lambda: "checksums in pure Python" in node.log.read_text(), 30, node.log_tail)
        assert alone("produce", "slow", "-k", "k", "--tombstone", "-s", address).code == exits.OK
        text = alone("doctor", "--watch", "0", "-s", address).out
    assert "WARNING  node 1\n  Node 1 computes checksums in pure Python" in text


def test_an_advertised_address_that_leads_to_another_cluster(alone, server):
    with BrokerThread(settings={"odradek.grpc.advertised.listener": server}, grpc=True) as broker:
        done = alone("doctor", "-s", broker.grpc_servers, "--watch", "0s")
    assert f"advertises {server}, and from here that is a node of another cluster" in done.out
