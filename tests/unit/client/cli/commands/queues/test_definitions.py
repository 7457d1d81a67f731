"""`odradek definitions`, and the definitions of a test broker."""

import io
import json
import sys

import pytest

from odradek.node.config import load_config
from odradek.testing import BrokerThread

FILE = "queues:\n  - {name: jobs}\n  - {name: log, type: stream}\n"


def test_import_reports_each_entry_and_export_gives_what_was_loaded(odradek, tmp_path, monkeypatch):
    path = tmp_path / "definitions.yaml"
    path.write_text(FILE)
    blocked = odradek("definitions", "import", str(path), "--vhost", "cli")
    assert blocked.code == 1
    assert "queues[1]  Odradek has no streams" in blocked.out
    assert blocked.out.endswith("nothing was changed: create 1, blocking 1\n")
    partial = odradek("definitions", "import", str(path), "--vhost", "cli", "--partial", "--json")
    assert partial.code == 5
    assert [item["outcome"] for item in json.loads(partial.out)["items"]] == ["create", "blocking"]

    exported = odradek("definitions", "export", "--vhost", "cli").out
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(exported.encode())))
    again = odradek("definitions", "import", "-", "--vhost", "cli", "--dry-run")
    assert again.code == 0
    assert again.out.endswith("dry run, nothing was changed: unchanged 1\n")
    assert odradek("queue", "delete", "amqp-cli.jobs", "--yes").code == 0


def test_a_file_that_cannot_be_read_is_named(odradek, tmp_path):
    path = tmp_path / "definitions.json"
    path.write_text("{,")
    assert f"{path}: line 1, column 2" in odradek("definitions", "import", str(path)).err
    with path.open("wb") as file:
        file.truncate(2**30)
    assert "may have 32 MiB" in odradek("definitions", "import", str(path)).err


@pytest.mark.odradek(grpc=True, definitions={"topics": [{"name": "orders", "partitions": 3}]})
def test_a_fixture_takes_a_dict(odradek_broker):
    with odradek_broker.admin() as admin:
        assert admin.get_topic("orders").partition_count == 3
        assert not admin.import_definitions(admin.export_definitions()).obstacles


def test_a_node_does_not_start_with_a_blocking_entry_and_names_all(tmp_path):
    path = tmp_path / "definitions.yaml"
    path.write_text(FILE + "  - {name: 1.10}\n")
    with pytest.raises(ValueError, match=r"are not loaded.*\n.*no streams.*\n.*text in quotes"):
        BrokerThread(definitions=path).start()


def test_the_variables_of_rabbitmqs_image_get_a_warning():
    environ = {"RABBITMQ_DEFAULT_PASS": "secret", "RABBITMQ_URL": "amqp://"}
    logins = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,AMQP:SASL_PLAINTEXT"
    loaded = load_config(environ=environ, assignments=["odradek.amqp.listener=0.0.0.0:5672", logins])
    (warning,) = [note.text for note in loaded.notes if "RABBITMQ" in note.text]
    assert warning.startswith("Odradek ignores RABBITMQ_DEFAULT_PASS: ")
    assert "secret" not in warning
