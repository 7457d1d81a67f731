"""Converts CPU time on this machine into time on the model's core, whose speed is constant.

The speed of a virtual machine can change threefold within a run. So a fixed piece of Python is timed every few
milliseconds, and the model's core is defined as one that needs `_REFERENCE_S` for it.
"""

import struct
import time
from collections import deque
from statistics import median

_REFERENCE_S = 100e-6
_INTERVAL_S = 0.004
_SAMPLES = 7
_PAIR = struct.Struct(">iq")


class _Entry:
    def __init__(self, number: int, data: bytes) -> None:
        self.number = number
        self.data = data


def _time_reference() -> float:
    """Does what a node mostly does: calls, small objects, dictionaries and bytes."""
    began = time.thread_time()
    entries = {}
    for number in range(100):
        entry = _Entry(number, _PAIR.pack(number, number))
        entries[entry.data[:4], number] = entry
    b"".join([entry.data for entry in entries.values() if _PAIR.unpack(entry.data)[0] % 2])
    return time.thread_time() - began


def slowdown() -> float:
    """How many times as long work takes on the model's core as on this machine."""
    return _REFERENCE_S / median(_time_reference() for _ in range(1000))


class CoreSpeed:
    """Follows the speed of this machine."""

    slice_clock = staticmethod(time.perf_counter)

    def __init__(self) -> None:
        self._samples = deque((_time_reference() for _ in range(3 * _SAMPLES)), _SAMPLES)
        self._factor = _REFERENCE_S / median(self._samples)
        self._since_sample_s = 0.0

    def convert(self, cpu_s: float) -> float:
        """Returns the model's time for work that has just taken so long here."""
        self._since_sample_s += cpu_s
        if self._since_sample_s >= _INTERVAL_S:
            self._since_sample_s = 0.0
            self._samples.append(_time_reference())
            self._factor = _REFERENCE_S / median(self._samples)
        return cpu_s * self._factor


class EvenSpeed:
    """Gives every turn the same time, for tests.

    With measured times, a pause of the machine would be a pause of a node, which can end its clients' connections."""

    @staticmethod
    def slice_clock() -> float:
        return 0.0

    def convert(self, cpu_s: float) -> float:
        return _REFERENCE_S


Speed = CoreSpeed | EvenSpeed
