"""`produce` writes no record that the next check of retention would delete."""

import pytest

from odradek.client import sync
from odradek.client.cli import exits
from odradek.client.descriptions import Acl
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.testing import BrokerThread


@pytest.fixture(scope="module")
def server():
    """A node with the retention of a real one. The shared node keeps records forever."""
    with BrokerThread(settings={"log.retention.ms": 7 * 86_400_000}, grpc=True) as broker:
        yield broker.grpc_servers


@pytest.mark.parametrize(
    ("topic", "flags", "line"),
    [
        ("h-json", ["-f", "json"], '{"value":"v","timestamp_ms":"%s"}\n'),
        ("h-csv", ["-f", "csv", "--no-header", "--timestamp-column", "1"], "%s,v\n"),
        ("h-pattern", ["-f", "%T %s\\n"], "%s v\n"),
    ],
)
def test_a_file_with_an_old_record_is_refused_as_a_whole(odradek, tmp_path, topic, flags, line):
    (tmp_path / "in").write_text(line % "-6d" * 600 + line % "-8d")
    command = ("produce", topic, str(tmp_path / "in"), *flags)
    refused = odradek(*command)
    assert refused.code == exits.FAILED and f"topic create {topic} -c retention.ms=-1" in refused.err
    assert odradek("topic", "create", topic).code == exits.OK
    assert f"config set topic:{topic} retention.ms=-1" in odradek(*command).err
    odradek("config", "set", f"topic:{topic}", "retention.ms=9d")
    assert odradek(*command).code == exits.OK
    assert odradek("consume", topic, "-e").out.count("\n") == 601


@pytest.mark.parametrize(
    ("setting", "code"),
    [
        ("retention.ms=29d", exits.FAILED),
        ("retention.ms=-1", exits.OK),
        ("cleanup.policy=compact", exits.OK),
        ("message.timestamp.type=LogAppendTime", exits.OK),
        ("odradek.queue.enable=true", exits.OK),
    ],
)
def test_only_a_topic_that_deletes_by_timestamps_refuses(odradek, setting, code):
    topic = f"h-{setting.replace('=', '-')}"
    odradek("topic", "create", topic, "-c", setting)
    assert odradek("produce", topic, "-k", "k", "--tombstone", "-T", "-30d").code == code


@pytest.mark.ci
def test_a_retention_that_the_user_may_not_see_counts_as_the_default(alone, monkeypatch):
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": True}
    with BrokerThread(settings=settings, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        alone("topic", "create", "hidden", "-p", "1")
        with sync.Admin(broker.grpc_servers) as admin:
            admin.create_acls([Acl("User:ANONYMOUS", "write", "topic", "hidden")])
        command = ("produce", "hidden", "-k", "k", "--tombstone", "-T")
        assert alone(*command, "-6d").code == exits.OK
        assert "needs DescribeConfigs" in alone(*command, "-8d").err
