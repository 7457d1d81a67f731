"""An event loop in virtual time."""

import asyncio


class VirtualLoop(asyncio.SelectorEventLoop):
    """Time jumps to the next timer instead of passing."""

    now = 0.0

    def time(self):
        return self.now

    slice_clock = time

    def _run_once(self):
        if not self._ready and self._scheduled:
            self.now = max(self.now, self._scheduled[0].when())
            if self._scheduled[0].cancelled():  # asyncio would drop it, and sleep in real time until the next
                self.call_soon(lambda: None)
        super()._run_once()
