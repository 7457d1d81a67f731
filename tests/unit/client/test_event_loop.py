import asyncio
import sys
import time
from types import SimpleNamespace

import grpc.aio
import pytest

from odradek.client import event_loop


async def test_a_task_whose_timer_is_due_runs_in_one_turn():
    other = asyncio.create_task(asyncio.sleep(0.001))
    await asyncio.sleep(0)
    time.sleep(0.005)  # noqa: ASYNC251
    await event_loop.let_others_run()
    assert other.done()


async def test_a_fork_with_an_open_channel_is_noticed(deaf, monkeypatch):
    """This fails if grpcio renames its thread."""
    monkeypatch.setattr(event_loop, "_is_grpc_inherited", False)
    async with grpc.aio.insecure_channel(deaf):
        event_loop._before_fork()
    event_loop.check_loop(None)
    event_loop._in_child()
    with pytest.raises(RuntimeError, match="close all clients before the fork"):
        event_loop.check_loop(None)


def test_the_threads_of_gevent_are_refused(monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched="threading".__eq__))
    with pytest.raises(RuntimeError, match="real threads"):
        event_loop.check_process()
