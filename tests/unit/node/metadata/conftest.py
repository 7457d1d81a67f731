import itertools

import pytest

from odradek.common import slices


@pytest.fixture(autouse=True)
def counted_slices(monkeypatch):
    """A step counts as a microsecond, as in the controller's tests."""
    monkeypatch.setattr(slices, "perf_counter", itertools.count(0, 1e-6).__next__)
