"""A change of settings deletes existing records only after a confirmation."""

import uuid

import pytest
from tests.support.processes.terminal import at_terminal

from odradek.client.cli import exits
from odradek.testing import BrokerThread


@pytest.fixture(scope="module")
def server():
    """A node with the retention of a real one. The shared node keeps records forever."""
    with BrokerThread(settings={"log.retention.ms": 7 * 86_400_000}, grpc=True) as broker:
        yield broker.grpc_servers


def _topic(odradek, *settings, age="-10d"):
    """Create a topic with one record of this age."""
    name = f"loss-{uuid.uuid4()}"
    odradek("topic", "create", name, "-p", "2", *(f"--config={one}" for one in settings))
    assert odradek("produce", name, "-k", "k", "-p", "1", "--tombstone", "-T", age).code == exits.OK
    return name


@pytest.mark.parametrize(
    ("settings", "change", "cause"),
    [
        ("retention.ms=-1", "--set retention.ms=7", "retention.ms"),
        ("retention.ms=-1", "--set retention.ms=11d", None),
        ("retention.ms=-1", "--delete retention.ms", "retention.ms"),
        ("retention.ms=-1", "--set retention.bytes=1MiB", None),
        ("odradek.queue.enable=true", "--set retention.bytes=1", "retention.bytes"),
        ("odradek.queue.enable=true", "--set odradek.queue.keep.unfinished=false", "retention.ms"),
        ("retention.ms=-1", "--set cleanup.policy=compact", "compaction"),
        ("cleanup.policy=compact", "--append cleanup.policy=delete", "retention.ms"),
        ("cleanup.policy=compact", "--set retention.ms=1h", None),
        ("retention.ms=-1", "--set unclean.leader.election.enable=true", None),
    ],
)
def test_a_script_needs_yes_if_records_would_go(odradek, settings, change, cause):
    topic = _topic(odradek, settings)
    command = ("topic", "alter-config", topic, *change.split())
    before = odradek("config", "list", f"topic:{topic}").out
    assert odradek(*command, "--dry-run").code == exits.OK
    done = odradek(*command)
    if cause is None:
        assert (done.code, done.err) == (exits.OK, "")
        return
    assert done.code == exits.FAILED and "add --yes" in done.err
    assert done.err.splitlines()[-2].split() == [topic, cause, "1"]
    assert odradek("config", "list", f"topic:{topic}").out == before
    assert odradek(*command, "--yes").code == exits.OK
    assert odradek("config", "list", f"topic:{topic}").out != before


def test_a_lower_retention_deletes_no_message_that_waits_in_a_queue(odradek):
    odradek("queue", "create", "loss-waiting")
    odradek("produce", "loss-waiting", "-k", "k", "--tombstone")
    assert odradek("config", "set", "topic:loss-waiting", "retention.ms=1s").code == exits.OK
    refused = odradek("config", "set", "topic:loss-waiting", "odradek.queue.keep.unfinished=false")
    assert refused.code == exits.FAILED and "add --yes" in refused.err


def test_a_default_of_the_nodes_concerns_the_topics_that_inherit_it(alone, monkeypatch):
    with BrokerThread(grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        own = _topic(alone, "retention.ms=30d")
        assert alone("config", "set", "cluster", "log.retention.ms=3d").code == exits.OK
        inheriting = _topic(alone, age="-2d")
        alone("produce", "kept.dlq", "-k", "k", "--tombstone")
        assert alone("config", "delete", "node:1", "log.retention.ms").code == exits.OK
        for change in (
            "set cluster log.retention.ms=1d",
            "set node:1 log.retention.bytes=1",
            "delete cluster log.retention.ms",
        ):
            refused = alone("config", *change.split())
            assert refused.code == exits.FAILED and inheriting in refused.err
            assert (own in refused.err) == ("bytes" in change)
            assert "kept.dlq" not in refused.err
        assert alone("config", "set", "cluster", "log.retention.ms=60h").code == exits.OK


@pytest.mark.ci
@pytest.mark.parametrize(("answer", "value"), [(b"y\n", "7\n"), (b"\n", "-1\n")])
def test_a_terminal_is_asked(odradek, server, answer, value):
    topic = f"topic:{_topic(odradek, 'retention.ms=-1')}"
    _, printed = at_terminal(server, answer, "config", "set", topic, "retention.ms=7")
    assert "may delete these records for good. Go on? [y/N]" in printed
    assert odradek("config", "get", topic, "retention.ms").out == value
