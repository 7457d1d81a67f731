import json

import pytest

from odradek.client import FencedError
from odradek.client.cli import exits
from odradek.client.sync import Producer


def test_an_open_transaction_is_shown_holds_up_readers_and_is_aborted(odradek, server):
    odradek("topic", "create", "held", "-p", "1")
    with Producer(server, transactional_id="stuck") as producer:
        with producer.transaction():
            producer.send("held", b"kept")
        idle = odradek("transaction", "abort", "stuck")
        assert idle.code == exits.FAILED and "no transaction is open" in idle.err
        with pytest.raises(FencedError), producer.transaction():
            producer.publish("held", b"open")
            (row,) = json.loads(odradek("transaction", "list", "--state", "ongoing", "-o", "json").out)
            assert row["transactional_id"] == "stuck" and row["started"]
            assert "held/0" in odradek("transaction", "describe", "stuck").out
            assert odradek("completion", "words", "--", "transaction", "abort", "stu").out == "stuck\n"
            assert odradek("consume", "held", "-e", "--committed").out == "kept\n"
            aborted = odradek("transaction", "abort", "stuck", "--yes")
            assert aborted.out == "stuck: aborted, and its producer is fenced\n" and "held/0" in aborted.err
    assert odradek("consume", "held", "-e", "--uncommitted").out == "kept\nopen\n"
    assert odradek("consume", "held", "-e", "-g", "held").out == "kept\n"
    assert json.loads(odradek("group", "describe", "held", "-o", "json").out)[0]["lag"] == 0


def test_an_unknown_id_is_not_found_and_not_created(odradek):
    assert odradek("transaction", "abort", "nobody", "--yes").code == exits.NOT_FOUND
    assert odradek("transaction", "describe", "nobody").code == exits.NOT_FOUND
