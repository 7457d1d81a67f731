import io
import sys
from types import SimpleNamespace

from odradek.client.cli.output.progress import ProgressBar, TransferProgress


class _Terminal(io.StringIO):
    def isatty(self):
        return True


def test_a_bar_on_a_terminal(monkeypatch):
    terminal = _Terminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setenv("TERM", "xterm")
    with ProgressBar("writing", 10) as progress:
        progress.update(5, "5 records/s")
    assert "writing" in terminal.getvalue() and "5 records/s" in terminal.getvalue()


def test_a_hidden_bar(monkeypatch):
    terminal = _Terminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    with ProgressBar("writing", 10, hidden=True) as progress:
        progress.update(5)
    assert terminal.getvalue() == ""


def test_a_transfer_tells_a_script_the_time_left(monkeypatch, capsys):
    clock = SimpleNamespace(now_s=0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr("odradek.client.cli.output.progress.time", clock)
    with TransferProgress("moving", 1000) as progress:
        for clock.now_s, left in [(0, 1000), (10, 900), (11, 890), (50, 950), (90, 990)]:
            progress.report(left, "0 of 1")
    first, _, last = capsys.readouterr().err.splitlines()
    assert first == "moving: 0 of 1, 900 B to copy, about 90.0 s left"
    assert "not catching up" in last
