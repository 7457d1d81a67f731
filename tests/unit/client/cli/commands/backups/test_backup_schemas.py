"""`odradek backup` and the schema registry."""

import time

import pytest
from tests.support.clients.schema_registry import Rest, record
from tests.unit.client.cli.commands.backups.backup_clients import put

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.restore import Restore
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci


@pytest.fixture
def new(alone, tmp_path):
    """An empty cluster whose registry has loaded. The backup has one topic, and a schema from an hour ahead."""
    with BrokerThread(grpc=True) as old:
        old.create_topic("orders")
        old.advance_clock(3600)
        assert Rest(old.schema_registry_url).add("orders-value", record()) == 1
        assert not alone("backup", "create", f"{tmp_path}/b", "-s", old.grpc_servers).code
    with BrokerThread(grpc=True) as broker:
        broker.rest = Rest(broker.schema_registry_url)
        broker.command = lambda line: alone(*line.split(), "-s", broker.grpc_servers)
        broker.restore = lambda options="": broker.command(f"backup restore {tmp_path}/b {options}")
        assert broker.rest("GET /subjects") == []
        yield broker


@pytest.mark.parametrize("options", ["--topic orders", "-c retention.ms=60000 --until {now}"])
def test_a_restore_brings_all_schemas_and_a_second_one_keeps_the_later_ones(new, options):
    ids = []
    for _ in range(2):
        done = new.restore(options.format(now=int(time.time() * 1000)))
        assert not done.code and "differs" not in done.err, done.err
        assert new.rest("GET /schemas/ids/1") == record()
        ids.append(new.rest.add("orders-value", record("a")))
        assert not new.command("topic delete orders").code
    assert ids[0] == ids[1] > 100_000


def test_ids_that_were_given_after_the_backup_do_not_come_again(new):
    assert not new.restore().code
    new.rest("PUT /config", {"compatibility": "FULL"})
    assert (first := new.rest.add("s", record("a"))) > 100_000
    new.restart()
    assert new.rest.add("s", record("b")) == first + 1


def test_records_do_not_silently_meet_the_schemas_of_another_registry(new):
    new.rest.add("other", record("a"))
    whole, one = new.restore(), new.restore("--topic orders")
    assert whole.code and not one.code
    assert "registry differs" in whole.err and "registry differs" in one.err
    assert new.rest("GET /subjects") == ["other"]


@pytest.mark.parametrize("is_same", [True, False])
def test_records_are_refused_whose_id_names_another_schema(alone, tmp_path, is_same):
    with BrokerThread(grpc=True) as old, BrokerThread(grpc=True) as other:
        assert Rest(old.schema_registry_url).add("orders-value", record()) == 1
        assert Rest(other.schema_registry_url).add("other", record() if is_same else record("a")) == 1
        put(old, old.create_topic("orders"), b"\0\0\0\0\1")
        assert not alone("backup", "create", str(tmp_path), "-s", old.grpc_servers).code
        done = alone("backup", "restore", str(tmp_path), "--topic", "orders", "-s", other.grpc_servers)
    assert bool(done.code) == ("name other schemas in this cluster (1)" in done.err) == (not is_same)


def test_no_id_is_given_while_a_restore_is_unfinished(new, monkeypatch):
    async def interrupted(*_):
        raise BackupError("interrupted")

    with monkeypatch.context() as patch:
        patch.setattr(Restore, "_fill", interrupted)
        assert new.restore().code
    assert new.rest.add("other", record("a")) == 50001 and "being restored" in new.rest.message
    assert not new.restore().code
    assert new.rest.add("other", record("a")) > 100_000


def test_a_backup_with_only_schemas_does_not_displace_the_last_one_with_topics(new, tmp_path):
    save = f"backup create {tmp_path}/own --keep 1"
    assert not new.restore().code
    for line in save, "topic delete orders", save:
        new.command(line)
    assert "has no topics" in new.command(f"backup restore {tmp_path}/own").err
