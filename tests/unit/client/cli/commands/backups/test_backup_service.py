"""`odradek backup create --every` as a command. tests/unit/client/backup/test_service.py has its rules."""

import json
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.fake_s3 import LOCATION, s3  # noqa: F401
from tests.support.processes.servers import HOST, free_port
from tests.unit.client.cli.commands.backups.backup_clients import fail_at

from odradek.client.backup.location import archive
from odradek.client.backup.saving.service import BackupService
from odradek.client.cli import exits
from odradek.common.object_store.folder import Folder
from odradek.testing import BrokerThread


@pytest.fixture
def source():
    with BrokerThread(grpc=True) as broker:
        broker.create_topic("t", 2)
        yield broker


@pytest.fixture
def serve(alone, source, monkeypatch):
    """Runs the service without pauses for some backups, with a new record in each partition before each."""

    def run(location, count, *more):
        async def rounds(service):
            for number in range(count):
                for partition in range(2):
                    producer.publish("t", b"%d" % number, partition=partition)
                await service.run_once()

        monkeypatch.setattr(BackupService, "run", rounds)
        with source.producer() as producer:
            return alone(
                "backup", "create", str(location), "--every", "30s", "-s", source.grpc_servers, *more
            )

    return run


def records(broker):
    return sorted((one.partition, one.offset, one.value) for one in broker.records("t"))


@pytest.mark.parametrize("text", ["30", "500ms", "0", "soon"])
def test_an_interval_needs_a_unit_and_a_second(alone, text):
    done = alone("backup", "create", "backups", "--every", text)
    assert done.code == exits.USAGE and repr(text) in done.err


def test_a_location_that_is_a_file_ends_the_service(serve, tmp_path):
    (tmp_path / "file").touch()
    done = serve(tmp_path / "file", 2)
    assert done.code == exits.FAILED and done.err.count("\n") == 1


@pytest.mark.ci
def test_keep_does_not_count_the_services_backups_without_consent(serve, source, alone, tmp_path):
    def backup(verb, *more):
        return alone("backup", verb, str(tmp_path), "-s", source.grpc_servers, *more)

    def count():
        return len(json.loads(backup("list", "-o", "json").out))

    done = serve(tmp_path, 4, "--keep", "1", "-o", "json")
    assert [json.loads(line)["state"] for line in done.out.splitlines()] == ["complete"] * 4
    for verb in "prune", "create":
        done = backup(verb, "--keep", "2")
        assert done.code == exits.FAILED and "--keep-days 2" in done.err
    assert (backup("prune", "--keep-days", "1").code, count()) == (exits.OK, 5)
    assert (backup("prune", "--keep", "3", "--yes").code, count()) == (exits.OK, 3)
    assert (backup("create", "--keep", "3").code, count()) == (exits.OK, 3)
    assert backup("verify").code == exits.OK


@pytest.mark.ci
def test_a_restore_holds_its_backup_and_reads_packs_in_parts(s3, serve, source, alone, monkeypatch):  # noqa: F811
    monkeypatch.setattr(archive, "_WHOLE_PACK_BYTES", 0)
    assert serve(LOCATION, 13).err == ""
    with BrokerThread(grpc=True) as target:
        fail_at(monkeypatch, "RestoreRecordsRequest")
        for code in exits.FAILED, exits.OK:
            assert alone("backup", "restore", LOCATION, "-s", target.grpc_servers).code == code
            assert sum(name.endswith(".hold") for name in s3.files) == 1
        assert records(target) == records(source)
    last = max(name for name in s3.files if name.endswith(".pack"))
    s3.files[last] = s3.files[last][:10]
    done = alone("backup", "verify", LOCATION)
    assert done.code == exits.FAILED and "it is cut off" in done.err


@pytest.mark.ci
def test_a_restore_names_the_backups_from_before_a_topic_was_trimmed_and_made_again(
    serve, source, alone, tmp_path
):
    def run(line):
        return alone(*line.split(), "-s", source.grpc_servers)

    def last_of(count):
        return serve(tmp_path, count).out.splitlines()[-1].partition(":")[0]

    untrimmed = last_of(3)
    assert "earlier records" not in run(f"backup restore {tmp_path} --topic t --as copy --dry-run").err
    assert run("topic trim-prefix t --offset 3").code == exits.OK
    trimmed = last_of(2)
    assert run("topic delete t --yes").code == exits.OK
    source.create_topic("t", 2)
    made_again = last_of(1)
    named = rf"--backup {trimmed} \(4 offsets .* and --backup {untrimmed} \(6 offsets"
    assert re.search(named, run(f"backup restore {tmp_path} --topic t --as copy").err)
    with BrokerThread(grpc=True) as target:
        assert re.search(named, alone("backup", "restore", str(tmp_path), "-s", target.grpc_servers).err)
    assert run("topic delete t --yes").code == run(f"backup create {tmp_path}").code == exits.OK
    refused = run(f"backup restore {tmp_path} --topic t")
    assert refused.code == exits.NOT_FOUND and re.search(f"--backup {made_again} .*{named}", refused.err)


@pytest.mark.ci
def test_doctor_warns_of_a_damaged_file_that_the_service_cannot_mend(serve, source, alone, tmp_path):
    serve(tmp_path, 1)
    (pack,) = tmp_path.glob("records/packs/*")
    pack.write_bytes(pack.read_bytes()[::-1])
    assert "is written again" in serve(tmp_path, 1).err and alone("backup", "verify", str(tmp_path)).code == 0
    pack.write_bytes(pack.read_bytes()[::-1])
    assert alone("topic", "trim-prefix", "t", "--offset", "1", "-s", source.grpc_servers).code == exits.OK
    assert "cannot be mended" in serve(tmp_path, 1).err
    assert "1 damaged or missing file" in " ".join(alone("doctor", "-s", source.grpc_servers).out.split())


@pytest.mark.ci
def test_prune_fails_after_a_short_listing_and_list_shows_all(serve, alone, tmp_path, monkeypatch):
    serve(tmp_path, 3)
    files = set(tmp_path.glob("[br]*/**/*.*"))
    sizes = Folder.sizes
    monkeypatch.setattr(Folder, "sizes", lambda *asked: dict(sorted(sizes(*asked).items())[:2]))
    done = alone("backup", "prune", str(tmp_path), "--keep", "1", "--yes")
    assert done.code == exits.FAILED and "nothing is deleted, because a listing" in done.err
    assert set(tmp_path.glob("[br]*/**/*.*")) == files
    assert alone("backup", "list", str(tmp_path)).out.count(" complete ") == 3


@contextmanager
def running(location, servers):
    line = [
        Path(sys.executable).parent / "odradek",
        "backup",
        "create",
        location,
        "--every",
        "1s",
        "-s",
        servers,
    ]
    with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.ci
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no SIGTERM")
def test_the_service_prints_each_backup_at_once_and_ends_on_sigterm(source, tmp_path):
    with running(tmp_path, f"{HOST}:{free_port()},{source.grpc_servers}") as process:
        for _ in range(2):
            assert ": complete as of " in process.stdout.readline()
        process.send_signal(signal.SIGTERM)
        assert process.wait(60) == exits.OK
    assert not list(tmp_path.glob("locks/*"))
