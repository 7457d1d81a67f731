"""What topics and applications had from the settings of the source's nodes, after a migration and after a restore."""

import pytest
from tests.migrate.moving import Side

from odradek.v1.record_service_pb2 import PublishRequest

pytestmark = pytest.mark.ci
INHERITED = {"segment.bytes": "1048576", "segment.ms": "7200000", "compression.type": "lz4"}
NAMED = "transaction.max.timeout.ms is 3600000 at the source, and 900000 at the target"


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    settings = {
        "log.segment.bytes": "1048576",
        "log.roll.hours": "2",
        "compression.type": "lz4",
        "log.flush.interval.messages": "1000",
        "transaction.max.timeout.ms": "3600000",
    }
    with Side(tmp_path_factory.mktemp("source"), settings) as node:
        node.start()
        yield node


def own_settings(side, topic):
    return next(dict(one.configs) for one in side.snapshot().topics if one.name == topic)


def test_a_migration_keeps_or_names_them(move, source, target, topic):
    source.write(topic, "k=v")
    for verb in "plan", "finish":
        said = move(verb)
        assert NAMED in said and "flush.messages=1000" in said
    assert own_settings(target, topic) == INHERITED


def test_a_restore_keeps_or_names_them(source, target, topic, tmp_path, capsys):
    source.write(topic, "k=v")
    source.run(f"backup create {tmp_path}")
    for option in "--dry-run", "":
        capsys.readouterr()
        target.run(f"backup restore {tmp_path} --topic {topic} {option}")
        assert NAMED in capsys.readouterr().err
    assert own_settings(target, topic) == INHERITED


def test_a_named_producer_repeats_a_request_after_a_migration(move, source, target, topic):
    source.run(f"topic create {topic}")
    request = PublishRequest(topic=topic, producer_name="till", records=[{"key": b"k", "value": b"v"}])
    source.call(request)
    move("finish")
    target.call(request)
    assert target.keys(topic) == "k"
