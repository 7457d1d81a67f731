"""What is asked before something is deleted, at a terminal and without one."""

import re
import signal

import pytest
from tests.support.processes.terminal import at_terminal

from odradek.client.cli import exits


@pytest.mark.ci
@pytest.mark.parametrize(
    ("topic", "answer", "code"),
    [
        ("agreed", b"y\n", exits.OK),
        ("declined", b"\n", exits.FAILED),
        pytest.param("end-of-input", b"\x04", exits.FAILED, marks=pytest.mark.ci),
        pytest.param("interrupted", signal.SIGINT, exits.INTERRUPTED, marks=pytest.mark.ci),
    ],
)
def test_a_terminal_is_asked(odradek, server, topic, answer, code):
    odradek("topic", "create", topic, "-p", "2")
    for time in ("2026-01-31", "2026-02-01", "2026-02-02"):
        odradek("produce", topic, "-p", "1", "-k", "k", "--tombstone", "-T", time)
    ended, printed = at_terminal(server, answer, "topic", "trim-prefix", topic, "-o", "@2026-02-02T00:00Z")
    assert ended == code, printed
    assert re.search(
        rf"{topic}/1 +0 +1 +2 +2026-01-31T00:00:00.000Z +2026-02-01T00:00:00.000Z\n"
        r"Delete these records\? \[y/N\] ",
        printed,
    )
    assert ("nothing was changed" in printed) == (code == exits.FAILED)
    is_done = code == exits.OK
    assert printed.endswith(f"{topic}/0: begins at 0 now\n{topic}/1: begins at 2 now\n") == is_done
    start, end = odradek("topic", "describe", topic).out.splitlines()[-1].split()[-2:]
    assert (start, end) == ("2" if is_done else "0", "3")


@pytest.mark.parametrize("what", ["topic", "group"])
def test_a_script_is_not_asked(odradek, what):
    odradek("topic", "create", "scripted")
    odradek("group", "seek", "scripted", "--to", "start", "-t", "scripted")
    done = odradek(what, "delete", "scripted")
    assert (done.code, done.out, done.err) == (exits.OK, "scripted: deleted\n", "")
