import signal
import subprocess
import sys

import pytest

from odradek.client.cli import exits

WORKER = [sys.executable, "-P", "-c", "from odradek.node.cli import main; raise SystemExit(main())", "worker"]
MODULE = """
import asyncio, contextlib, sys, time
from odradek.client.patterns import WorkQueue

def handle(record):
    sys.stdout.write("begun\\n")
    sys.stdout.flush()
    sys.stdin.readline()

idle = WorkQueue("{server}", "{topic}", "{topic}", handle)
number = 7

@contextlib.asynccontextmanager
async def make():
    yield [idle]
    sys.stdout.write(f"done {{idle.counts.done}}\\n")
"""


@pytest.mark.parametrize(
    ("signals", "code", "out"), [(1, 0, "done 1\n"), pytest.param(2, 130, "", marks=pytest.mark.ci)]
)
def test_the_first_signal_waits_for_the_handlers_and_the_second_exits(
    odradek, server, tmp_path, signals, code, out
):
    topic = f"w-signals-{signals}"
    (tmp_path / "tasks.py").write_text(MODULE.format(server=server, topic=topic))
    odradek("produce", topic, "--whole-files", str(tmp_path / "tasks.py"))
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*WORKER, "tasks:make"], cwd=tmp_path, text=True, **pipes) as worker:
        try:
            assert worker.stdout.readline() == "begun\n"
            worker.send_signal(signal.SIGTERM)
            assert any("a second signal exits" in line for line in worker.stderr)
            if signals == 2:
                worker.send_signal(signal.SIGINT)
                worker.wait(30)
            assert (worker.communicate("\n", 30)[0], worker.returncode) == (out, code)
        finally:
            worker.kill()


@pytest.mark.ci
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_printed_lines_come_whole_and_at_once(tmp_path, monkeypatch, unbuffered):
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    module = "import os; print('sent to', end=' '); os.write(1, b'log\\n'); print('ann'); os._exit(0)"
    (tmp_path / "tasks.py").write_text(module)
    assert subprocess.check_output([*WORKER, "tasks:any"], cwd=tmp_path) == b"log\nsent to ann\n"


@pytest.mark.parametrize(
    ("target", "code", "said"),
    [
        ("w_tasks", exits.USAGE, "is not MODULE:NAME"),
        ("shop/w_tasks.py:idle", exits.USAGE, "is not MODULE:NAME"),
        ("w_tasks.py:idle", exits.NOT_FOUND, "leave out .py"),
        ("w_absent.tasks:idle", exits.NOT_FOUND, "there is no module w_absent.tasks"),
        ("w_tasks:busy", exits.NOT_FOUND, "has no busy; its services are: idle"),
        ("queue:idle", exits.NOT_FOUND, "rename ./queue.py: another module already has the name queue"),
        ("odradek:idle", exits.NOT_FOUND, "rename ./odradek.py"),
        ("w_tasks:handle", exits.USAGE, "not its handler"),
        ("w_tasks:number", exits.USAGE, "gives 7: expected a service"),
        ("w_broken:idle", exits.FAILED, 'w_broken.py", line 1'),
    ],
)
def test_a_wrong_target_is_explained(deaf, alone, tmp_path, monkeypatch, target, code, said):
    for name in ("w_tasks.py", "queue.py", "odradek.py"):
        (tmp_path / name).write_text(MODULE.format(server=deaf, topic="t"))
    (tmp_path / "w_broken.py").write_text("import w_absent")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.delitem(sys.modules, "w_tasks", raising=False)
    outcome = alone("worker", target)
    assert outcome.code == code and said in outcome.err


EXITING = """
import sys
from odradek.client.patterns import WorkQueue

{kind} handle(record):
    sys.exit(7)

worker = WorkQueue("{server}", queue="{queue}", handler=handle)
"""


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["def", "async def"])
def test_a_handler_that_exits_gives_its_exit_code(odradek, server, tmp_path, kind):
    queue = f"w-exits-{len(kind)}"
    (tmp_path / "tasks.py").write_text(EXITING.format(kind=kind, server=server, queue=queue))
    odradek("queue", "create", queue)
    odradek("produce", queue, "-k", "k", "--tombstone")
    done = subprocess.run([*WORKER, "tasks:worker"], cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert done.returncode == 7 and "Traceback" not in done.stderr


@pytest.mark.ci
def test_a_worker_that_cannot_join_is_not_called_running(odradek, server, tmp_path):
    odradek("topic", "create", "w-compacted", "-c", "cleanup.policy=compact")
    (tmp_path / "tasks.py").write_text(EXITING.format(kind="def", server=server, queue="w-compacted"))
    done = subprocess.run([*WORKER, "tasks:worker"], cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert done.returncode == exits.FAILED and "is running" not in done.stderr


SIGNALLING = """
import asyncio, re, signal, time
from odradek.client.patterns import WorkQueue

async def handle(record):
    signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGTERM)
    {wait}

worker = WorkQueue("{server}", queue="{queue}", handler=handle)
"""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("wait", "held"),
    [("await asyncio.sleep(100)", 0), ("time.sleep(100)", 1), ("re.match('(a+)+b', 'a' * 99)", 1)],
)
def test_a_second_signal_gives_messages_back_unless_the_loop_is_blocked(
    odradek, server, tmp_path, wait, held
):
    queue = f"w-second-{wait[:2]}"
    (tmp_path / "tasks.py").write_text(SIGNALLING.format(wait=wait, server=server, queue=queue))
    odradek("queue", "create", queue)
    odradek("produce", queue, "-k", "k", "--tombstone")
    assert subprocess.run([*WORKER, "tasks:worker"], cwd=tmp_path, timeout=30).returncode == 143
    assert f"{held} in progress" in odradek("queue", "describe", queue).out
