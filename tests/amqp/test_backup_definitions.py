"""A restore into a cluster whose nodes load a definitions file at their start."""

import json

import pytest

from odradek.client.cli import exits
from odradek.node.cli import main
from odradek.testing import BrokerThread


@pytest.mark.ci
@pytest.mark.in_process
def test_a_start_after_a_restore_brings_back_no_deleted_policy(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    file = tmp_path / "definitions.json"
    policy = {"name": "short", "pattern": "jobs", "definition": {"max-length": 1}}
    file.write_text(json.dumps({"queues": [{"name": "jobs"}], "policies": [policy]}))

    def backup(verb, broker):
        return main(["backup", verb, str(tmp_path / "saved"), "-s", broker.grpc_servers])

    with BrokerThread(grpc=True, definitions=file) as old, old.admin() as admin:
        admin.delete_policy("short")
        assert backup("create", old) == exits.OK
        assert backup("restore", old) == exits.FAILED
        assert "odradek.definitions" in capsys.readouterr().err
    with BrokerThread(grpc=True, data=tmp_path / "data") as new:
        assert backup("restore", new) == exits.OK
    with BrokerThread(grpc=True, data=tmp_path / "data", definitions=file) as new, new.admin() as admin:
        assert not admin.list_policies()
