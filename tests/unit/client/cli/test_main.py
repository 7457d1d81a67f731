"""The command as a whole: what it imports, its errors and exit codes, pipes and Ctrl-C."""

import logging
import os
import re
import signal
import subprocess
import sys
from argparse import Namespace

import pytest
from tests.support.places import ROOT

from odradek.client.cli import exits
from odradek.client.cli.main import COMMANDS
from odradek.client.cli.running import guarded
from odradek.node import cli

HEAVY = (
    "asyncio",
    "grpc",
    "google.protobuf",
    "tqdm",
    "yaml",
    "odradek.v1",
    "odradek.proto.kafka",
    "odradek.common.slices",
    "odradek.proto.v1",
    "tomllib",
    "json",
)
_CHILD = "import sys; from odradek.node.cli import main; sys.exit(main())"


@pytest.mark.parametrize("arguments", [["--help"], ["topic", "create", "--help"], ["consume", "-h"]])
def test_help_imports_nothing_heavy(arguments):
    script = (
        "import sys\nfrom odradek.node.cli import main\n"
        "before = set(sys.modules)\n"
        f"try: main({arguments!r})\nexcept SystemExit: pass\n"
        f"sys.exit(' '.join(name for name in {HEAVY!r} if name in sys.modules) or 0)"
    )
    child = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=30, check=False
    )
    assert child.stderr.strip() == "" and child.returncode == 0
    assert "usage: odradek" in child.stdout


def test_the_help_begins_with_the_first_sentence_of_the_readme(alone):
    paragraph = (ROOT / "README.md").read_text(encoding="utf-8").split("\n\n")[1]
    sentence = paragraph.replace("**", "").partition(". ")[0] + "."
    assert alone("--help").out.split("\n\n")[1].split() == sentence.split()


def test_the_help_lists_each_command_once_under_a_heading(alone):
    text = alone("--help").out
    listed = re.findall(r"^  ([a-z][a-z-]+)  +\S", text, re.MULTILINE)
    parser = cli._parser()
    parser.filled()
    assert sorted(listed) == sorted(parser.commands.choices), "see GROUPS in client/cli/overview"
    assert "\n\nqueues:\n  queue  " in text


@pytest.mark.parametrize("name", [module.rpartition(".")[2] for module, _ in COMMANDS])
def test_every_command_can_be_filled(alone, name):
    outcome = alone(name, "--help")
    assert outcome.code == exits.OK and outcome.out.startswith(f"usage: odradek {name}")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["topik"], "invalid choice: 'topik'"),
        (["topic"], "required: VERB"),
        (["doctor", "--watch", "30"], "write 30s for seconds"),
        (["consume", "t", "-o", "@-60000"], "60000s"),
        (["-s", "h:1"], "required: COMMAND"),
        (["-o", "json", "topic", "list"], "-o is not known here"),
        (["produce"], "required: TOPIC (see"),
        (["topic", "list", "--colour"], "odradek topic list: unrecognized arguments: --colour"),
        (["topic", "create", "a", "-p", "many"], "invalid int value: 'many'"),
        (["produce", "a", "-f", "%x"], "'%x' is not known in a format: allowed are"),
        (["consume", "a", "-f", "csv"], "'csv' is not a format: give json, or a pattern"),
        (["consume", "a", "-f", "json", "--pretty"], "--pretty: not allowed with"),
        (["consume", "a", "-o", "middle"], "write start, end"),
        (["consume", "a", "-g", "g", "-o", "7"], "odradek group seek"),
        (["config", "list", "orders"], "write topic:NAME, group:ID, node:ID"),
        # A variable that is not set must not mean everything.
        (["config", "set", "cluster", "log.retention.ms=1d", "-s", ""], "it is empty: name a cluster"),
        (["--profile", "", "profile", "show"], "it is empty: name a cluster"),
        (["profile", "create", "here", "-s", ""], "it is empty: name a cluster"),
        (["consume", "", "-r"], "TOPIC is empty"),
        (["topic", "redrive", "a", "--to", ""], "the topic of --to is empty"),
    ],
)
def test_wrong_usage_is_one_line(alone, arguments, said):
    outcome = alone(*arguments)
    assert outcome.err.count("\n") == 1 and outcome.out == ""
    assert outcome.code == exits.USAGE and said in outcome.err


@pytest.mark.parametrize("name", ["ODRADEK_SERVER", "ODRADEK_CONFIG"])
def test_an_empty_variable_does_not_mean_the_default_cluster(alone, server, monkeypatch, name):
    monkeypatch.setenv(name, "")
    for command in ("profile", "show"), ("profile", "create", "here"):
        outcome = alone(*command)
        assert outcome.code == exits.USAGE and f"{name} is empty" in outcome.err
    assert alone("topic", "list", "-s", server).code == exits.OK


@pytest.mark.usefixtures("no_names")
def test_a_host_without_an_address(alone):
    outcome = alone("topic", "list", "-s", "unknown")
    assert outcome.code == exits.UNREACHABLE and "unknown:50051 (Name or service" in outcome.err


def test_a_cluster_that_is_not_there(alone, deaf):
    for arguments in (
        ["topic", "list"],
        ["produce", "a"],
        ["consume", "a"],
        ["doctor"],
        ["bench", "produce", "a"],
    ):
        outcome = alone(*arguments, "-s", deaf)
        assert outcome.code == exits.UNREACHABLE
        assert outcome.err.startswith(f"odradek: cannot reach the cluster at {deaf} (")


@pytest.mark.parametrize(
    "line",
    [
        "-s {} topic list",
        "--server={} --no-tls topic list -o json",
        "topic --bootstrap-server {} list",
        "topic list --bootstrap-servers={}",
        "--brokers {} cluster features list",
        "-s{} cluster -o json health",
        "-s {} cluster",
        "-s elsewhere:1 topic list -b {}",
    ],
)
def test_the_server_as_people_type_it(alone, deaf, line):
    assert f"cannot reach the cluster at {deaf} (" in alone(*line.format(deaf).split()).err


def test_a_server_that_is_not_there_is_left_out(odradek, server, deaf):
    assert odradek("topic", "list", "-s", f"{deaf},{server}").code == exits.OK


def test_a_fault_of_ours_is_one_line_too(capsys):
    def broken(_):
        raise RuntimeError("oh\nno")

    assert guarded(broken, Namespace()) == exits.FAILED
    assert capsys.readouterr().err == (
        "odradek: RuntimeError: oh no (a bug in odradek; ODRADEK_DEBUG=1 shows where)\n"
    )


@pytest.mark.ci
def test_closed_standard_streams(server):
    command = f'exec "$0" -c "{_CHILD}" topic delete nothing -s {server}'
    codes = {}
    for closed in ("<&-", "2>&-", ">&-"):
        child = subprocess.run(
            ["sh", "-c", f"{command} {closed}", sys.executable], capture_output=True, check=False
        )
        codes[closed] = child.returncode
    assert codes == {"<&-": exits.NOT_FOUND, "2>&-": exits.NOT_FOUND, ">&-": exits.FAILED}
    assert b"standard output is closed" in child.stderr


def _child(server, *arguments):
    return subprocess.Popen(
        [sys.executable, "-c", _CHILD, *arguments, "-s", server],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
    )  # fmt: skip


@pytest.mark.ci
def test_ctrl_c_is_clean(server):
    with _child(server, "produce", "interrupted", "-v") as child:
        assert child.stdin is not None and child.stdout is not None and child.stderr is not None
        child.stdin.write(b"hello\n")
        child.stdin.flush()
        # A record is written while the input is still open, and only then it is interrupted.
        child.send_signal(signal.SIGINT) if child.stdout.read(1) == b"i" else None
        assert child.wait(30) == exits.INTERRUPTED
        assert child.stderr.read() == b""


_INTERRUPTED_IN_ANOTHER_THREAD = """
import asyncio, signal, sys, threading
from odradek.client.cli.running import guarded

def interrupt():
    signal.pthread_kill(threading.get_ident(), signal.SIGINT)

async def wait(options):
    threading.Timer(0.2, interrupt).start()
    await asyncio.Event().wait()

sys.exit(guarded(wait, None))
"""


def test_ctrl_c_ends_a_command_whose_event_loop_sleeps_through_the_signal():
    child = subprocess.run([sys.executable, "-c", _INTERRUPTED_IN_ANOTHER_THREAD], timeout=30, check=False)
    assert child.returncode == exits.INTERRUPTED


@pytest.mark.ci
def test_a_reader_that_goes_is_no_error(server, monkeypatch):
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    line = b"x" * 1000 + b"\n"
    with _child(server, "produce", "many") as child:
        assert child.communicate(line * 300, timeout=60) == (b"", b"")
    with _child(server, "consume", "many") as child:
        assert child.stdout is not None and child.stderr is not None
        assert child.stdout.readline() == line
        child.stdout.close()
        assert child.wait(30) == exits.OK
        assert child.stderr.read() == b""


@pytest.mark.ci
@pytest.mark.parametrize(
    "arguments", [["--help"], ["topic", "list", "--help"], ["topic", "list", "-o", "json"]]
)
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_a_reader_that_was_never_there_is_no_error(server, arguments, unbuffered):
    readable, writable = os.pipe()
    os.close(readable)
    environ = {**os.environ, "ODRADEK_SERVER": server, "PYTHONUNBUFFERED": unbuffered}
    child = subprocess.run(
        [sys.executable, "-c", _CHILD, *arguments], stdout=writable, stderr=subprocess.PIPE, env=environ,
        timeout=30, check=False,
    )  # fmt: skip
    os.close(writable)
    assert (child.returncode, child.stderr) == (exits.OK, b"")


@pytest.mark.ci
def test_a_closed_pipe_does_not_hide_that_records_were_refused(server):
    with _child(server, "produce", "unread", "-v", "-f", "%k:%s\\n") as child:
        child.stdout.close()
        _, errors = child.communicate(b"a:1\nb:2\nno key\n", timeout=30)
    assert child.returncode == exits.PARTLY and b"records written: 2" in errors


@pytest.mark.parametrize("command", [("consume", "t", "-o"), ("topic", "trim-prefix", "t", "-o")])
def test_a_time_without_its_sign_is_no_option(odradek, command):
    assert "write @-1h for" in odradek(*command, "-1h").err


def test_a_warning_of_the_client_library_has_the_prefix_of_the_command(monkeypatch, capsys):
    log = logging.getLogger("odradek.client.connection")
    monkeypatch.setattr(log, "propagate", False)  # pytest has handlers at the root, and the command has none
    record = logging.makeLogRecord({"msg": "no answer", "levelno": logging.WARNING})
    guarded(lambda _: log.handle(record) or 0, Namespace())
    assert capsys.readouterr().err == "odradek: no answer\n"
