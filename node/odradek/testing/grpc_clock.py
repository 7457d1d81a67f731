"""Lets the test broker learn the real deadline of a gRPC call while the test has frozen the time."""

from __future__ import annotations

from importlib import import_module

from odradek.common.clock import copy_of_time, wall_ms


def give_grpc_the_real_time() -> None:
    """Replace the module `time` in gRPC's compiled part, whose deadlines are real times of its C core.

    `time_remaining` subtracts `time.time()` from such a deadline and stops at 0. In a frozen future every call would
    look expired, and no caller could correct that."""
    real = copy_of_time()
    real.time = lambda: wall_ms() / 1000
    vars(import_module("grpc._cython.cygrpc"))["time"] = real
