import gc

import pytest


@pytest.fixture(autouse=True, scope="session")
def _quick_collections():
    """`leftovers` collects garbage dozens of times, which need not visit what earlier tests have kept."""
    gc.collect()
    gc.freeze()
