"""Handles the signals that stop a node: the first starts a clean shutdown, and the second kills the process.

The first signal restores the default action, so the second works even if the event loop hangs. SIGHUP never kills,
because a closing terminal may send it several times. If `nohup` has SIGHUP ignored, it stays ignored. No signal
kills a node that has a supervisor, because systemd sends SIGTERM to both, and the supervisor then sends its own.
"""

from __future__ import annotations

import asyncio
import signal
from typing import Final

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)


class StopSignals:
    """Catches SIGTERM, SIGINT and SIGHUP while it is entered, and restores the old handlers afterwards."""

    def __init__(self, loop: asyncio.AbstractEventLoop, *, is_supervised: bool = False) -> None:
        self.killing = () if is_supervised else STOP_SIGNALS
        """The signals that kill the process once it is stopping."""
        self._loop = loop
        self._received: asyncio.Future[signal.Signals] = loop.create_future()
        self._before = {number: signal.getsignal(number) for number in STOP_SIGNALS}

    def __enter__(self) -> StopSignals:
        self._hangup = signal.getsignal(signal.SIGHUP)
        for number in STOP_SIGNALS:
            self._loop.add_signal_handler(number, self._on_signal, number)
        if self._hangup is not signal.SIG_IGN:
            self._loop.add_signal_handler(signal.SIGHUP, self._on_signal, signal.SIGHUP)
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            self._loop.remove_signal_handler(number)
            signal.signal(number, handler)
        self._loop.remove_signal_handler(signal.SIGHUP)
        signal.signal(signal.SIGHUP, self._hangup)

    async def wait(self) -> signal.Signals:
        """Wait for the first signal and return it. May be awaited more than once."""
        return await asyncio.shield(self._received)

    def _on_signal(self, number: signal.Signals) -> None:
        for each in self.killing:
            self._loop.remove_signal_handler(each)
            signal.signal(each, signal.SIG_DFL)
        if not self._received.done():
            self._received.set_result(number)
