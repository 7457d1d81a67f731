"""Measures the steps of a generator in lines of Python, which does not depend on the machine's load."""

import sys

STEP_LINES_MAX = 5000
"""About half a millisecond. `slices.in_order` takes 2,000 items in one step."""


def counted(steps):
    """Runs a generator, and returns its result and the lines of all steps. Fails if a step is too long."""
    lines = total = 0

    def trace(frame, event, argument):
        nonlocal lines
        lines += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value, total + lines
            finally:
                assert lines <= STEP_LINES_MAX, f"a step has {lines} lines"
            total, lines = total + lines, 0
    finally:
        sys.settrace(before)
