import asyncio

from odradek.node.log_dirs.maintenance import LogMaintenance


class Logs:
    def __init__(self):
        self.due = 5000
        self.ran = []

    def next_deadline_ms(self):
        return self.due

    def maintain(self, now_ms):
        self.ran.append(now_ms)
        yield


class Bell:
    def __init__(self, on_due):
        self.on_due = on_due
        self.announced = []

    def monotonic_ms(self):
        return 100

    def schedule(self, deadline_ms):
        self.announced.append(deadline_ms)

    def cancel(self):
        self.announced.append(None)


def made(clock_ms):
    logs = Logs()
    bells = []

    def new_timer(on_due):
        bells.append(Bell(on_due))
        return bells[-1]

    return LogMaintenance(logs, lambda: clock_ms, new_timer), logs, bells[0]  # a Bell


def test_wall_clock_deadlines_become_monotonic_ones():
    maintenance, _, bell = made(clock_ms=4000)
    maintenance.start()
    maintenance.schedule(4500)
    maintenance.schedule(1)
    maintenance.stop()
    assert bell.announced == [1100, 600, 100, None]


async def test_what_is_due_runs_with_the_wall_clock_and_a_past_deadline_is_no_busy_loop():
    _, logs, bell = made(clock_ms=9000)
    bell.on_due(100)
    bell.on_due(100)
    for _ in range(6):
        await asyncio.sleep(0)
    assert bell.announced == [101]
    assert logs.ran == [9000]
