from random import Random

import pytest

from odradek.client.patterns.retry_policy import Reject, RetryPolicy

ERROR = ValueError("broken")


def test_delays_double_up_to_the_greatest():
    policy = RetryPolicy(max_attempts=6, first_delay_ms=100, max_delay_ms=500, jitter=0)
    delays = [policy.delay_ms(attempts, ERROR, Random(1)) for attempts in range(1, 7)]
    assert delays == [100, 200, 400, 500, 500, None]


def test_only_a_chosen_limit_shortens_the_first_delay():
    policy = RetryPolicy(first_delay_ms=600_000, jitter=0)
    assert [policy.delay_ms(attempts, ERROR, Random(1)) for attempts in (1, 2)] == [600_000, 600_000]
    assert RetryPolicy(max_delay_ms=10, jitter=0).delay_ms(1, ERROR, Random(1)) == 10
    assert RetryPolicy(first_delay_ms=600_000, max_delay_ms=60_000).max_delay_ms == 60_000


def test_jitter_stays_within_its_share():
    policy = RetryPolicy(first_delay_ms=1000, jitter=0.2)
    random = Random(7)
    delays = [policy.delay_ms(1, ERROR, random) for _ in range(200)]
    assert all(delay is not None and 800 <= delay <= 1200 for delay in delays)
    assert len(set(delays)) > 50


def test_the_log_says_what_failed_and_what_happens_next(caplog):
    caplog.set_level("INFO", "odradek")
    policy = RetryPolicy(max_attempts=2, jitter=0)
    assert [policy.on_failure("record 7", attempts, ERROR, Random(1)) for attempts in (1, 2)] == [1000, None]
    assert policy.on_failure("record 8", 1, Reject("no address"), Random(1)) is None
    assert caplog.messages == [
        "record 7 failed at attempt 1 of 2, and is retried in 1.0 s: ValueError('broken')",
        "record 7 failed at attempt 2, and is not retried",
        "record 8 was rejected: no address",
    ]
    assert caplog.records[1].exc_info is not None  # with the traceback


def test_very_many_attempts_do_not_overflow():
    policy = RetryPolicy(max_attempts=10**6, jitter=0)
    assert policy.delay_ms(99_999, ERROR, Random(1)) == policy.max_delay_ms


@pytest.mark.parametrize(
    "settings", [{"max_attempts": 0}, {"first_delay_ms": -1}, {"jitter": 2}, {"factor": 0.5}]
)
def test_a_policy_that_makes_no_sense_is_refused(settings):
    with pytest.raises(ValueError):
        RetryPolicy(**settings)
