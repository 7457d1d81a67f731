"""Stored backups that are not whole. Never write their archives again.

* `backup-format-2` has a partial backup with the topic `t`, and without `scratch`.
* `backup-mixed` has two backups by release 0.3.0, between which the node went back to a cold copy, and the node's data.
"""

import pytest
from tests.promises.sample_data import unpack

from odradek.client.cli import exits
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
