"""The clocks of the machine, in milliseconds."""

import sys
import time

import pytest

from odradek.common.clock import elapsed_ms, wall_ms


@pytest.mark.skipif(sys.platform != "linux", reason="the clock of Linux")
def test_time_passes_while_the_machine_is_suspended():
    before = time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000
    now = elapsed_ms()
    assert before <= now <= time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


def test_a_process_can_be_shifted_to_another_date(monkeypatch):
    for library in ("freezegun", "time_machine"):
        monkeypatch.delitem(sys.modules, library, raising=False)
    monkeypatch.setattr(time, "time_ns", lambda: 7_000_000)
    assert wall_ms() == 7
