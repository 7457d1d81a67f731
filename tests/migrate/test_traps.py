"""The ways in which a copy can differ from its source unnoticed."""

import itertools
import shutil
import signal
import time

import pytest
from tests.migrate.moving import COMPACTED, Side
from tests.support.clients import confluent
from tests.support.processes.servers import free_port
from tests.support.waiting import wait_until

from odradek.migrate.kafka.source import KafkaSource
from odradek.migrate.records import copying, tombstones
from odradek.migrate.records.copying import RecordCopier
from odradek.migrate.records.tombstones import TombstoneWatch

pytestmark = pytest.mark.ci


@pytest.mark.parametrize("is_early", [False, True])
def test_a_new_producer_is_not_taken_for_a_copied_one(move, topic, tmp_path, is_early):
    with Side(tmp_path / "a") as move.source, Side(tmp_path / "b") as move.target:
        move.source.start(), move.target.start()
        move.source.write(topic, "a=1", "b=1", "c=1")
        early = confluent.producer(move.target, enable_idempotence=True) if is_early else None
        if is_early:
            move.target.write("other", "a=1", by=early)
        move("finish")
        move.target.write(topic, "d=1", "e=1", "f=1", "g=1", by=early)
        assert move.target.keys(topic) == "a b c d e f g"


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_commit_behind_an_open_transaction(move, source, target, topic, is_lost):
    first, second = source.begin(f"{topic}a"), source.begin(f"{topic}b")
    source.write(topic, "a=1", by=first)
    source.write(topic, "b=1", by=second)
    first.commit_transaction()
    source.commit(topic, topic, 1)
    move("copy --once")
    assert f"a transaction is open in {topic}/0" in move("finish", 1)
    target.run(f"migrate finish --force 127.0.0.1:{free_port()} --topic {topic}", 1)
    second.commit_transaction()
    wait_until(lambda: source.keys(topic) == "a b")
    if is_lost:
        source.kill()
        try:
            move("finish --force")
        finally:
            source.start()
        assert "the source has later records" in move("plan", 1)
    else:
        move("finish")
    target.write(topic, "c=1")
    assert (target.keys(topic), target.committed(topic, topic).offset) == ("a c" if is_lost else "a b c", 1)


def test_backups_go_on_and_restore_copied_transactions_to_a_time(
    move, source, target, topic, tmp_path, capsys
):
    client = source.begin(topic)
    source.write(topic, "early=1", by=client)
    client.commit_transaction()
    move("copy --once")
    until_ms = int(time.time() * 1000)
    target.run(f"backup create {tmp_path}/during")
    assert "left out until" in capsys.readouterr().err
    target.run(f"backup restore {tmp_path}/during --topic {topic} --as none", 3)
    client.begin_transaction()
    source.write(topic, "late=1", by=client)
    client.commit_transaction()
    wait_until(lambda: source.keys(topic) == "early late")
    move("finish")
    target.run(f"backup create {tmp_path}/after")
    target.run(f"backup restore {tmp_path}/after --topic {topic} --as old-{topic} --until {until_ms}")
    assert target.keys(f"old-{topic}") == "early"


def test_the_copy_is_compacted_and_trimmed_meanwhile(move, source, target, topic, capsys):
    def copied():
        target.run(f"consume {topic} -e")
        return capsys.readouterr().out.split()

    source.write(topic, "gone=0", "a=1")
    source.trim(topic, 1)
    source.run(f"topic alter-config {topic} {COMPACTED.replace('-c ', '--set ')} --yes")
    move("copy --once")
    assert target.offsets(topic) == (1, 2)
    source.write(topic, "a=2")
    move("copy --once")
    wait_until(lambda: copied() == ["2"])


@pytest.mark.parametrize(("change", "is_wrong"), [("a", True), ("a=2", False), ("c", False)])
def test_a_pause_beyond_the_retention_of_tombstones(move, source, target, topic, change, is_wrong):
    source.run(f"topic create {topic} -p 1 {COMPACTED} -c delete.retention.ms=1")
    source.write(topic, "a=1", "b=1")
    move("copy --once")
    source.write(topic, "c=1", change, "c=2")
    wait_until(lambda: len(source.read(topic)) == 3 - is_wrong)
    assert ("tombstones of 1 of its keys" in move("plan", int(is_wrong))) == is_wrong
    if is_wrong:
        assert "tombstones of 1 of its keys" in move("copy --once", 1)
        source.run(f"topic alter-config {topic} --set delete.retention.ms=86400000")
        assert "tombstones of 1 of its keys" in move("finish", 1)
        target.run(f"topic delete {topic}")
    move("finish")
    wait_until(lambda: target.read(topic) == source.read(topic))


@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_pause_in_which_an_abort_marker_is_removed(move, source, topic, is_compacted):
    source.run(f"topic create {topic} -p 1 -c delete.retention.ms=1 {COMPACTED * is_compacted}")
    client = source.begin(topic)
    source.write(topic, "a=aborted", by=client)
    move("copy --once")
    client.abort_transaction()
    client = source.begin(topic if is_compacted else f"{topic}-other")
    source.write(topic, "a=committed", by=client)
    client.commit_transaction()
    if is_compacted:
        wait_until(lambda: source.first_batch(topic) == 2)
    else:
        source.trim(topic, 2)
    assert ("deleted records before they were copied" in move("finish")) != is_compacted
    assert move.target.read(topic) == source.read(topic) != []


def test_a_first_copy_is_compared_however_quick_it_was(move, source, topic, monkeypatch):
    async def disturbed(self, *arguments, step=TombstoneWatch.end_pass):
        source.write(topic, "a", "b=3")
        wait_until(lambda: source.keys(topic) == "b")
        return await step(self, *arguments)

    source.run(f"topic create {topic} -p 1 {COMPACTED} -c delete.retention.ms=1")
    source.write(topic, "a=1", "b=1", "b=2")
    wait_until(lambda: source.keys(topic) == "a b")
    monkeypatch.setattr(tombstones, "is_late", lambda *_: False)
    monkeypatch.setattr(TombstoneWatch, "end_pass", disturbed)
    assert "tombstones of 1 of its keys" in move("copy --once", 1)


def test_a_hole_with_too_little_room_for_all_open_transactions(move, source, target, topic):
    source.run(f"topic create {topic} -p 1 {COMPACTED} -c delete.retention.ms=1")
    clients = [source.begin(f"{topic}-{one}") for one in "ab"]
    for client in clients:
        source.write(topic, "a=aborted", by=client)
    move("copy --once")
    source.run(f"topic alter-config {topic} --set delete.retention.ms=86400000")
    source.write(topic, "a=replaced")
    for client in clients:
        client.abort_transaction()
    source.write(topic, "a=last")
    wait_until(lambda: source.first_batch(topic) == 3)
    move("finish")
    assert target.read(topic) == source.read(topic) != []


def test_responses_without_room_for_a_compacted_topic_are_no_hole(move, source, topic, monkeypatch):
    """Kafka gives the room to a partition that it reads from tiered storage, even if that read ends too late."""
    real = KafkaSource.fetch
    fetch_numbers = itertools.count()

    async def fetch(*arguments, **options):
        answers = await real(*arguments, **options)
        if next(fetch_numbers) < copying._EMPTY_FETCHES:
            for answer in answers.values():
                answer.records = b""
        return answers

    source.run(f"topic create {topic} -p 1 {COMPACTED}")
    source.write(topic, "a=1", "b=1")
    monkeypatch.setattr(KafkaSource, "fetch", fetch)
    move("finish")
    move.assert_equal()


def test_only_the_source_deletes_records_meanwhile(move, source, target, topic):
    source.run(f"topic create {topic} -c retention.ms=3600000")
    source.write(topic, "a=1")
    move("copy --once")
    target.run(f"topic alter-config {topic} --set retention.ms=1 --yes")
    target.run(f"topic create own-{topic} -c retention.ms=500")
    target.write(f"own-{topic}", "a=1")
    wait_until(lambda: target.offsets(f"own-{topic}") == (1, 1))
    assert target.offsets(topic) == (0, 1)


def test_a_copy_that_was_compacted_for_too_long(move, source, topic):
    source.run(f"topic create {topic} {COMPACTED}")
    move("copy --once")
    source.run(f"topic alter-config {topic} --set cleanup.policy=delete")
    assert "the source no longer is" in move("finish", 1)


def test_a_group_is_never_ahead_of_its_results(move, source, target, topic, monkeypatch):
    async def disturbed(self, *arguments, step=RecordCopier.advance, **options):
        await step(self, *arguments, **options)
        source.write(f"{topic}-results", "b=1")
        source.commit(topic, topic, 2)

    source.write(topic, "a=1", "b=1")
    source.write(f"{topic}-results", "a=1")
    source.commit(topic, topic, 1)
    monkeypatch.setattr(RecordCopier, "advance", disturbed)
    move("copy --once")
    assert (target.offsets(f"{topic}-results"), target.committed(topic, topic).offset) == ((0, 1), 1)


def test_a_source_that_loses_records(move, target, topic, tmp_path):
    with Side(tmp_path) as move.source:
        source = move.source
        source.start()
        source.write(topic, "a=1")
        shutil.copytree(tmp_path / "data", tmp_path / "earlier")
        source.write(topic, "b=1")
        with move.following() as copy:
            wait_until(lambda: target.offsets(topic) == (0, 2))
            copy.send_signal(signal.SIGSTOP)
            source.kill()
            shutil.rmtree(tmp_path / "data")
            (tmp_path / "earlier").rename(tmp_path / "data")
            source.start()
            for later in ("x=1", "y=1"):  # the source is shorter than the copy, as long, and then longer
                assert "the source has truncated it" in move("finish", 1)
                source.write(topic, later)
            copy.send_signal(signal.SIGCONT)
            assert copy.wait(30) == 1
        assert "the source has truncated it" in move("finish", 1)


def test_a_topic_that_is_made_again_stops_alone(move, source, target, topic):
    source.write(topic, "a=1")
    move("copy --once")
    source.run(f"topic delete {topic}")
    source.write(f"{topic}-other", "a=1")
    assert "the source no longer has it" in move("copy --once", 1)
    source.write(topic, "a=1", "b=1")
    assert "it was made again" in move("finish", 1)
    assert (target.offsets(topic), target.offsets(f"{topic}-other")) == ((0, 1), (0, 1))
