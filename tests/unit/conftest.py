import gc
from itertools import count

import pytest

from odradek.common import slices


@pytest.fixture(autouse=True, scope="module")
def _quick_collections():
    """Exempts what earlier modules have kept from garbage collection, which otherwise takes a second to visit it."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def steady_steps(monkeypatch):
    """Each step of long work takes 10 µs, so that its pauses do not depend on the machine's load."""
    monkeypatch.setattr(slices, "perf_counter", count(step=10e-6).__next__)
