"""For all tests: property tests are seeded, skips can be failures, a hang ends, and tests are no garbage."""

import faulthandler
import gc
import logging
import os
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from pytest_timeout import Settings
from tests.support.loop_syncs import watch
from tests.support.processes.count import PROCESSES

from odradek.storage.disk.memory_disk import MemoryDisk

# No property test fails because the machine was busy: hypothesis measures time by the clock, and tests share it.
settings.register_profile("random", deadline=None, suppress_health_check=[HealthCheck.too_slow])
# Every run tries the same examples. `pytest --hypothesis-profile=random` searches for new ones.
settings.register_profile("seeded", settings.get_profile("random"), derandomize=True, database=None)
settings.load_profile("seeded")

#: A copy of the file descriptor of stderr, which pytest does not capture.
REAL_STDERR = pytest.StashKey[int]()
#: How long a test and its fixtures may take to end after their timeout.
GRACE_S = 60


def pytest_configure(config: pytest.Config) -> None:
    config.stash[REAL_STDERR] = os.dup(2)
    if config.getoption("--hypothesis-profile") != "random":
        # Hypothesis also draws constants from the modules that are imported, and those depend on the tests before.
        providers.is_local_module_file = lambda _: False


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-skips", action="store_true", help="fail a test that lacks a tool, and name it")


def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> None:
    """Ends the process with the stacks of all threads if a test outlives its timeout. pytest-timeout needs the GIL to
    fail a test, and a C library that hangs may hold it."""
    faulthandler.dump_traceback_later(
        settings.timeout + GRACE_S, exit=True, file=item.config.stash[REAL_STDERR]
    )


def pytest_timeout_cancel_timer() -> None:
    faulthandler.cancel_dump_traceback_later()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    if report.skipped and item.config.getoption("--no-skips"):
        report.outcome = "failed"
        report.longrepr = report.longrepr[2].replace("Skipped", "cannot run", 1)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Thousands of tests and all modules live as long as the process. Looking through them for garbage again and again
    took half of the time of the collection, and a second whenever a test asks for a `gc.collect()`."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves out the tests that cannot use a node of several processes (`tests/support/processes/hosts`)."""
    if PROCESSES > 1:
        config.hook.pytest_deselected(items=[one for one in items if one.get_closest_marker("in_process")])
        items[:] = [one for one in items if not one.get_closest_marker("in_process")]


@pytest.fixture(autouse=True)
def _log_level() -> Iterator[None]:
    """`odradek start` sets the level of the process. Later tests would find its lines in `caplog`."""
    level = logging.root.level
    yield
    logging.root.setLevel(level)


@pytest.fixture(scope="session")
def _loop_syncs() -> Iterator[list[str]]:
    found: list[str] = []
    with pytest.MonkeyPatch.context() as patch:
        for owner, names in (
            (os, ("fsync", "fdatasync")),
            (MemoryDisk, ("sync_node", "sync_dir", "sync_volume")),
        ):
            for name in names:
                if hasattr(owner, name):
                    watch(patch.setattr, owner, name, found.append)
        yield found


@pytest.fixture(autouse=True)
def _no_sync_on_the_loop(_loop_syncs: list[str]) -> Iterator[None]:
    """Fails each test in which a node of this process syncs on its event loop while it serves."""
    _loop_syncs.clear()
    yield
    assert not _loop_syncs, f"a sync ran on the event loop: {_loop_syncs[0]}"
