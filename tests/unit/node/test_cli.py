"""The command as a user meets it: arguments, exit codes, signals. Nodes here are small stand-ins in real
processes."""

import shlex
import signal
import subprocess
import sys
from contextlib import contextmanager
from importlib.metadata import version

import pytest

from odradek.node.cli import EXIT_CLEAN, EXIT_FAILED, EXIT_USAGE, announcement, console_url, main
from odradek.node.config import NodeConfig

_CHILD = """
import asyncio, sys
from odradek.node.cli import run_node
from odradek.node.config import ConfigError, NodeConfig
from odradek.storage.disk.port import DiskError

class Quiet:
    addresses = ["127.0.0.1:9092"]
    grpc_address = "127.0.0.1:50051"
    console_address = amqp_address = aws_address = None
    http_access = ""
    registry_address = None
    async def start(self): pass
    async def stop(self): print("flushed", flush=True)
    async def failed(self): return await asyncio.get_running_loop().create_future()

class Hanging(Quiet):
    async def stop(self):
        print("hanging", flush=True)
        await asyncio.get_running_loop().create_future()

class Failing(Quiet):
    async def failed(self): return RuntimeError("the disk is gone")

class Broken(Quiet):
    async def start(self): raise RuntimeError("no such luck")

class ReadOnly(Quiet):
    async def start(self): raise DiskError("data/raft", "Read-only file system")

class Misconfigured(Quiet):
    async def start(self): raise ConfigError("the directory data is in use by another process")

class Waiting(Quiet):
    async def start(self):
        print("waiting", flush=True)
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            print("given up", flush=True)

class Doomed(Waiting):
    async def failed(self): return RuntimeError("the disk is gone")

nodes = {kind.__name__: kind for kind in (Quiet, Hanging, Failing, Broken, ReadOnly, Misconfigured, Waiting, Doomed)}
sys.exit(run_node(NodeConfig(), lambda config: nodes[sys.argv[1]]())) """


@contextmanager
def _child(kind):
    command = [sys.executable, "-c", _CHILD, kind]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as child:
        try:
            yield child
        finally:
            child.kill()  # else a test that failed would wait for it


def _read_until(child, text):
    assert child.stdout is not None
    lines = []
    for line in child.stdout:
        lines.append(line)
        if text in line:
            return "".join(lines)
    raise AssertionError(f"{text!r} never came: {lines} {child.stderr.read() if child.stderr else ''}")


@pytest.mark.parametrize(
    "numbers",
    [
        [signal.SIGTERM],
        pytest.param([signal.SIGINT], marks=pytest.mark.ci),
        pytest.param([signal.SIGHUP] * 2, marks=pytest.mark.ci),
    ],
)
def test_a_signal_stops_cleanly(numbers):
    """A terminal that closes may send SIGHUP twice."""
    with _child("Quiet") as child:
        printed = _read_until(child, "p.flush()")
        assert "listening on 127.0.0.1:9092" in printed
        for number in numbers:
            child.send_signal(number)
        _read_until(child, "flushed")
        assert child.wait(timeout=20) == EXIT_CLEAN


@pytest.mark.ci
def test_a_node_that_waits_for_others_can_be_stopped():
    with _child("Waiting") as child:
        _read_until(child, "waiting")
        child.send_signal(signal.SIGTERM)
        _read_until(child, "given up")
        assert child.wait(timeout=20) == EXIT_CLEAN


@pytest.mark.ci
def test_a_second_signal_ends_the_process_at_once():
    with _child("Hanging") as child:
        _read_until(child, "p.flush()")
        child.send_signal(signal.SIGTERM)
        _read_until(child, "hanging")
        child.send_signal(signal.SIGTERM)
        assert child.wait(timeout=20) == -signal.SIGTERM


@pytest.mark.parametrize(
    ("kind", "code", "said"),
    [
        ("Failing", EXIT_FAILED, "the disk is gone"),
        pytest.param("Doomed", EXIT_FAILED, "the disk is gone", marks=pytest.mark.ci),
        pytest.param("Broken", EXIT_FAILED, "no such luck", marks=pytest.mark.ci),
        pytest.param("ReadOnly", EXIT_FAILED, "data/raft: Read-only file system", marks=pytest.mark.ci),
        ("Misconfigured", EXIT_USAGE, "odradek: the directory data is in use by another process"),
    ],
)
def test_a_failure_is_told_by_the_exit_code(kind, code, said):
    with _child(kind) as child:
        _, errors = child.communicate(timeout=20)
        assert child.returncode == code
        assert said in errors
        assert ("Traceback" in errors) == (kind == "Broken"), "only a bug has one"


def test_wrong_values_end_with_one_sentence(capsys):
    assert main(["start", "--set", "num.partitions=many"]) == EXIT_USAGE
    error = capsys.readouterr().err
    assert error.strip().endswith(
        "odradek: num.partitions=many is not valid: expected a whole number of 32 bits, at least 1 (--set)"
    )


def test_a_missing_file_is_usage(capsys, tmp_path):
    assert main(["start", "--config", str(tmp_path / "none.properties")]) == EXIT_USAGE
    assert "No such file" in capsys.readouterr().err


def test_unknown_arguments_are_usage():
    with pytest.raises(SystemExit) as stopped:
        main(["start", "--frobnicate"])
    assert stopped.value.code == EXIT_USAGE
    with pytest.raises(SystemExit) as without_command:
        main([])
    assert without_command.value.code == EXIT_USAGE


def test_the_version_is_that_of_the_distribution(capsys):
    with pytest.raises(SystemExit) as stopped:
        main(["--version"])
    assert stopped.value.code == EXIT_CLEAN
    assert capsys.readouterr().out == f"odradek {version('odradek')}\n"


@pytest.mark.ci
def test_python_without_assertions_is_refused():
    command = [
        sys.executable,
        "-O",
        "-c",
        "import sys; from odradek.node.cli import main; sys.exit(main(['start']))",
    ]
    child = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert child.returncode == EXIT_USAGE
    assert "python -O" in child.stderr


def test_help_imports_nothing_of_the_node():
    script = (
        "import sys\nfrom odradek.node.cli import main\n"
        "try: main(['start', '--help'])\nexcept SystemExit: pass\n"
        "heavy = [m for m in ('asyncio', 'odradek.node.config', 'odradek.proto.kafka', 'uvloop') if m in"
        " sys.modules]\n"
        "sys.exit(1 if heavy else 0)"
    )
    child = subprocess.run([sys.executable, "-c", script], capture_output=True, timeout=20, check=False)
    assert child.returncode == 0
    assert b"--listen" in child.stdout


def test_grpc_is_silenced_before_it_is_imported(monkeypatch):
    monkeypatch.delenv("GRPC_VERBOSITY", raising=False)
    script = """if True:
        import os, sys
        from odradek.node.cli import main
        early = "grpc" in sys.modules
        main(["start", "--set", "node.id=none"])
        print(early, os.environ["GRPC_VERBOSITY"])
    """
    child = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=20, check=False
    )
    assert child.stdout == "False NONE\n"


def test_the_announcement_names_an_address_that_works_here():
    text = announcement(NodeConfig({"log.dirs": "/x/data"}), ["0.0.0.0:9092", "127.0.0.1:9095"])
    assert "listening on 0.0.0.0:9092, 127.0.0.1:9095, data in /x/data" in text
    assert "-b localhost:9092" in text
    assert text.count("\n") == 7


@pytest.mark.parametrize(("why", "core"), [("", "compiled core"), ("a; b", "pure Python, slower: a; b")])
def test_the_announcement_says_which_core_runs(monkeypatch, why, core):
    monkeypatch.setattr("odradek.common.native.WHY_NOT_COMPILED", why)
    assert f" ({core}): node 1 is listening on " in announcement(NodeConfig({}), ["a:9092"])


def test_the_announcement_says_where_grpc_is_spoken():
    config = NodeConfig({"log.dirs": "/x/data"})
    usual = announcement(config, ["127.0.0.1:9092"], "127.0.0.1:50051")
    assert "listening on 127.0.0.1:9092, for gRPC on 127.0.0.1:50051, data in" in usual
    assert "| odradek produce greetings; odradek consume greetings -e\n" in usual
    assert "produce greetings -s localhost:7000;" in announcement(config, ["a:9092"], "0.0.0.0:7000")
    in_compose = NodeConfig({"odradek.grpc.internal.listener": "0.0.0.0:50051"})
    assert "produce greetings;" in announcement(in_compose, ["a:9092"], "0.0.0.0:50050")
    without = announcement(config, ["a:9092"])
    assert "odradek produce" not in without and "start with --grpc" in without


@pytest.mark.parametrize(
    ("settings", "address", "url"),
    [
        ({}, "127.0.0.1:9644", "http://127.0.0.1:9644/"),
        ({}, "[::1]:80", "http://[::1]:80/"),
        ({}, "0.0.0.0:7", "http://localhost:7/"),
        ({}, ":7", "http://localhost:7/"),
        ({"listeners": "SSL://:9092"}, "a:7", "https://a:7/"),
        ({}, None, None),
    ],
)
def test_the_url_of_the_console_is_one_that_a_browser_opens(settings, address, url):
    assert console_url(NodeConfig(settings), address) == url


def test_the_console_adds_lines_to_the_announcement_and_changes_none():
    first, *rest = announcement(NodeConfig(), ["a:9092"], "a:1").splitlines()
    assert "Schema registry: http://a:2\n" in announcement(NodeConfig(), ["a:9092"], registry="http://a:2/")
    text = announcement(NodeConfig(), ["a:9092"], "a:1", console="http://a:2/", http_access="HTTP on a:2")
    assert text.splitlines() == [first, "Console: http://a:2/", "HTTP on a:2", *rest]


def test_the_announcement_names_a_program_that_is_found(monkeypatch, tmp_path):
    program = tmp_path / "bin" / "odradek"
    program.parent.mkdir()
    program.touch(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [str(program)])
    monkeypatch.setenv("PATH", "/nowhere")
    assert "| bin/odradek produce greetings; bin/odradek consume" in announcement(
        NodeConfig(), ["a:1"], "127.0.0.1:50051"
    )
    monkeypatch.setenv("PATH", str(program.parent))
    assert "| odradek produce greetings; odradek consume" in announcement(
        NodeConfig(), ["a:1"], "127.0.0.1:50051"
    )


_FIRST_FILE = """
import asyncio, os, sys
from odradek.node import cli

class Opening:
    registry_address = None
    addresses, grpc_address, console_address, http_access = ["127.0.0.1:9092"], None, None, ""
    async def start(self):
        with open(sys.argv[1], "w") as file:
            print(file.fileno(), "is the first", file=file)
    async def stop(self): pass
    async def failed(self): return RuntimeError("enough")

cli._open_broker = lambda config, **options: Opening()
sys.exit(cli.main(["start"])) """


@pytest.mark.ci
@pytest.mark.parametrize("streams", ["<&- >&-", "2>&-", "<&- >&- 2>&-", ">/dev/full 2>&1"])
def test_output_that_is_closed_or_full_neither_ends_a_node_nor_gets_into_its_files(streams, tmp_path):
    command = shlex.join([sys.executable, "-c", _FIRST_FILE, "first"])
    done = subprocess.run(f"{command} {streams}", shell=True, cwd=tmp_path, timeout=60, check=False)
    assert done.returncode == EXIT_FAILED
    number, *text = (tmp_path / "first").read_text().split()
    assert int(number) > 2 and text == ["is", "the", "first"]


def test_the_announcement_says_how_to_turn_amqp_on_unless_it_was_turned_off():
    assert "set odradek.amqp.listener=" in announcement(NodeConfig({"num.partitions": "2"}), ["a:1"])
    assert "AMQP" not in announcement(NodeConfig({"odradek.amqp.listener": ""}), ["a:1"])


def test_the_announcement_says_where_sqs_is_or_how_to_get_it() -> None:
    assert "SQS and SNS: http://a:2\n" in announcement(NodeConfig(), ["a:1"], aws="http://a:2")
    assert "set odradek.aws.listener=" in announcement(NodeConfig(), ["a:1"])
    assert "SQS" not in announcement(NodeConfig({"odradek.aws.listener": ""}), ["a:1"])
