"""`odradek worker --processes` as real processes."""

import os
import signal
import subprocess
import sys
import uuid

import pytest

from odradek.client.cli import exits
from odradek.client.sync import Admin, Producer

WORKER = [sys.executable, "-P", "-c", "from odradek.node.cli import main; raise SystemExit(main())", "worker"]
MODULE = """
import asyncio, contextlib, os, re, signal, sqlite3, subprocess, sys, time
from odradek.client.cli.processes.process import HandlerProcess
from odradek.client.patterns import *

if "ODRADEK_WORKER_PROCESS" in os.environ:
    assert not os.path.exists("broken")
    print("loaded", os.getpid())

def call(process, job, timeout_ms, call=HandlerProcess.call):
    # A slow machine must not make any other message than the one that hangs exceed a time limit.
    return call(process, job, timeout_ms if b"'sleep', '600'" in job.record.value else None)

HandlerProcess.call = call
db = sqlite3.connect(":memory:")

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

def run(record):
    exec(record.value, globals())

async def run_async(record):
    run(record)

def queue(handler=lambda record: run(record), **settings):
    code = lambda text: compile(text, "message", "exec")
    return WorkQueue(queue="{queue}", handler=handler, value_deserializer=code, **settings)

@contextlib.contextmanager
def around(message):
    global inside
    inside = message.queue, message.attempt
    try:
        yield
    except ZeroDivisionError:
        print("passed through")
        raise

@contextlib.asynccontextmanager
async def make():
    global worker, loop
    loop = asyncio.get_running_loop()
    yield (worker := {service})
    print("closed")
"""


class Deployment:
    """A queue with one delivery, and a worker that executes its messages as Python."""

    def __init__(self, server, folder):
        self.server, self.folder, self.queue, self.worker = server, folder, f"p-{uuid.uuid4()}", None

    def start(self, processes, service="queue()"):
        (self.folder / "tasks.py").write_text(MODULE.format(queue=self.queue, service=service))
        command = [
            *WORKER,
            "tasks:make",
            "-s",
            self.server,
            *(["--processes", str(processes)] if processes else []),
        ]
        self.worker = subprocess.Popen(
            command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def publish(self, *programs, **options):
        with Producer(self.server) as producer:
            for program in programs:
                producer.publish(self.queue, program.encode(), **options)

    def line_with(self, text):
        return next(line for line in self.worker.stdout if text in line)

    def pid_after(self, word):
        return int(self.line_with(word).split()[1])

    def end(self):
        """The output ends only when all processes that have inherited it are gone."""
        output = self.worker.stdout.read()
        return self.worker.wait(), output

    def counts(self):
        with Admin(self.server) as admin:
            counts = admin.describe_queue(self.queue).counts
        return counts.ready, counts.in_progress, counts.dead + counts.dead_pending


@pytest.fixture
def site(odradek, server, tmp_path):
    site = Deployment(server, tmp_path)
    odradek("queue", "create", site.queue, "-p", "1", "--max-deliveries", "1")
    yield site
    with site.worker:
        site.worker.kill()


@pytest.mark.ci
def test_a_process_that_dies_fails_only_its_message(site, odradek):
    large = f"open('go', 'w').close(); worker.stop() #{'x' * 900_000}"
    site.publish("wait_for('go')", "os.kill(os.getpid(), 9)", "raise Reject('no')", "(", "1 / 0", large)
    site.start(2, "queue(concurrency=1)")
    code, output = site.end()
    assert (code, site.counts(), output.count("closed\n")) == (0, (0, 0, 4), 3), output
    assert "exec(record.value" in output
    assert f"{site.queue}/0@3: value_deserializer" in output and f"{site.queue}/0@4 failed" in output
    letters = odradek("consume", f"dlq.{site.queue}", "-e", "-f", "json").out
    for reason in ("signal 9 (SIGKILL)", "Reject: no", "unreadable: SyntaxError"):
        assert reason in letters


@pytest.mark.ci
@pytest.mark.parametrize("handler", ["run", "IdempotentHandler(run_async, MemorySeenStore())"])
def test_middleware_runs_in_the_process_of_the_handler(site, odradek, handler):
    odradek("config", "set", f"group:{site.queue}", "odradek.share.max.deliveries=2")
    site.publish("print('in', *inside); 1 / (inside[1] - 1); worker.stop()")
    site.start(1, f"queue({handler}, middleware=[around], retry=RetryPolicy(2, first_delay_ms=0))")
    code, output = site.end()
    said = [line for line in output.splitlines() if line.startswith(("in ", "passed"))]
    assert (code, said) == (0, [f"in {site.queue} 1", "passed through", f"in {site.queue} 2"]), output


@pytest.mark.ci
def test_the_time_limit_kills_a_process_and_its_children_and_the_store_outlives_it(site):
    site.publish("print('paid')", headers=[("message_id", b"1")])
    site.publish("subprocess.run(['sleep', '600'])", "sys.exit(3)")
    site.publish("print('paid')", headers=[("message_id", b"1")])
    site.publish("worker.stop()")
    service = "queue(IdempotentHandler(run_async, MemorySeenStore()), attempt_timeout_ms=700)"
    site.start(1, f"time.sleep(0.7) or {service}")
    code, output = site.end()
    assert (code, site.counts(), output.count("paid")) == (0, (0, 0, 2), 1), output
    assert "exceeded attempt_timeout_ms=700" in output and "exit code 3" in output


@pytest.mark.ci
def test_a_signal_to_all_processes_lets_the_handlers_finish(site):
    site.publish("print('begun', os.getpid()); wait_for('go')", "pass")
    site.start(1)
    os.kill(site.pid_after("begun"), signal.SIGTERM)
    site.worker.terminate()
    site.line_with("stopping")
    (site.folder / "go").touch()
    assert (site.end()[0], site.counts()) == (0, (1, 0, 0))


@pytest.mark.ci
def test_no_process_outlives_a_killed_worker(site):
    work = "re.match('(a+)+b', 'a' * 36)" if sys.platform == "linux" else "time.sleep(600)"
    site.publish(f"child = subprocess.Popen(['sleep', '600']); print('begun'); {work}")
    site.start(1)
    site.line_with("begun")
    site.worker.kill()
    assert site.end()[0] == -signal.SIGKILL


@pytest.mark.ci
def test_a_worker_takes_no_message_while_it_has_no_process(site):
    site.start(1)
    child = site.pid_after("loaded")
    site.line_with("is running")
    (site.folder / "broken").touch()
    os.kill(child, signal.SIGKILL)
    site.line_with("starting another")
    site.publish("worker.stop()")
    site.line_with("could not be loaded")
    assert site.counts() == (1, 0, 0)
    (site.folder / "broken").unlink()
    assert (site.end()[0], site.counts()) == (0, (0, 0, 0))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("service", "code", "said"),
    [
        ("open('broken', 'w') and queue()", exits.FAILED, "odradek: tasks:make could not be loaded"),
        ("queue(topic='other')", exits.FAILED, "odradek: queue "),
        ("queue(ordered=True)", exits.FAILED, "odradek: queue "),
        ("Subscriber(Cluster(), run, topics=['t'])", exits.USAGE, "--processes needs a WorkQueue"),
    ],
)
def test_a_worker_that_cannot_begin_says_why_and_costs_no_message(site, service, code, said):
    site.publish("pass")
    site.start(1, service)
    ended, output = site.end()
    assert (ended, site.counts()) == (code, (1, 0, 0)) and said in output and "is running" not in output


@pytest.mark.ci
def test_without_processes_a_thread_that_hangs_keeps_neither_its_place_nor_the_worker(site):
    site.publish("time.sleep(600)", "worker.stop()")
    site.start(None, "queue(concurrency=1, attempt_timeout_ms=1)")
    assert (site.end()[0], site.counts()) == (0, (0, 0, 1))


@pytest.mark.ci
@pytest.mark.parametrize("handler", ["run", "run_async"])
def test_a_handler_runs_in_the_main_thread_of_its_process(site, handler):
    site.publish("signal.signal(signal.SIGALRM, print)", "db.execute('select 1')")
    if handler == "run":
        site.publish("asyncio.get_event_loop().run_until_complete(asyncio.sleep(0))")
        site.publish("asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result(10)")
    site.publish("asyncio.get_running_loop(); worker.stop()")
    site.start(1, f"queue({handler})")
    code, output = site.end()
    assert (code, site.counts()) == (0, (0, 0, 0)), output
