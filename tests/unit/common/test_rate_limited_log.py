import logging

from odradek.common.rate_limited_log import INTERVAL_S, RateLimitedLog


def test_the_first_line_comes_at_once_and_the_others_as_a_count(caplog):
    now_s = [5.0]
    refusals = RateLimitedLog(logging.getLogger("test"), lambda: now_s[0])
    for number in range(4):
        refusals.warn("full", "refused: %d", number)
    refusals.warn("other", "another kind")
    now_s[0] += INTERVAL_S
    refusals.warn("full", "refused: %d", 4)
    refusals.warn("full", "refused: %d", 5)
    assert caplog.messages == [
        "refused: 0",
        "another kind",
        "refused: 4 (and 3 more since the last such line)",
    ]
