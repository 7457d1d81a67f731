"""The limits of schemas, and the child processes that enforce those of time and memory."""

import asyncio
import os
import re
import signal
import subprocess
import sys
import time

import pytest

from odradek.proto.schemas import worker as module
from odradek.proto.schemas.formats import identity
from odradek.proto.schemas.schema import MAX_DEPTH, MAX_SIZE, Schema, SchemaError, WorkerUnavailableError


@pytest.fixture
async def worker():
    worker = module.SchemaWorker()
    yield worker
    worker.close()


async def ended(pid):
    with pytest.raises(ProcessLookupError):
        for _ in range(2000):
            os.kill(pid, 0)
            await asyncio.sleep(0.01)


def arrays(format_, depth):
    return Schema(
        format_, '{"type": "array", "items": ' * (depth - 1) + '{"type": "null"}' + "}" * (depth - 1)
    )


@pytest.mark.ci
async def test_schemas_are_accepted_up_to_the_limits(worker):
    for schema, cause in (
        (Schema("JSON", "{}".ljust(MAX_SIZE + 1)), "too large"),
        (Schema("JSON", "{}", (("a", " " * MAX_SIZE),) * 8), "references"),
        (arrays("AVRO", MAX_DEPTH + 1), "200 levels"),
        (Schema("JSON", "[" * MAX_SIZE), "200 levels"),
        (Schema("PROTOBUF", "message A {" * 32 + "}" * 32), "31 levels"),
        (Schema("PROTOBUF", "option (a) = {" + "a <" * 100_000), "31 levels"),
        (Schema("XML", "<a/>"), "none of"),
    ):
        with pytest.raises(SchemaError, match=cause):
            await worker.run(identity, schema)
    deep = (
        arrays("AVRO", MAX_DEPTH),
        arrays("JSON", MAX_DEPTH),
        Schema("PROTOBUF", "message A {" * 31 + "}" * 31),
    )
    for schema in (*deep, Schema("JSON", "{}".ljust(MAX_SIZE))):
        await worker.run(identity, schema)


async def test_slow_work_holds_up_no_other_and_ends_with_its_caller(worker):
    first = await worker.run(os.getpid)
    slow = asyncio.create_task(worker.run(time.sleep, 100))
    await asyncio.sleep(0)
    assert await worker.run(bytes, 3 << 20) == bytes(3 << 20)
    assert slow.cancel()
    await ended(first)


@pytest.mark.ci
async def test_work_goes_on_after_each_kind_of_failure(worker, monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(SchemaError, match="s of CPU time"):
        patch.setattr(module, "CPU_LIMIT_S", 0.1)
        await worker.run(re.match, "(a+)+$", "a" * 100 + "b")  # it keeps the GIL
    with pytest.raises(SchemaError, match="crashed"):
        await worker.run(os.abort)
    with pytest.raises(SchemaError, match="MiB"):
        await worker.run(bytes, module.MAX_MEMORY_BYTES)
    monkeypatch.setattr(module, "IDLE_S", 0.01)
    await ended(await worker.run(os.getpid))
    assert await worker.run(abs, -1) == 1


@pytest.mark.ci
async def test_a_busy_or_failing_machine_gives_no_verdict_on_the_schema(worker, monkeypatch):
    monkeypatch.setattr(module, "CPU_LIMIT_S", 0.1)
    await worker.run(time.sleep, 0.3)
    with pytest.raises(WorkerUnavailableError, match="ended with the code"):
        await worker.run(signal.raise_signal, signal.SIGKILL)
    with pytest.raises(WorkerUnavailableError, match="Bad file descriptor"):
        await worker.run(os.close, 999)
    monkeypatch.setattr(module, "WAIT_LIMIT_S", 0.1)
    with pytest.raises(WorkerUnavailableError, match="too busy"):
        await worker.run(time.sleep, 100)
    monkeypatch.setattr(sys, "executable", "/no/python")
    with pytest.raises(WorkerUnavailableError, match="no process could be started"):
        await worker.run(abs, 1)


@pytest.mark.ci
def test_cpu_time_is_limited_without_the_timers_of_unix():
    program = f"""
import signal, time
del signal.setitimer
import {module.__name__} as m
with m._cpu_limit(0.1):
    time.sleep(0.3)
print("slept", flush=True)
with m._cpu_limit(0.1):
    while True:
        pass
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=60)
    assert (done.stdout, done.returncode) == (b"slept\n", 75)


@pytest.mark.ci
def test_a_child_ends_silently_with_its_parent():
    program = f"import asyncio, os, {module.__name__} as m; w = m.SchemaWorker(); "
    program += "asyncio.run(w.run(abs, 1)); os._exit(0)"
    # The pipe stays open while the child lives.
    assert not subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=30).stderr


@pytest.mark.ci
async def test_a_look_up_waits_for_no_other_work(worker):
    slow = [asyncio.create_task(worker.run(time.sleep, 100)) for _ in range(4)]
    slow.append(asyncio.create_task(worker.run(identity, Schema("JSON", "{}".ljust(MAX_SIZE)))))
    await asyncio.sleep(0)
    await worker.run(identity, Schema("JSON", "{}"))
    assert [task.cancel() for task in slow] == [True] * 5
    await asyncio.wait(slow)
