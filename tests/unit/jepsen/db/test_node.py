"""A node's process: started, stopped, paused and killed in any state. The process is a small one, in no namespace."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.places import ROOT
from tests.support.waiting import wait_until
from tests.unit.jepsen.db.scripted_node import HEARS, WAITS, Disk, Script, start_and_wait

from odradek.jepsen.db import node as node_module
from odradek.jepsen.db.network import Host
from odradek.jepsen.db.node import ServerNode

DEAF = "import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN)\n"


@pytest.fixture
def setpriv():
    if shutil.which("setpriv") is None:
        pytest.skip("setpriv, with which jepsen-lite starts its nodes, is not on the PATH")


@pytest.fixture
def make(setpriv, tmp_path, monkeypatch):
    monkeypatch.setattr(node_module, "entering", lambda namespace, argv: list(argv))
    made = []

    def one(code=HEARS + WAITS):
        host = Host("odk-t-n2", "10.77.0.12")
        node = ServerNode(2, host, tmp_path / "node2", Disk(tmp_path), Script(code), {2: host.address})
        made.append(node)
        return node

    yield one
    for node in made:
        node.kill()


def test_what_does_not_run_can_be_killed_stopped_paused_and_resumed(make):
    node = make(HEARS + WAITS)
    for act in (node.kill, node.stop, node.pause, node.resume):
        act()
    assert (node.pid, node.exit_status, node.paused) == (None, None, False)


def test_a_process_has_the_id_of_the_server_and_a_group_of_its_own(make):
    node = make(HEARS + WAITS)
    start_and_wait(node)
    assert node.pid is not None and os.getpgid(node.pid) == node.pid
    assert Path(f"/proc/{node.pid}/cmdline").read_bytes().startswith(sys.executable.encode())
    before = node.pid
    node.spawn()
    assert node.pid == before, "a second start does nothing"


def test_a_kill_reaches_what_the_server_started(make):
    child = "import subprocess; c = subprocess.Popen(['sleep', '60']); print('child', c.pid, flush=True)\n"
    node = make(HEARS + child + WAITS)
    start_and_wait(node)
    pid = int(node.log_tail().partition("child ")[2].split()[0])
    node.kill()
    wait_until(lambda: _state(pid) in "ZX")


def _state(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    return "X"


def test_a_pause_is_over_at_the_resume_or_at_the_kill(make):
    node = make(HEARS + WAITS)
    start_and_wait(node)
    node.pause()
    assert node.paused
    node.pause()
    node.resume()
    node.stop()
    assert node.exit_status == 7, "it went on and heard SIGTERM"
    start_and_wait(node)
    node.pause()
    node.kill()
    assert (node.pid, node.paused) == (None, False)


def test_a_stop_kills_what_does_not_listen(make):
    node = make(DEAF + WAITS)
    start_and_wait(node)
    node.stop(timeout_s=0.01)
    assert node.exit_status == -signal.SIGKILL


def _gone(node):
    """Wait for its end without asking the node, so that nothing is noticed."""
    assert node._process is not None
    node._process.wait(20)


@pytest.mark.parametrize("look", ["spawn", "kill", "stop", "pid", "ended_by_itself"])
def test_an_end_that_nobody_asked_for_is_remembered_once(make, look):
    node = make("print('broken', flush=True)\nraise SystemExit(3)")
    node.spawn()
    _gone(node)
    act = getattr(node, look)
    if callable(act):
        act()
    node.kill()
    ended = node.ended_by_itself
    assert [(one.start, one.status) for one in ended][:1] == [(1, 3)]
    assert ended[0].words.endswith("broken")
    assert len(ended) == len({one.start for one in ended})


def test_an_end_that_was_asked_for_is_none_of_its_own(make):
    node = make(HEARS + WAITS)
    start_and_wait(node)
    node.stop()
    start_and_wait(node)
    node.kill()
    start_and_wait(node)
    assert (node.ended_by_itself, node.deaf) == ((), [])
    assert node.pid is not None
    os.kill(node.pid, signal.SIGKILL)
    _gone(node)
    node.kill()
    assert [(one.start, one.status) for one in node.ended_by_itself] == [(3, -signal.SIGKILL)]


def test_what_does_not_end_when_it_is_asked_to_is_remembered_unless_it_stands(make):
    node = make(DEAF + WAITS)
    start_and_wait(node)
    node.stop(timeout_s=0.01)
    start_and_wait(node)
    node.pause()
    node.stop(timeout_s=0.01)
    assert (node.deaf, node.ended_by_itself) == ([1], ())


def test_without_its_image_it_does_not_start(make, tmp_path):
    node = make(HEARS + WAITS)
    assert isinstance(node.image, Disk)
    node.image.mounted = False
    with pytest.raises(OSError, match="not mounted"):
        node.spawn()
    assert (node.pid, node.starts) == (None, 0)


def test_settings_and_environment_are_for_the_next_start(make):
    node = make("import os; print(os.environ.get('A'), os.environ.get('HOME'))\n" + HEARS + WAITS)
    node.set_environment("A", "one")
    node.set_environment("HOME", None)
    node.set_property("min.insync.replicas", "2")
    start_and_wait(node)
    assert "one None" in node.log_tail()
    config = (node.folder / "server.properties").read_text()
    assert config == f"node.id=2\nlog.dirs={node.data}\nmin.insync.replicas=2\n"
    node.kill()
    node.set_environment("A", None)
    node.set_property("min.insync.replicas", None)
    start_and_wait(node)
    assert "None None" in node.log_tail()
    assert "min.insync" not in (node.folder / "server.properties").read_text()


RUN = """
import threading
from pathlib import Path
from tests.unit.jepsen.db.scripted_node import HEARS, WAITS, Disk, Script, start_and_wait
from odradek.jepsen.db import node as node_module
from odradek.jepsen.db.network import Host
node_module.entering = lambda namespace, argv: list(argv)
folder = Path({folder!r})
node = node_module.ServerNode(1, Host("n", "a"), folder, Disk(folder), Script(HEARS + WAITS), {{1: "a"}})
thread = threading.Thread(target=start_and_wait, args=(node,))
thread.start(), thread.join()
print(node.pid, flush=True)
input()
"""


@pytest.mark.usefixtures("setpriv")
def test_it_survives_the_thread_that_asked_for_it_and_not_the_run(tmp_path):
    code = RUN.format(folder=str(tmp_path))
    run = subprocess.Popen(
        [sys.executable, "-c", code], cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert run.stdout is not None and run.stdin is not None
    pid = int(run.stdout.readline())
    assert _state(pid) not in "ZX"
    run.kill()
    run.wait()
    wait_until(lambda: _state(pid) in "ZX")
    run.stdin.close(), run.stdout.close()
