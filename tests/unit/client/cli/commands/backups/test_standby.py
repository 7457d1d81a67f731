"""`odradek standby` between two test brokers: a promoted standby must read the same as a fresh restore."""

import asyncio
import shutil
from contextlib import ExitStack
from itertools import count

import pytest
from confluent_kafka import TopicPartition
from tests.support.clients.amqp_admin import bind, channel_of, declare, exchange, get, publish
from tests.support.clients.schema_registry import Rest, record
from tests.support.waiting import wait_until
from tests.unit.client.cli.commands.backups.backup_clients import (
    COMPACTED,
    commit,
    committed,
    producer,
    put,
    send,
    values,
)
from tests.unit.client.cli.commands.backups.standby_sites import (
    Sites,
    before_request,
    content,
    kind_of_promotion,
    snapshot_of,
    topic_of,
)

from odradek.client.backup.location.archive import Archive
from odradek.client.backup.location.catalog import CATALOG
from odradek.client.backup.location.holds import held_ids
from odradek.client.backup.saving import create
from odradek.client.cli import exits
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.filling import partition
from odradek.client.filling.calls import Calls
from odradek.client.standby import choice, follow, promote
from odradek.client.standby.state import StandbyFencedError
from odradek.common.object_store.folder import Folder
from odradek.common.slices import collect
from odradek.node.gateway.admin import backup_snapshot
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

ci = pytest.mark.ci


@pytest.fixture
def sites(alone, tmp_path):
    with ExitStack() as stack:
        yield Sites(alone, tmp_path, stack)


def test_a_standby_follows_changes_and_is_promoted_like_a_restore(sites):
    source = sites.source
    for name in "orders", "gone", "again":
        source.create_topic(name)
    sites.run("queue create q --topic orders", source)
    for name in "orders", "gone", "again":
        put(source, name, b"a", b"b")
    assert sites.save_and_follow() == ""
    for line in (
        "topic delete gone",
        "topic delete again",
        "topic create again",
        "topic add-partitions orders -n 1",
        "topic trim-prefix orders -p 0 -o 1",
        "config set topic:orders retention.ms=9999999999",
    ):
        sites.run(line, source)
    put(source, "again", b"other")
    said = sites.save_and_follow()
    assert "gone is deleted" in said and "again is filled again" in said and "orders" not in said
    put(source, "orders", b"c")
    commit(source, "g", TopicPartition("orders", 0, 2))
    with source.admin() as admin:
        admin.set_user("ann", "secret")
    backup_id = sites.save()

    done = sites.promote()

    assert f"{backup_id}: promoted as of" in done.out and "again ends at 0:1" in done.out
    sites.assert_like_a_restore()
    assert committed(sites.standby, "g") == [("orders", 2, "")]
    with sites.standby.queue_consumer("q", credit=9) as worker:
        assert sorted(worker.receive(20_000).value for _ in range(2)) == [b"b", b"c"]


@ci
def test_after_a_promotion_no_command_changes_the_cluster_and_the_source_makes_no_backup(sites):
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save()
    sites.promote()
    sites.run("topic delete t", sites.standby)
    put(sites.standby, sites.standby.create_topic("new"), b"b")
    before = snapshot_of(sites.standby)

    assert "already promoted as of" in sites.promote().out
    for other in f"{sites.folder}", "LOCATION --backup 20200101-000000":
        assert "takes no other" in sites.run(f"standby promote {other}", sites.standby, 1).err
    assert "it was promoted as of" in sites.follow().out
    assert "was promoted in this cluster's place" in sites.run("backup create LOCATION", sites.source, 1).err
    assert "was promoted" in sites.run("backup create LOCATION --every 1s", sites.source, 1).err

    after = snapshot_of(sites.standby)
    after.time_ms = before.time_ms
    assert after == before


@ci
def test_a_standby_begins_empty_and_takes_no_topics_from_clients(sites):
    assert "no complete backup" in sites.follow(exits.NOT_FOUND).err
    sites.source.create_topic("t")
    sites.save()
    for verb in "follow LOCATION --once", "promote LOCATION":
        assert "this very cluster" in sites.run(f"standby {verb}", sites.source, 1).err
    sites.standby.create_topic("own")
    assert "must begin empty" in sites.follow(1).err
    sites.run("topic delete own", sites.standby)
    sites.follow()
    for line in "topic create early", "queue create early":
        assert "is a standby" in sites.run(line, sites.standby, 1).err
    assert "standby promote" in sites.run("backup restore LOCATION", sites.standby, 1).err


@ci
def test_a_backup_without_topics_is_promoted_unless_another_has_some(sites):
    Rest(sites.source.schema_registry_url).add("orders-value", record())
    sites.save()
    sites.save_and_follow()
    sites.promote("--drill")
    assert Rest(sites.standby.schema_registry_url)("GET /subjects") == ["orders-value"]
    sites.source.create_topic("t")
    with_topic = sites.save()
    sites.run("topic delete t", sites.source)
    sites.save()
    assert f"--backup {with_topic}" in sites.run("standby promote LOCATION", sites.node(), 1).err


@ci
def test_amqp_queues_and_schemas_come_along_whatever_early_clients_do(sites):
    with channel_of(sites.source) as client:
        exchange(client, "shop", "fanout")
        declare(client, "jobs")
        bind(client, "shop", "jobs")
        for body in b"finished", b"waits":
            publish(client, "shop", "", body)
        sites.save_and_follow()
        assert get(client, "jobs").body == b"finished"
    registry = Rest(sites.standby.schema_registry_url)
    early = registry.add("early", record("a"))
    assert Rest(sites.source.schema_registry_url).add("orders-value", record()) == 1
    assert sites.save_and_follow() == ""

    sites.promote()

    assert (early, registry("GET /subjects")) == (50001, ["orders-value"])
    assert registry.add("new", record("b")) > 100_000
    with channel_of(sites.standby) as client:
        publish(client, "shop", "", b"new")
        assert [get(client, "jobs").body for _ in range(2)] == [b"waits", b"new"]


@ci
@pytest.mark.parametrize("later_backup", ["none", "promoted", "given up"])
def test_a_commit_during_the_snapshot_waits_for_a_backup_that_counts_it(sites, monkeypatch, later_backup):
    sites.source.create_topic("t")
    by = producer(sites.source, transactional_id="late")
    still_open = producer(sites.source, transactional_id="open")
    for one, value in (still_open, b"open"), (by, b"late"):
        one.begin_transaction()
        send(one, "t", value)
    real = backup_snapshot._export
    parts = count()

    async def export(*arguments):
        answer = await real(*arguments)
        if next(parts) == 2:  # the last before the high watermarks
            await asyncio.to_thread(by.commit_transaction, 10)
            await real(*arguments)  # which waits for the marker
        return answer

    monkeypatch.setattr(backup_snapshot, "_export", export)
    first = sites.save()
    sites.follow()
    assert topic_of(sites.standby, "t").partitions[0].high_watermark == 2
    if later_backup != "none":
        sites.save_and_follow()
    choice = f"--backup {first}" if later_backup == "given up" else ""
    sites.promote(choice)
    assert values(sites.standby, "t") == ([b"late"] if later_backup == "promoted" else [])
    sites.assert_like_a_restore(choice)


@ci
def test_a_transaction_whose_marker_retention_has_taken_holds_nothing_back(sites):
    sites.source.create_topic("t")
    by = producer(sites.source, transactional_id="x")
    by.begin_transaction()
    send(by, "t", b"deleted")
    sites.save_and_follow()
    by.commit_transaction(10)
    put(sites.source, "t", b"kept")
    sites.run("topic trim-prefix t -p 0 -o 2", sites.source)
    assert sites.save_and_follow() == ""
    sites.promote()
    sites.assert_like_a_restore()


@ci
def test_a_promotion_reads_only_the_records_that_the_standby_lacks(sites, monkeypatch):
    sites.source.create_topic("t")
    by = producer(sites.source, transactional_id="long")
    by.begin_transaction()
    send(by, "t", b"open")
    sites.save_and_follow()
    put(sites.source, "t", b"new")
    sites.save()
    real = Archive.read_chunk
    offsets = []

    def read_chunk(self, chunk, *more):
        offsets.append(chunk.first_offset)
        return real(self, chunk, *more)

    monkeypatch.setattr(Archive, "read_chunk", read_chunk)
    sites.promote()
    assert (set(offsets), values(sites.standby, "t")) == ({1}, [b"new"])


@ci
@pytest.mark.parametrize("is_pruned", [False, True])
def test_records_that_the_source_has_taken_back_are_replaced(sites, is_pruned):
    for name in "t", "same":
        put(sites.source, sites.source.create_topic(name), b"a")
    sites.copy_source("data", "cold")
    put(sites.source, "t", b"undone")
    sites.save_and_follow()
    sites.copy_source("cold", "data")
    put(sites.source, "t", b"paid", b"more")
    sites.save("--keep 1" if is_pruned else "")
    said = sites.promote().err
    assert "t is filled again" in said and "same" not in said
    assert values(sites.standby, "t") == [b"a", b"paid", b"more"]


@ci
@pytest.mark.parametrize("is_late", [False, True])
def test_a_compacted_copy_is_filled_again_only_if_it_may_have_missed_a_tombstone(sites, is_late):
    source = sites.source
    source.create_topic("t", 1, COMPACTED | {"delete.retention.ms": 0 if is_late else 10**9})
    by = producer(source)
    send(by, "t", b"old", key=b"deleted")
    send(by, "t", b"stays", key=b"other")
    sites.save_and_follow()
    send(by, "t", None, key=b"deleted")
    for value in b"1", b"2", b"3":
        send(by, "t", value, key=b"k")
    wait_until(lambda: len(source.records("t")) == (3 if is_late else 4), 20, "compaction")
    assert ("tombstones" in sites.save_and_follow()) == is_late
    send(by, "t", b"in a new segment", key=b"last")
    sites.save_and_follow()
    wait_until(lambda: values(sites.standby, "t")[0] == b"stays", 20, "the standby's compaction")


@ci
def test_a_partial_backup_needs_consent_and_an_empty_successor_deletes_nothing(sites, monkeypatch):
    for name in "t", "offline":
        put(sites.source, sites.source.create_topic(name), b"a")
    complete = sites.save()
    put(sites.source, "t", b"b")
    with monkeypatch.context() as patch:
        patch.setattr(create, "OFFLINE_S", 0)
        patch.setattr(backup_snapshot, "_leaderless", lambda image: collect(["offline"]))
        partial = sites.save(code=exits.PARTLY)
    done = sites.follow()
    assert complete in done.out and f"{partial} is passed over" in done.err
    assert f"{complete}: can be promoted" in sites.promote("--dry-run").out
    with monkeypatch.context() as patch:
        patch.setattr(choice, "_GAP_MS_MAX", 0)
        assert f"--backup {complete}, or --backup {partial}" in sites.promote(code=1).err
    sites.run("backup create LOCATION --take-over", sites.node())
    for done in sites.follow(1), sites.promote(code=1):
        assert f"--backup {complete}" in done.err
    sites.promote(f"--backup {partial}", exits.PARTLY)
    sites.assert_like_a_restore(f"--backup {partial}")
    sites.run(f"backup restore LOCATION --backup {complete} --topic offline", sites.standby)
    assert values(sites.standby, "offline") == [b"a"]


@ci
@pytest.mark.parametrize(
    ("request_name", "is_for_staging"),
    [
        ("DeleteTopicRequest", False),
        ("CreateTopicRequest", False),
        ("RestoreRecordsRequest", False),
        ("DeleteRecordsRequest", False),
        ("DeleteRecordsRequest", True),
    ],
)
def test_a_follower_that_was_paused_during_the_promotion_changes_nothing(
    sites, monkeypatch, request_name, is_for_staging
):
    monkeypatch.setattr(partition, "_LAG_S", 0)
    for name in "t", "gone":
        put(sites.source, sites.source.create_topic(name), b"a", b"b")
    sites.save_and_follow()
    for line in "topic delete gone", "topic create new", "topic trim-prefix t -p 0 -o 1":
        sites.run(line, sites.source)
    put(sites.source, "t", b"c")
    sites.save()
    promoted = {}

    def promote_and_use():
        sites.promote()
        for line in "topic delete new", "topic delete t", "topic create t", "topic create gone":
            sites.run(line, sites.standby)
        put(sites.standby, "t", b"x", b"y")
        promoted.update(content(sites.standby))

    before_request(monkeypatch, request_name, promote_and_use, is_for_staging=is_for_staging)
    assert "follows no more backups" in sites.follow().out
    assert content(sites.standby) == promoted


@ci
def test_a_second_follower_that_is_ahead_does_not_count_as_a_rollback(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save()

    def overtake():
        put(sites.source, "t", b"b")
        sites.save_and_follow()

    before_request(monkeypatch, "RestoreRecordsRequest", overtake)
    assert sites.follow().err == ""


@pytest.mark.parametrize("step", [pytest.param(7, marks=ci), pytest.param(1, marks=pytest.mark.long)])
def test_a_promotion_that_is_killed_after_any_request_continues_with_its_backup(sites, monkeypatch, step):
    source = sites.source
    put(source, source.create_topic("t"), b"a")
    sites.run("queue create q --topic t", source)
    first = sites.save()
    by = producer(source, transactional_id="x")
    by.begin_transaction()
    send(by, "t", b"open")
    commit(source, "g", TopicPartition("t", 0, 1))
    second = sites.save()
    put(source, "t", b"later")
    third = sites.save()
    real = ClusterConnection._send
    hidden = sites.folder / "hidden"
    hidden.mkdir()

    def move(backup_id, origin, to):
        shutil.move(origin / f"{backup_id}.backup", to)

    for number in count(1, step):
        sites.standby = sites.node()
        for one in second, third:
            move(one, sites.location / "backups", hidden)
        assert first in sites.follow().out
        move(second, hidden, sites.location / "backups")
        sent = count(1)

        async def sending(*arguments, number=number, sent=sent):
            response = await real(*arguments)
            if next(sent) >= number:
                raise OSError("killed")
            return response

        with monkeypatch.context() as patch:
            patch.setattr(ClusterConnection, "_send", sending)
            was_killed = sites.promote("--drill", None).code != exits.OK
        is_chosen = second in snapshot_of(sites.standby).migration_notes.get("standby promoting", "")
        move(third, hidden, sites.location / "backups")
        expected = second if is_chosen else third
        assert f"{expected}: " in sites.promote("--drill").out
        sites.assert_like_a_restore(f"--backup {expected}")
        if not was_killed:
            break


@ci
def test_an_interrupted_drill_holds_its_backup_and_names_a_way_on_without_it(sites, monkeypatch):
    sites.source.create_topic("t")
    backup_id = sites.save()
    archive = Archive(Folder(sites.location))
    manifest = asyncio.run(archive.read(backup_id)).manifest
    manifest.interval_ms = 30_000
    asyncio.run(archive.write(backup_id, manifest))

    async def kill(*_):
        raise OSError("killed")

    with monkeypatch.context() as patch:
        patch.setattr(promote.Restore, "finish_promotion", kill)
        assert sites.promote("--drill", None).code != exits.OK
    assert asyncio.run(held_ids(archive, archive.store.sizes("backups"))) == {backup_id}
    later_id = sites.save()
    asyncio.run(archive.delete(backup_id))
    for more in "", f"--backup {later_id}":
        assert "empty data directories" in sites.promote(f"--drill {more}", None).err
    sites.standby = sites.node()
    sites.promote("--drill")


@ci
def test_a_drill_and_a_location_that_cannot_be_written_leave_the_backups_running(sites, monkeypatch):
    sites.source.create_topic("t")
    sites.save()
    sites.promote("--drill")
    assert "was a drill" in sites.promote().err
    assert kind_of_promotion(sites.standby) == {"is_drill"}
    sites.standby = sites.node()

    def refuse(*_):
        raise PermissionError(13, "Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(Folder, "write", refuse)
        assert "stop them yourself" in sites.promote().err
    assert kind_of_promotion(sites.standby) == {"is_unfenced"}
    sites.save()


@ci
@pytest.mark.parametrize(("begun", "ended", "kind"), [("--drill", "", set()), ("", "--drill", {"is_drill"})])
def test_the_attempt_that_opens_the_topics_decides_whether_it_is_a_drill(
    sites, monkeypatch, begun, ended, kind
):
    sites.source.create_topic("t")
    sites.save()

    async def kill(*_):
        raise OSError("killed")

    for step, more in ((promote.Restore, "finish_promotion"), begun), ((promote.Promote, "_finish"), ended):
        with monkeypatch.context() as patch:
            patch.setattr(*step, kill)
            said = sites.promote(more, None).err
    sites.promote()
    assert kind_of_promotion(sites.standby) == kind
    assert (sites.location / "promoted.json").exists()
    assert ("delete promoted.json" in said) == bool(ended)


@ci
@pytest.mark.parametrize("every", ["", "--every 1s"])
def test_a_backup_that_has_begun_fails_too_and_the_way_back_works(sites, monkeypatch, every):
    put(sites.source, sites.source.create_topic("t"), b"first site")
    sites.save()
    real = Calls.send_to_leader
    actions = [sites.promote]

    async def send_to_leader(*arguments):
        if actions:
            await asyncio.to_thread(actions.pop())
        return await real(*arguments)

    monkeypatch.setattr(Calls, "send_to_leader", send_to_leader)
    done = sites.run(f"backup create LOCATION {every}", sites.source, 1)
    assert "was promoted" in done.err and not done.out
    put(sites.standby, "t", b"second site")
    first_location = sites.location
    sites.location = sites.folder / "back"
    sites.source = sites.standby
    sites.standby = sites.node()
    sites.save_and_follow()
    sites.promote()
    assert values(sites.standby, "t") == [b"first site", b"second site"]
    emptied = sites.node()
    assert "was promoted" in sites.run(f"standby follow {first_location} --once", emptied, 1).err
    sites.run(f"backup create {first_location}", sites.standby)
    sites.run(f"standby follow {first_location} --once", emptied)


@ci
def test_a_backup_with_acls_needs_a_standby_that_denies_by_default(sites):
    secured = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    sites.source = sites.node(secured)
    sites.source.create_topic("t")
    sites.save()
    assert "turn on authorization" in sites.follow(1).err
    sites.run("acl add ann --topic t --operation read", sites.source)
    sites.save()
    sites.standby = sites.node(secured | {"allow.everyone.if.no.acl.found": True})
    assert "without allow.everyone" in sites.follow(1).err
    sites.standby = sites.node(secured)
    sites.follow()
    sites.promote()
    assert snapshot_of(sites.standby).acls == snapshot_of(sites.source).acls


@ci
def test_the_service_outlives_an_outage_and_a_pruned_backup_and_ends_at_the_promotion(sites, monkeypatch):
    monkeypatch.setattr(follow, "POLL_S", 0.01)
    monkeypatch.setattr(follow, "LOOK_S", 0.01)
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save()
    told = []
    reached = []
    read = []

    class Flaky(Folder):
        outages = 2

        def sizes(self, folder):
            assert folder == "backups"
            self.outages -= 1
            if self.outages >= 0:
                raise OSError("no route")
            return super().sizes(folder)

        def read(self, name):
            if name.startswith("records") and not any(one.startswith("records") for one in read):
                sites.run("topic trim-prefix t -p 0 -o 1", sites.source)
                put(sites.source, "t", b"b")
                sites.save("--keep 1")
                read.append("records of the pruned backup")
            data = super().read(name)
            if name != CATALOG:
                read.append(name)
            return data

    async def serve():
        async with ClusterConnection(sites.standby.grpc_servers) as connection:
            archive = Archive(Flaky(sites.location))
            calls = Calls(connection, told.append)
            async with follow.Follow(
                calls, archive, "here", None, tell=told.append, on_reached=reached.append
            ) as job:
                running = asyncio.create_task(job.forever(str))
                await asyncio.to_thread(wait_until, lambda: bool(reached), 20, "a backup")
                await asyncio.to_thread(sites.promote)
                await running

    with pytest.raises(StandbyFencedError):
        asyncio.run(serve())
    assert (told, len(reached), len(set(read))) == (["no route; trying again"], 1, len(read))
    assert values(sites.standby, "t") == [b"b"]


@ci
def test_a_standby_names_its_other_settings_and_its_topics_keep_the_inherited_ones(sites):
    sites.source = sites.node({"transaction.max.timeout.ms": "3600000", "log.roll.hours": "2"})
    sites.source.create_topic("orders")
    named = "transaction.max.timeout.ms is 3600000 at the source, and 900000 at the target"
    assert named in sites.save_and_follow()
    assert named in sites.promote().err
    assert snapshot_of(sites.standby).topics[0].configs == {"segment.ms": "7200000"}


@ci
def test_a_damaged_backup_costs_the_standby_no_copy_and_an_earlier_one_is_promoted(sites):
    for name in "t", "again":
        put(sites.source, sites.source.create_topic(name), name.encode())
    intact = sites.save()
    sites.follow()
    sites.run("topic delete again", sites.source)
    put(sites.source, sites.source.create_topic("again"), b"lost")
    sites.save()
    for path in sites.location.glob("records/*/*.log"):
        path.write_bytes(b"")

    assert "is damaged" in sites.follow(1).err
    assert f"the earlier backup {intact}" in sites.promote(code=1).err
    sites.promote(f"--backup {intact}")

    assert [values(sites.standby, name) for name in ("t", "again")] == [[b"t"], [b"again"]]


@ci
def test_the_only_topic_may_be_made_again_and_its_copy_stays_until_then(sites):
    put(sites.source, sites.source.create_topic("t"), b"old")
    sites.save_and_follow()
    sites.run("topic delete t", sites.source)
    sites.save()
    assert "has deleted all its topics" in sites.follow(1).err
    put(sites.source, sites.source.create_topic("t"), b"new")
    assert "t is filled again" in sites.save_and_follow()
    sites.promote()
    assert values(sites.standby, "t") == [b"new"]


@ci
def test_a_standby_may_begin_before_the_first_topic_and_is_not_backed_up(sites):
    sites.save()
    assert "this very cluster" in sites.run("standby follow LOCATION --once", sites.source, 1).err
    sites.follow()
    assert "is a standby" in sites.run("backup create LOCATION", sites.standby, 1).err
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save_and_follow()
    sites.promote()
    assert values(sites.standby, "t") == [b"a"]
