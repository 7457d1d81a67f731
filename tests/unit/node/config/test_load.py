"""Which source wins, and the two options that stand for settings."""

import subprocess
import sys
from pathlib import Path

import pytest

from odradek.node.config import load_config
from odradek.node.config.listeners import ListenerConfig
from odradek.proto.kafka.config_types import ConfigError

_QUICKSTART = str(Path(__file__).parent / "quickstart.properties")


def test_the_command_line_wins_over_the_environment_over_the_file(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=1\ndefault.replication.factor=1\nbroker.rack=file\n")
    environ = {"KAFKA_NUM_PARTITIONS": "2", "KAFKA_DEFAULT_REPLICATION_FACTOR": "2", "HOME": "/"}
    config = load_config(
        file=str(file), environ=environ, assignments=["num.partitions=3", "num.partitions=4"]
    ).config
    assert (config.num_partitions, config.default_replication_factor, config.rack) == (4, 2, "file")


def test_data_replaces_the_directories():
    assert load_config(file=_QUICKSTART, data="/d").config.log_dirs == ("/d",)
    assert load_config(environ={"KAFKA_LOG_DIR": "/e"}, data="/d").config.log_dirs == ("/d",)


def test_listen_replaces_the_client_listeners_only():
    assert load_config(listen="0.0.0.0:0").config.listeners == (
        ListenerConfig("PLAINTEXT", "0.0.0.0", 0, "PLAINTEXT"),
    )
    config = load_config(file=_QUICKSTART, listen="[::1]:19092").config
    assert [(one.name, one.address) for one in config.listeners] == [
        ("PLAINTEXT", "[::1]:19092"),
        ("CONTROLLER", ":9093"),
    ]


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ({"assignments": ["num.partitions"]}, "--set num.partitions: expected name=value"),
        ({"assignments": ["=3"]}, "expected name=value"),
        ({"data": "a,b"}, "expected one directory"),
        ({"data": " "}, "expected one directory"),
        ({"data": "a", "assignments": ["log.dirs=b"]}, "--data and --set log.dirs cannot be used together"),
        (
            {"listen": "a:1", "assignments": ["listeners=PLAINTEXT://:1"]},
            "--listen and --set listeners cannot be used together",
        ),
        ({"listen": "9092"}, "--listen=9092 is not valid: expected host:port"),
        ({"environ": {"KAFKA_NUM_PARTITIONS": "x"}}, "num.partitions=x is not valid"),
    ],
)
def test_refusals(arguments, sentence):
    with pytest.raises(ConfigError, match=sentence):
        load_config(**arguments)  # one table for all arguments


def test_files_that_cannot_be_read(tmp_path):
    with pytest.raises(ConfigError, match="No such file"):
        load_config(file=str(tmp_path / "none"))
    (tmp_path / "binary").write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    with pytest.raises(ConfigError, match=r"line 1 of .*binary is not text in UTF-8: save it as UTF-8"):
        load_config(file=str(tmp_path / "binary"))


_TEXT = "# Zürich, 数据\nbroker.rack=Z\\u00fcrich\nnum.partitions = 3 \nlog.dirs=a\\\n  b\n"


@pytest.mark.parametrize(
    "data",
    [
        _TEXT.encode(),
        _TEXT.encode("utf-8-sig"),
        _TEXT.encode("utf-16"),
        _TEXT.replace("数据", "").encode("latin-1"),
        _TEXT.replace("ü", "").encode("gbk"),
        _TEXT.replace("\n", "\r\n").encode(),
        _TEXT.replace("\n", "\r").encode(),
    ],
    ids=["utf-8", "mark", "utf-16", "latin-1", "gbk", "windows", "old-mac"],
)
def test_a_file_says_the_same_however_it_was_saved(tmp_path, data):
    (tmp_path / "f").write_bytes(data)
    loaded = load_config(file=str(tmp_path / "f"))
    config = loaded.config
    assert (config.rack, config.num_partitions, config.log_dirs) == ("Zürich", 3, ("ab",))
    assert loaded.notes == ()


@pytest.mark.parametrize("encoding", ["latin-1", "gbk"])
def test_a_value_in_an_unknown_encoding_is_refused(tmp_path, encoding):
    (tmp_path / "f").write_bytes(
        "node.id=1\nlog.dirs=données\n".encode(encoding, "replace").replace(b"?", b"\xe9")
    )
    with pytest.raises(ConfigError, match=r"line 2 of .* is not text in UTF-8"):
        load_config(file=str(tmp_path / "f"))


def test_a_value_with_an_invisible_character_is_refused(tmp_path):
    (tmp_path / "f").write_text("# \u200b\nlog.dirs=/data\u200b\n", "utf-8")
    with pytest.raises(ConfigError, match=r"log\.dirs has an invisible character \(U\+200B\).*line 2 of"):
        load_config(file=str(tmp_path / "f"))
    with pytest.raises(ConfigError, match=r"num\.partitions .* \(KAFKA_NUM_PARTITIONS\)"):
        load_config(environ={"KAFKA_NUM_PARTITIONS": "\ufeff3"})


@pytest.mark.ci
def test_a_directory_that_the_locale_cannot_name_is_refused():
    script = (
        "from odradek.node.config import ConfigError, load_config\n"
        "try: load_config(assignments=['log.dirs=donn\\xe9es'])\n"
        "except ConfigError as error: print(ascii(str(error)))"
    )
    environ = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    child = subprocess.run(
        [sys.executable, "-c", script], env=environ, capture_output=True, text=True, timeout=20
    )
    assert "set LC_ALL=C.UTF-8 (--set)" in child.stdout, child.stderr


def test_every_message_says_where_its_settings_are(tmp_path):
    file = str(tmp_path / "f")
    Path(file).write_text("# of this node\n\nnode.id=1\nlog.retention.hours=24 # a day\n")

    def refusal(**arguments):
        with pytest.raises(ConfigError) as error:
            load_config(**arguments)  # one function for all arguments
        return str(error.value)

    assert refusal(file=file) == (
        "log.retention.hours=24 # a day is not valid: expected a whole number of 32 bits; a comment needs a line of"
        f" its own (line 4 of {file})"
    )
    assert refusal(file=file, environ={"KAFKA_BROKER_ID": "2"}, assignments=["log.retention.hours=1"]) == (
        f"node.id=1 and broker.id=2 must be the same (line 3 of {file}, KAFKA_BROKER_ID)"
    )
    assert refusal(assignments=["num.partitions=0"]).endswith("at least 1 (--set)")
    assert refusal(listen="<ip>:1").endswith("expected host:port, with a port up to 65535")


def test_an_unusual_space_beside_a_name_is_a_warning():
    (note,) = load_config(assignments=["super.users=User:a\xa0; User:b"]).notes
    assert note.is_warning
    assert "super.users has the space U+00A0" in note.text


def test_notes_say_where_too(tmp_path):
    file = str(tmp_path / "f")
    Path(file).write_text("num.partitions=2\nqqq=1\nnum.partitions=3\n")
    loaded = load_config(file=file)
    assert loaded.config.num_partitions == 3
    assert [note.text for note in loaded.notes] == [
        f"num.partitions is set in lines 1 and 3 of {file}: the last value counts",
        f"qqq is not a known setting and is ignored (line 2 of {file})",
    ]
    Path(file).write_text("# nothing\n")
    assert "has no settings" in load_config(file=file).notes[0].text


def test_other_voters_look_for_this_node_at_another_port():
    settings = [
        "log.dirs=data",
        "node.id=1",
        "process.roles=broker,controller",
        "controller.listener.names=CONTROLLER",
        "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093",
    ]
    for port, count in ((9093, 0), (9092, 1), (9094, 1)):
        voters = f"controller.quorum.voters=1@127.0.0.1:{port},2@127.0.0.1:9193"
        notes = load_config(assignments=[*settings, voters]).notes
        assert len(notes) == count
        assert all(note.is_warning and f"has port {port} for this node" in note.text for note in notes)
    assert not load_config(assignments=[*settings, "controller.quorum.voters=1@127.0.0.1:9094"]).notes


@pytest.mark.parametrize("name", ["broker.rack", "odradek.cluster.id"])
def test_a_name_in_quotes_is_taken_with_a_warning(name):
    """An earlier release took it, and the nodes of such a cluster all have it."""
    loaded = load_config(assignments=[f'{name}="a"'])
    assert '"a"' in (loaded.config.rack, loaded.config.cluster_id)
    (note,) = loaded.notes
    assert note.is_warning and "leave them out (--set)" in note.text


def test_importing_makes_no_table():
    script = (
        "import sys, odradek.node.config\n"
        "loaded = [m for m in sys.modules if m.startswith('odradek.node.config.table') or m in ('asyncio',"
        " 'difflib')]\n"
        "sys.exit(f'{loaded}' if loaded else 0)"
    )
    child = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=20, check=False
    )
    assert child.returncode == 0, child.stderr


@pytest.mark.parametrize(
    ("given", "address"),
    [
        ({}, ("127.0.0.1", 9644)),
        ({"data": "x", "listen": "0.0.0.0:9092"}, ("127.0.0.1", 9644)),
        ({"environ": {"KAFKA_NUM_PARTITIONS": "3", "KAFKA_ODRADEK_GRPC_LISTENER": ""}}, ("127.0.0.1", 9644)),
        ({"listen": "127.0.0.1:0"}, ("127.0.0.1", 0)),
        ({"listen": "0.0.0.0:9644"}, ("127.0.0.1", 0)),
        ({"grpc": "localhost:9644"}, ("127.0.0.1", 0)),
        ({"assignments": ["odradek.http.api=off"]}, None),
        ({"assignments": ["listeners=HTTP://:9092", "listener.security.protocol.map=HTTP:PLAINTEXT"]}, None),
    ],
)
def test_a_standalone_node_has_a_console_for_this_machine_that_is_in_nobodys_way(given, address):
    config = load_config(**given).config
    assert (config.http_listener, config.http_required) == (address, False)


@pytest.mark.parametrize(("text", "address"), [("0.0.0.0:9644", ("0.0.0.0", 9644)), ("", None)])
def test_a_chosen_http_listener_replaces_the_default_and_is_required(text, address):
    config = load_config(environ={"KAFKA_ODRADEK_HTTP_LISTENER": text}).config
    assert (config.http_listener, config.http_required) == (address, True)


def test_units_work_in_a_file_in_variables_and_in_options(tmp_path):
    (file := tmp_path / "server.properties").write_text("log.retention.hours=7d\nbroker.rack=7d\n")
    environ = {"KAFKA_LOG_RETENTION_BYTES": "10GiB"}
    config = load_config(file=str(file), environ=environ, assignments=["log.roll.ms= 90min"]).config
    names = "log.retention.hours", "log.retention.bytes", "log.roll.ms", "broker.rack"
    assert [config.value(name) for name in names] == [168, 10 << 30, 5_400_000, "7d"]


@pytest.mark.parametrize(
    ("assignment", "words"),
    [
        ("log.retention.ms=6m", "ambiguous"),
        ("log.retention.hours=90min", "only whole hours"),
        ("log.retention.ms=1GiB", "not a duration"),
        ("num.partitions=3d", "whole number"),
    ],
)
def test_a_wrong_unit_is_refused_with_its_place(assignment, words):
    with pytest.raises(ConfigError, match=rf"{words}.*\(--set\)"):
        load_config(assignments=[assignment])


def test_a_unit_that_seems_forgotten_gets_a_warning():
    (note,) = load_config(assignments=["log.retention.ms=7"]).notes
    assert note.is_warning and "as in 7d" in note.text


def test_grpc_is_spoken_beside_the_clients_unless_somebody_says_otherwise():
    alone = load_config().config
    assert (alone.grpc_listener, alone.grpc_required) == (("127.0.0.1", 50051), False)
    assert load_config(listen="10.0.0.1:0").config.grpc_listener == ("10.0.0.1", 0)
    assert load_config(listen="[::1]:9092").config.grpc_listener == ("::1", 50051)
    assert load_config(assignments=["listeners=PLAINTEXT://:9092"]).config.grpc_listener == ("0.0.0.0", 50051)
    chosen = load_config(grpc="0.0.0.0:7000").config
    assert (chosen.grpc_listener, chosen.grpc_required) == (("0.0.0.0", 7000), True)
    assert load_config(assignments=["odradek.grpc.listener="]).config.grpc_listener is None
    with pytest.raises(ConfigError, match="--grpc and --set"):
        load_config(grpc="a:1", assignments=["odradek.grpc.listener=a:2"])


def test_a_configuration_with_roles_speaks_no_grpc_by_itself(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n"
        "controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
    )
    assert load_config(file=str(file)).config.grpc_listener is None


def test_a_cluster_node_warns_of_its_default_data_directory():
    def warns(*assignments, **options):
        notes = load_config(assignments=assignments, **options).notes
        return any(is_warning and "/tmp/kafka-logs" in text for is_warning, text in notes)

    node = (
        "process.roles=broker",
        "node.id=2",
        "controller.listener.names=CONTROLLER",
        "controller.quorum.voters=1@localhost:9093",
    )
    assert warns(*node)
    assert not (warns() or warns(*node, data="d") or warns(*node, "log.dir=/tmp/kafka-logs"))
