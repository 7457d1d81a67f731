"""Turns two rounds of the nodes' counters into one sample of the cluster's history.

Each node's rates come from its own counters and its own clock. So one that starts again, misses rounds or answers late
causes neither a spike nor a negative rate.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from odradek.common.durations import SUM
from odradek.proto.kafka.messages.between_nodes import ClusterSample, ReportTrafficResponse

Reports = Mapping[int, ReportTrafficResponse]
"""The counters of the nodes that have answered, by node id."""


def sample_of(before: Reports, now: Reports, time_ms: int) -> ClusterSample:
    """Return the cluster's rates and latencies between the last known counters of each node and its present ones."""
    sample, counts = ClusterSample(time_ms=time_ms), [0] * SUM
    for node_id, new in now.items():
        old = before.get(node_id)
        if old is None or old.started_ms != new.started_ms or new.monotonic_ms <= old.monotonic_ms:
            continue
        seconds = (new.monotonic_ms - old.monotonic_ms) / 1000
        sample.records_in_rate += (new.records_in - old.records_in) / seconds
        sample.bytes_in_rate += (new.bytes_in - old.bytes_in) / seconds
        sample.bytes_out_rate += (new.bytes_out - old.bytes_out) / seconds
        for bits, (earlier, later) in enumerate(zip(old.produce_durations, new.produce_durations)):
            counts[bits] += later - earlier
    if any(counts):
        sample.produce_p50_ms, sample.produce_p99_ms = _quantile_ms(counts, 0.5), _quantile_ms(counts, 0.99)
    return sample


def _quantile_ms(counts: Sequence[int], share: float) -> float:
    """Estimate a quantile of a histogram of `common/durations`, as if each bucket were filled evenly."""
    rank, bits = share * sum(counts), 0
    while rank > counts[bits]:
        rank -= counts[bits]
        bits += 1
    return 2.0 ** (bits - 1) * (1 + rank / counts[bits]) / 1e6
