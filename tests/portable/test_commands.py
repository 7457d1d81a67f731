"""The command's use of files, pipes and terminals."""

import os
import subprocess
import sys

import pytest

from odradek.client.cli.records.pipe_gauges import gauge_of
from odradek.common.windows import IS_WINDOWS
from odradek.testing import BrokerThread

pytestmark = pytest.mark.long  # CI runs them through `test_imitated`


def fill(broker, topic, values):
    broker.create_topic(topic)
    with broker.producer() as producer:
        for value in values:
            producer.send(topic, value)


def test_bytes_pass_through_files_and_pipes_unchanged(odradek):
    value = b"a\r\nb\x1a\n\xff"
    (odradek.folder / "value").write_bytes(value)
    odradek("produce", "bytes", "value", "-", "--whole-files", stdin=value)
    assert odradek("consume", "bytes", "-e", "-f", "%s") == value * 2


def test_a_group_commits_what_its_reader_took_from_the_pipe(odradek, broker):
    lines = [b"%d\n" % number for number in range(100)]
    fill(broker, "orders", [line.strip() for line in lines])
    consume = ("consume", "orders", "-g", "billing", "-e")
    head = odradek.start(*consume)
    assert head.stdout.read(2) == lines[0]
    with pytest.raises(subprocess.TimeoutExpired):  # it waits for the reader
        head.wait(1)
    head.stdout.close()
    assert (head.wait(), head.stderr.read()) == (0, b"")
    assert odradek(*consume).splitlines(keepends=True) in (lines, lines[1:])
    assert odradek(*consume) == b""


def test_a_pipe_that_is_closed_unread_has_given_nothing():
    reader, writer = os.pipe()
    with open(writer, "wb", buffering=0) as out:
        gauge = gauge_of(writer)
        out.write(b"one")
        os.read(reader, 3)
        assert (gauge.is_exact, gauge.count_taken(3), gauge.is_closed()) == (True, 3, False)
        out.write(b"two")
        os.close(reader)
        assert (gauge.count_taken(6), gauge.is_closed()) == (3, True)


def test_a_closed_pipe_ends_the_command_silently(odradek, broker):
    fill(broker, "large", [bytes(100_000)] * 3)
    head = odradek.start("consume", "large")
    head.stdout.read(1)
    head.stdout.close()
    assert (head.wait(), head.stderr.read()) == (0, b"")


def test_a_script_with_the_null_device_as_input_is_not_asked(odradek, broker):
    fill(broker, "old", [b"one"])
    assert b"deleted" in odradek("topic", "delete", "old")


def test_a_backup_in_a_folder_is_restored(odradek, broker):
    fill(broker, "kept", [b"a\r\n\x1a"])
    location = str(odradek.folder / "new" / "backups")
    odradek("backup", "create", location)
    with BrokerThread(grpc=True) as empty:
        odradek("backup", "restore", location, "--yes", "--server", empty.grpc_servers)
        assert [record.value for record in empty.records("kept")] == [b"a\r\n\x1a"]


def test_new_secrets_work_with_a_test_broker_that_asks_for_certificates(odradek):
    odradek("make-secrets", "secrets", "localhost")
    authority, key = (str(odradek.folder / "secrets" / name) for name in ("ca.pem", "localhost.pem"))
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:SSL",
        "ssl.client.auth": "required",
        "ssl.keystore.location": key,
        "ssl.truststore.location": authority,
    }
    with BrokerThread(settings=settings, grpc=True) as secured:
        secured.create_topic("private")
        tls = ("--tls-ca", authority, "--tls-cert", key, "--tls-key", key)
        assert b"private" in odradek("topic", "list", "--server", secured.grpc_servers, *tls)


def test_an_editor_changes_the_profiles(odradek):
    editor = odradek.folder / "editor.py"
    editor.write_text("""import sys; open(sys.argv[1], "a").write('[profiles.new]\\nservers = ["a:1"]')""")
    odradek.environment["VISUAL"] = f'"{sys.executable}" "{editor}"'
    odradek("profile", "edit")
    assert b"a:1" in odradek("profile", "list")


def test_the_script_for_bash_has_the_line_ends_of_unix(odradek):
    script = odradek("completion", "bash")
    assert b"\n" in script and b"\r" not in script


def test_a_node_starts_or_says_where_it_can(odradek):
    listeners = ("--listen", "127.0.0.1:0", "--grpc", "127.0.0.1:0", "--set", "odradek.http.listener=")
    node = odradek.start("start", *listeners, "--set", "odradek.amqp.listener=", "--log-level", "error")
    said = node.stdout.readline() or node.stderr.read()
    if IS_WINDOWS:
        assert (b"WSL or Docker" in said, node.wait()) == (True, 2)
    else:
        assert b"is listening" in said
