"""The paths of small operations do not get longer."""

import json

import pytest
from tests.calls.recorded import FILE, SYSTEMS, count, this_system

MARGIN = 1.03


@pytest.mark.ci
@pytest.mark.timeout(300)
@pytest.mark.parametrize("system", ["this", SYSTEMS[-1]])
def test_no_operation_needs_more_calls_than_recorded(system):
    system = this_system() if system == "this" else system
    recorded, counted = json.loads(FILE.read_text())[system], count(system)

    assert all(counted.values()), counted
    longer = {name: (was, counted[name]) for name, was in recorded.items() if counted[name] > was * MARGIN}
    assert not longer, (
        f"calls, recorded and now: {longer}. `python -m tests.calls NAME --trace` shows them."
        " If they are needed, run `python -m tests.calls.recorded`."
    )
