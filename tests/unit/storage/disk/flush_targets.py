"""Stand-ins for a log and its file, for the tests of both flushers."""

import threading

WAIT_S = 10


class Log:
    """What is told to a log."""

    def __init__(self):
        self.flushed = []

    def on_flushed(self, end_offset, generation):
        self.flushed.append((end_offset, generation))


class Target:
    """Counts its syncs; holds the syncing thread until it is released, when asked to."""

    def __init__(self, *, held=False, error=None):
        self.syncs = 0
        self.threads = set()
        self.entered = threading.Event()
        self.released = threading.Event()
        self.error = error
        if not held:
            self.released.set()

    def sync(self):
        self.entered.set()
        assert self.released.wait(WAIT_S)
        self.syncs += 1
        self.threads.add(threading.get_ident())
        if self.error is not None:
            raise self.error
