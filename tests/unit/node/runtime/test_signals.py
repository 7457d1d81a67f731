"""The first signal is reported and gives the second one back to the system."""

import asyncio
import os
import signal

import pytest

from odradek.node.runtime.signals import STOP_SIGNALS, StopSignals


@pytest.mark.parametrize("number", STOP_SIGNALS)
async def test_the_first_signal_is_reported_and_the_next_would_kill(number):
    with StopSignals(asyncio.get_running_loop()) as signals:
        os.kill(os.getpid(), number)
        assert await asyncio.wait_for(signals.wait(), 10) is number
        assert all(signal.getsignal(each) is signal.SIG_DFL for each in STOP_SIGNALS)
        assert await signals.wait() is number


async def test_the_old_handlers_come_back():
    before = [signal.getsignal(number) for number in STOP_SIGNALS]
    with StopSignals(asyncio.get_running_loop()):
        pass
    assert [signal.getsignal(number) for number in STOP_SIGNALS] == before


async def test_a_waiter_that_gives_up_does_not_take_the_signal_along():
    with StopSignals(asyncio.get_running_loop()) as signals:
        waiter = asyncio.ensure_future(signals.wait())
        await asyncio.sleep(0)
        waiter.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiter
        os.kill(os.getpid(), signal.SIGTERM)
        assert await asyncio.wait_for(signals.wait(), 10) is signal.SIGTERM


async def test_nohup_keeps_the_node_from_its_terminal():
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with StopSignals(asyncio.get_running_loop()):
            assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    finally:
        signal.signal(signal.SIGHUP, before)


async def test_a_second_signal_does_not_kill_a_node_that_has_a_supervisor():
    with StopSignals(asyncio.get_running_loop(), is_supervised=True) as signals:
        os.kill(os.getpid(), signal.SIGTERM)
        await asyncio.wait_for(signals.wait(), 10)
        assert signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL
