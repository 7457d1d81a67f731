"""Stored backups that are not whole, packed, or have a catalog. Never write their archives again.

* `backup-format-2` has a partial backup with the topic `t`, and without `scratch`.
* `backup-format-5` has two backups by `--every`, with packs, files of their own and a chunk list. The topic `t` has
  the numbers 0 to 29 padded to two lengths, of which 0 to 4 are trimmed in the later backup.
* `backup-catalog` has a catalog and four backups by `--every`. Before the third, the topic `t` was trimmed
  from the numbers 0 to 4 to only 4. The node's data has the note of those backups, with a count of damaged files.
* `backup-mixed` has two backups by release 0.3.0, between which the node went back to a cold copy, and the node's data.
"""

import asyncio
import re

import pytest
from tests.promises.sample_data import unpack

from odradek.client.backup.location.archive import Archive
from odradek.client.cli import exits
from odradek.common.object_store.folder import Folder
from odradek.node.cli import main
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci


@pytest.fixture
def backup(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    return lambda verb, *more: main(["backup", verb, str(tmp_path / "backups"), *more])


def test_a_partial_backup_is_restored_as_such(tmp_path, backup, capsys):
    unpack("backup-format-2", tmp_path)
    with BrokerThread(grpc=True) as target:
        assert backup("verify") == backup("restore", "-s", target.grpc_servers) == exits.PARTLY
        assert capsys.readouterr().err.count("offline (scratch)") == 2
        assert [one.value for one in target.records("t")] == [b"first"]


def test_two_histories_are_damage_that_the_next_backup_does_not_inherit(tmp_path, backup, capsys):
    unpack("backup-mixed", tmp_path)
    with BrokerThread(grpc=True, data=tmp_path / "data") as source, BrokerThread(grpc=True) as target:
        assert backup("verify") == backup("restore", "-s", target.grpc_servers) == exits.FAILED
        assert capsys.readouterr().err.count("overlaps earlier records at offset 1") == 2
        assert backup("create", "-s", source.grpc_servers, "--keep", "1") == exits.OK
        assert backup("verify") == backup("restore", "-s", target.grpc_servers) == exits.OK
        assert [one.value for one in target.records("t")] == [b"first", b"paid-1", b"paid-2", b"paid-3"]


def test_a_packed_backup_is_restored(tmp_path, backup):
    unpack("backup-format-5", tmp_path)
    with BrokerThread(grpc=True) as target:
        assert backup("verify") == backup("restore", "-s", target.grpc_servers) == exits.OK
        assert [(one.offset, int(one.value)) for one in target.records("t")] == [
            (at, at) for at in range(5, 30)
        ]


def test_a_backup_without_its_chunk_list_is_restored_in_part(tmp_path, backup, capsys):
    unpack("backup-format-5", tmp_path)
    oldest, _ = sorted(tmp_path.glob("backups/backups/*.backup"))
    for path in oldest, *tmp_path.glob("backups/records/lists/*"):
        path.unlink()
    assert backup("verify") == exits.FAILED
    assert "t/0: damage in offsets 5 to" in capsys.readouterr().err
    with BrokerThread(grpc=True) as target:
        assert backup("restore", "-s", target.grpc_servers) == exits.FAILED
        assert "--skip-damaged" in capsys.readouterr().err
        assert backup("restore", "-s", target.grpc_servers, "--skip-damaged") == exits.PARTLY
        last_lost = int(re.findall(r"t/0: lost offsets 5 to (\d+)\n", capsys.readouterr().err)[0])
        restored = [(one.offset, int(one.value)) for one in target.records("t")]
    assert restored == [(at, at) for at in range(last_lost + 1, 30)] != []


def test_a_catalog_and_the_time_of_a_trim_are_read(tmp_path, backup, capsys):
    unpack("backup-catalog", tmp_path)
    ids = sorted(one.stem for one in tmp_path.glob("backups/backups/*"))
    archive = Archive(Folder(tmp_path / "backups"))
    archive.store.sizes = lambda _: {}
    assert asyncio.run(archive.ids()) == ids
    with BrokerThread(grpc=True, data=tmp_path / "data") as source, BrokerThread(grpc=True) as target:
        main(["doctor", "-s", source.grpc_servers])
        assert "need 2 damaged or missing files" in " ".join(capsys.readouterr().out.split())
        assert backup("restore", "-s", target.grpc_servers, "--topic", "t") == exits.OK
        assert f"earlier records are in --backup {ids[1]} (5 offsets" in capsys.readouterr().err
        assert [one.value for one in target.records("t")] == [b"4"]
        assert backup("create", "-s", target.grpc_servers) == exits.FAILED
        assert backup("create", "-s", source.grpc_servers) == exits.OK
