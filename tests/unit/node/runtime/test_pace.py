from types import SimpleNamespace

from odradek.node.runtime import pace


def test_checks_run_ten_times_a_second_while_the_loop_is_idle_and_as_usual_once_it_works(monkeypatch):
    def checks_in_a_second(cpu_share):
        times, end_s = [], clock.now_s + 1
        while clock.now_s < end_s:
            delay_s = pacing.delay_s(0.02)
            clock.now_s += delay_s
            clock.cpu_s += cpu_share * delay_s
            times.append(round(clock.now_s * 1000))
        return times

    clock = SimpleNamespace(now_s=7.033, cpu_s=0, time=lambda: clock.now_s)
    monkeypatch.setattr(pace, "thread_time", lambda: clock.cpu_s)
    pacing = pace.Pace(clock)
    assert checks_in_a_second(0.02)[-3:] == [7901, 8001, 8101]
    assert checks_in_a_second(0.2)[:3] == [8201, 8221, 8241]
