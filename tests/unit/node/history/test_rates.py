"""Samples from the counters of nodes that start again, miss rounds and have other clocks."""

from odradek.common.durations import SUM
from odradek.node.history.rates import sample_of
from odradek.proto.kafka.messages.between_nodes import ReportTrafficResponse


def report(at_s, records, started_ms=1, took_ms=()):
    durations = [0] * SUM
    for one in took_ms:
        durations[int(one * 1e6).bit_length()] += 1
    return ReportTrafficResponse(
        started_ms=started_ms,
        monotonic_ms=at_s * 1000,
        records_in=records,
        bytes_in=10 * records,
        bytes_out=20 * records,
        produce_durations=durations,
    )


def test_the_rates_of_nodes_add_up_each_by_its_own_time():
    sample = sample_of({1: report(100, 0), 2: report(7, 1000)}, {1: report(105, 50), 2: report(67, 7000)}, 9)
    assert (sample.records_in_rate, sample.bytes_in_rate, sample.bytes_out_rate) == (110, 1100, 2200)
    assert (sample.time_ms, sample.produce_p50_ms, sample.produce_p99_ms) == (9, -1, -1)


def test_a_node_adds_nothing_that_is_new_or_silent_or_has_started_again():
    before = {1: report(0, 10**6, took_ms=[5]), 2: report(0, 0)}
    sample = sample_of(before, {1: report(5, 3, started_ms=2), 3: report(5, 10**9, took_ms=[5])}, 0)
    assert (sample.records_in_rate, sample.produce_p99_ms) == (0, -1)


def test_percentiles_are_those_of_all_nodes_since_the_round_before():
    old = [900] * 500
    before = {1: report(0, 0, took_ms=old), 2: report(0, 0)}
    now = {1: report(5, 0, took_ms=old + [1.5] * 97), 2: report(5, 0, took_ms=[100] * 3)}
    sample = sample_of(before, now, 0)
    assert 1.04 < sample.produce_p50_ms < 2.1 and 67 < sample.produce_p99_ms < 135
