"""What is asked before something is deleted, at a terminal and without one."""

import re
import signal

import pytest
from tests.support.processes.terminal import at_terminal

from odradek.client.cli import exits


def test_a_terminal_is_asked(odradek, server):
    odradek("topic", "create", "asked", "-p", "2")
    for time in ("2026-01-31", "2026-02-01", "2026-02-02"):
        odradek("produce", "asked", "-p", "1", "-k", "k", "--tombstone", "-T", time)
    trim = ("topic", "trim-prefix", "asked", "-o", "@2026-02-02")
    end_of_input = b"\x04"
    for answer, code in (
        (b"\n", exits.FAILED),
        (end_of_input, exits.FAILED),
        (signal.SIGINT, exits.INTERRUPTED),
        (b"y\n", exits.OK),
    ):
        assert odradek("topic", "describe", "asked").out.splitlines()[-1].split()[-2:] == ["0", "3"]
        ended, printed = at_terminal(server, answer, *trim)
        assert ended == code, printed
        assert re.search(
            r"asked/1 +0 +1 +2 +2026-01-31T00:00:00.000Z +2026-02-01T00:00:00.000Z\n"
            r"Delete these records\? \[y/N\] ",
            printed,
        )
        assert ("nothing was changed" in printed) == (code == exits.FAILED)
    assert printed.endswith("asked/0: begins at 0 now\nasked/1: begins at 2 now\n")


@pytest.mark.parametrize("what", ["topic", "group"])
def test_a_script_is_not_asked(odradek, what):
    odradek("topic", "create", "scripted")
    odradek("group", "seek", "scripted", "--to", "start", "-t", "scripted")
    done = odradek(what, "delete", "scripted")
    assert (done.code, done.out, done.err) == (exits.OK, "scripted: deleted\n", "")
