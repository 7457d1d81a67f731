"""`odradek backup create` leaves a note, `doctor` reads it, and `backup unwatch` ends it."""

import json

import pytest

from odradek.client.cli import exits
from odradek.testing import BrokerThread

DAY_S = 86_400


@pytest.mark.ci
def test_a_nightly_backup_is_missed_until_its_location_is_unwatched(alone, tmp_path):
    def run(*words):
        return alone(*words, "-s", broker.grpc_servers)

    def problems():
        found = json.loads(run("doctor", "--watch", "0", "-o", "json").out)["findings"]
        return [one["problem"] for one in found if one["check"] == "backup"]

    with BrokerThread(grpc=True) as broker:
        for _ in range(3):
            assert problems() == []
            assert run("backup", "create", str(tmp_path)).code == exits.OK
            broker.advance_clock(DAY_S)
        assert problems() == []
        broker.advance_clock(DAY_S)
        assert problems() == [
            f"The last complete backup in {tmp_path} is from 48 h ago, and one is expected every 24 h."
        ]
        mistyped = run("backup", "unwatch", "s3://key:secret@bucket")
        assert mistyped.code == exits.NOT_FOUND
        assert str(tmp_path) in mistyped.err
        assert "secret" not in mistyped.err
        assert run("backup", "unwatch", f"{tmp_path}/").code == exits.OK
        assert problems() == []
