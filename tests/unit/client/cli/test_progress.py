import io
import sys

from odradek.client.cli.progress import ProgressBar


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
