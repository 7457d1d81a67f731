"""Time that a test moves: timers of one clock, fired in the order of their deadlines."""


class ManualTimer:
    def __init__(self, clock, on_due):
        self._clock = clock
        self._on_due = on_due
        self.at_ms = None

    def monotonic_ms(self):
        return self._clock.now_ms

    def schedule(self, deadline_ms):
        if deadline_ms is not None and (self.at_ms is None or deadline_ms < self.at_ms):
            self.at_ms = deadline_ms

    def cancel(self):
        self.at_ms = None

    def fire(self):
        self.at_ms = None
        self.schedule(self._on_due(self._clock.now_ms))


class ManualClock:
    """`new_timer` is what parts are given; `advance` lets time pass and fires what is due on the way."""

    def __init__(self):
        self.now_ms = 1_000_000
        self._timers = []

    def new_timer(self, on_due):
        self._timers.append(ManualTimer(self, on_due))
        return self._timers[-1]

    def advance(self, ms):
        until_ms = self.now_ms + ms
        while True:
            due = [timer for timer in self._timers if timer.at_ms is not None and timer.at_ms <= until_ms]
            if not due:
                break
            first = min(due, key=lambda timer: timer.at_ms or 0)
            assert first.at_ms is not None
            self.now_ms = max(self.now_ms, first.at_ms)
            first.fire()
        self.now_ms = until_ms

    def stall(self, ms):
        """Time passes while nothing runs; then what is due fires, late."""
        self.now_ms += ms
        self.advance(0)
