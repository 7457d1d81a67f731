"""uvloop with a stepped clock, on which nodes do the same work in the same order however busy the machine is.

Sockets, files, io_uring and threads are real. When the nodes have nothing left to do, the first of these that is
possible happens: the clients send, the syncs end, or a millisecond passes.
"""

import heapq
import itertools
import queue
import select
import sys
import threading
import time
from collections import deque
from functools import partial
from types import SimpleNamespace

import uvloop

from odradek.common import clock
from odradek.storage.disk.io_uring import SyncRing

_EPOCH_MS = 1_750_000_000_000
_QUIET_TURNS = 3
"""uvloop schedules some callbacks of its own without `call_soon`."""


class Timer:
    def __init__(self, when, fire):
        self._when, self.fire = when, fire

    def when(self):
        return self._when

    def cancel(self):
        self.fire = None

    def cancelled(self):
        return self.fire is None

    def run(self):
        if self.fire:
            self.fire()


class HeldQueue:
    """The queue of a disk thread. The thread works only during `run_thread`."""

    def __init__(self, held):
        self._held, self._items = held, deque()
        self._go, self._done = queue.SimpleQueue(), queue.SimpleQueue()
        self._is_working = False

    def put(self, item):
        self._items.append(item)
        if item is None:  # the thread is to end, and the caller may wait for that
            self._held.pop(self, None)
            self._go.put(None)
        else:
            self._held[self] = None

    def qsize(self):
        return len(self._items)

    def empty(self):
        return not self._items

    def get(self):
        if not (self._is_working and self._items):
            if self._is_working:
                self._done.put(None)
            sys.setprofile(self._go.get())
            self._is_working = True
        return self._items.popleft()

    def run_thread(self):
        if self._items:
            self._go.put(threading.getprofile())
            self._done.get(timeout=60)


class SteppedLoop(uvloop.Loop):
    """Creating one patches the node's modules for good, so it needs a process of its own."""

    def __init__(self):
        super().__init__()
        self.now_ms = 0
        self._quiet_turns = self._lookups = 0
        self._timers, self._numbers = [], itertools.count()
        self._queues, self._rings, self._ring_readers = {}, {}, {}
        clock.time = clock._time = SimpleNamespace(time_ns=self.wall_ns, clock_gettime_ns=self.wall_ns)
        for name, module in sys.modules.copy().items():
            if name.startswith("odradek.storage.disk.") and hasattr(module, "SimpleQueue"):
                module.SimpleQueue = partial(HeldQueue, self._queues)
        create_ring = SyncRing.__init__

        def create_and_note(ring, *args, **options):
            create_ring(ring, *args, **options)
            self._rings[ring.event] = ring

        SyncRing.__init__ = create_and_note

    # -- the nodes' side

    def time(self):
        return 1000 + self.now_ms / 1000

    slice_clock = time

    def wall_ns(self, _clock=None):
        return (_EPOCH_MS + self.now_ms) * 1_000_000

    def call_soon(self, callback, *args, context=None):
        self._quiet_turns = 0
        return super().call_soon(callback, *args, context=context)

    def call_later(self, delay, callback, *args, context=None):
        timer = Timer(self.time() + delay, partial(callback, *args))
        if (delay_ms := round(delay * 1000)) > 0:  # as uvloop rounds
            heapq.heappush(self._timers, (self.now_ms + delay_ms, next(self._numbers), timer))
        else:
            self.call_soon(timer.run)
        return timer

    def run_in_executor(self, executor, function, *args):
        future = self.create_future()
        future.set_result(function(*args))
        return future

    async def create_server(self, *args, **options):
        self._lookups += 1  # uvloop resolves even a numeric address in a thread
        try:
            return await super().create_server(*args, **options)
        finally:
            self._lookups -= 1

    def add_reader(self, descriptor, callback, *args):
        if descriptor in self._rings:
            self._ring_readers[descriptor] = partial(callback, *args)
        else:
            super().add_reader(descriptor, callback, *args)

    # -- the driver's side

    def drive(self, step_clients, meter):
        """Run until `stop`, or until a callback raises. `step_clients` returns whether the clients did something."""
        call_soon, failures = super().call_soon, []

        def fail(_, context):
            failures.append(context.get("exception") or AssertionError(context))
            self.stop()

        def turn():
            call_soon(turn)
            meter.between_turns(partial(self._step, step_clients))

        self.set_exception_handler(fail)
        call_soon(turn)
        self.run_forever()
        if failures:
            raise failures[0]

    def _step(self, step_clients):
        is_busy = self._lookups or _is_readable(self._get_backend_id())
        self._quiet_turns = 0 if is_busy else self._quiet_turns + 1
        if self._quiet_turns >= _QUIET_TURNS:
            self._quiet_turns = 0
            while not (step_clients() or self._end_syncs() or self._pass_millisecond()):
                pass

    def _end_syncs(self):
        queues = list(self._queues)
        self._queues.clear()
        for held in queues:
            held.run_thread()
        for ring in self._rings.values():
            while ring._words[ring._cq_tail] != ring._words[ring._sq_tail]:
                time.sleep(0.0001)
            if ring._words[ring._cq_tail] != ring._words[ring._cq_head]:
                select.select([ring.event], [], [])
        ended = [self.call_soon(read) for event, read in self._ring_readers.items() if _is_readable(event)]
        return bool(queues or ended)

    def _pass_millisecond(self):
        """Returns whether a timer is due."""
        self.now_ms += 1
        is_due = False
        while self._timers and self._timers[0][0] <= self.now_ms:
            self.call_soon(heapq.heappop(self._timers)[2].run)
            is_due = True
        return is_due


def _is_readable(descriptor):
    return bool(select.select([descriptor], [], [], 0)[0])
