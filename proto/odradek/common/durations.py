"""Latency histograms for metrics, as plain lists of integers that are cheap enough for the hot path.

A measurement of `ns` nanoseconds is counted at `ns.bit_length()`, so bucket k holds what took less than 2**k ns and not
less than half of it. That takes 0.1 µs. One more integer holds the sum. Callers inline these two lines, because a
function call would double the cost:

    durations[elapsed_ns.bit_length()] += 1
    durations[SUM] += elapsed_ns

There is no lock, because every list has one writer.
"""

from __future__ import annotations

from typing import Final

SUM: Final = 64
"""The index of the sum in nanoseconds. Nothing lasts 2**63 ns, so no count is ever there."""

Durations = list[int]
"""A latency histogram: item k counts the durations from 2**(k-1) to below 2**k ns, and the last item is their sum."""


def new_durations() -> Durations:
    return [0] * (SUM + 1)
