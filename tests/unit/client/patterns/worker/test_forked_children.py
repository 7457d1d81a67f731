import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest

from odradek.client.sync import Admin, Producer, QueueConsumer
from odradek.testing import BrokerThread

COMMAND = ["-c", "from odradek.node.cli import main; raise SystemExit(main())", "worker", "tasks:worker"]
PROGRAM = ["tasks.py"]
MODULE = """
import asyncio, multiprocessing, os, signal, subprocess, sys, time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
import grpc
from odradek.client.patterns import WorkQueue
from odradek.client.sync import Admin

SERVER = os.environ["ODRADEK_SERVER"]
FORK = multiprocessing.get_context("fork")

def exit_code(target, *args, then=id):
    child = FORK.Process(target=target, args=args)
    child.start()
    then(child)
    child.join()
    return child.exitcode

def computes():
    codes = {exit_code(time.sleep, 0.01) for _ in range(15)}
    return codes | {ThreadPoolExecutor().submit(exit_code, int).result()}

def terminates():
    return {exit_code(time.sleep, 60, then=FORK.Process.terminate) for _ in range(10)}

def handles_a_signal():
    def child():
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
        signal.raise_signal(signal.SIGTERM)
    return exit_code(child)

def exits():
    if not (pid := os.fork()):
        sys.exit(7)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

def executes():
    child = subprocess.Popen(["sleep", "5"], preexec_fn=os.getpid)
    child.terminate()
    return child.wait()

def connect():
    with Admin(SERVER) as admin:
        admin.list_topics()

def connects():
    with ProcessPoolExecutor(1, FORK) as pool:
        calls = pool.submit(connect), pool.submit(grpc.insecure_channel, SERVER)
        return all("was forked" in str(call.exception()) for call in calls)

def spawns():
    for method in ("spawn", "forkserver"):
        with multiprocessing.get_context(method).Pool(1) as pool:
            pool.apply(connect)

def dies():
    exit_code(time.sleep, 60, then=lambda _: os.kill(os.getpid(), signal.SIGKILL))

def plain(message):
    try:
        print(globals()[message.value.decode()](), flush=True)
    except Exception as error:
        print(repr(error), flush=True)

async def on_loop(message):
    plain(message)

servers = SERVER if __name__ == "__main__" else None
worker = WorkQueue(servers, queue="q", handler=globals()[os.environ["HANDLER"]], concurrency=1)

async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
    await worker.run()

if __name__ == "__main__":
    asyncio.run(main())
"""
RESULTS = {
    "computes": {0},
    "terminates": {-15},
    "handles_a_signal": 3,
    "exits": 7,
    "executes": -15,
    "connects": True,
}


@pytest.fixture
def broker():
    with BrokerThread(grpc=True) as broker:
        yield broker


@contextmanager
def worker_of(server, folder, arguments, handler, tasks):
    (folder / "tasks.py").write_text(MODULE)
    with Admin(server) as admin, Producer(server) as producer:
        admin.create_queue("q")
        for task in tasks:
            producer.send("q", task.encode(), partition=0)
    environ = os.environ | {"ODRADEK_SERVER": server, "HANDLER": handler}
    environ.pop("GRPC_ENABLE_FORK_SUPPORT", None)
    with subprocess.Popen(
        [sys.executable, *arguments],
        cwd=folder,
        env=environ,
        stdout=subprocess.PIPE,
        text=True,
        process_group=0,
    ) as worker:
        try:
            yield worker
        finally:
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGKILL)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("arguments", "handler", "results"),
    [
        (PROGRAM, "plain", RESULTS),
        (PROGRAM, "on_loop", RESULTS | {"spawns": None}),
        (COMMAND, "plain", RESULTS | {"spawns": None}),
        ([*COMMAND, "--processes", "1"], "plain", RESULTS | {"connects": False}),
        (COMMAND, "on_loop", RESULTS),
    ],
)
def test_the_children_of_a_handler_behave_as_in_any_program(broker, tmp_path, arguments, handler, results):
    with worker_of(broker.grpc_servers, tmp_path, arguments, handler, results) as worker:
        for task, result in results.items():
            assert worker.stdout.readline() == f"{result}\n", task
        worker.terminate()
        assert worker.wait(30) == 0


@pytest.mark.ci
def test_a_child_does_not_keep_the_message_of_a_killed_worker(broker, tmp_path):
    with worker_of(broker.grpc_servers, tmp_path, COMMAND, "plain", ["dies"]) as worker:
        assert worker.wait(30) == -signal.SIGKILL
        with QueueConsumer(broker.grpc_servers, "q") as consumer:
            assert consumer.receive(timeout_ms=8_000)
