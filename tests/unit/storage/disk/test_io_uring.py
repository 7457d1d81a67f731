"""The ring itself: numbers come back, errors too, and the counters wrap."""

import ctypes
import errno
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.storage.disk import io_uring
from odradek.storage.disk.io_uring import SyncRing, is_supported


def _ring():
    try:
        return SyncRing(8)
    except OSError as error:
        pytest.skip(f"this system has no io_uring: {error}")


def _all(ring, count):
    found = {}
    while len(found) < count:
        ring.wait()
        found.update(ring.completed())
    return found


def test_every_descriptor_is_answered(tmp_path):
    ring = _ring()
    assert ring.capacity >= 8
    good = os.open(tmp_path / "f", os.O_CREAT | os.O_RDWR)
    pipe, other = os.pipe()
    for _ in range(100):  # several times around the ring
        ring.submit([good, pipe, other])
        assert _all(ring, 3) == {good: 0, pipe: -errno.EINVAL, other: -errno.EINVAL}
    assert ring.completed() == [] and not ring.wait(0)
    for descriptor in (good, pipe, other):
        os.close(descriptor)
    ring.close()


def test_everything_is_given_back():
    before = os.listdir("/proc/self/fd")
    ring = _ring()
    ring.close()
    assert os.listdir("/proc/self/fd") == before
    ring.close()


def test_other_systems_are_told_apart(monkeypatch):
    monkeypatch.setattr("sys.platform", "darwin")
    assert not is_supported()
    with pytest.raises(OSError, match="Linux"):
        SyncRing()


@pytest.mark.parametrize("missing", ["one mapping", "entering", "an answer", "more workers"])
def test_a_kernel_that_serves_half_of_it_is_told_at_once(missing, monkeypatch):
    """Older kernels map each ring apart; a sandbox may let a ring be made and not used."""
    _ring().close()
    before = os.listdir("/proc/self/fd")
    library = ctypes.PyDLL(None, use_errno=True)
    call, forbidden = library.syscall, {"entering": io_uring._ENTER, "more workers": io_uring._REGISTER}

    def restricted(number, *rest):
        if number == forbidden.get(missing):
            ctypes.set_errno(errno.EPERM)
            return -1
        if number == io_uring._ENTER and missing == "an answer":
            return int(rest[1])
        result = call(number, *rest)
        if number == io_uring._SETUP:
            rest[1][20:22] = b"\xfe\xff" if missing == "one mapping" else b"\xff\xff"
        return result

    library.syscall = restricted
    monkeypatch.setattr(ctypes, "PyDLL", lambda *_, **__: library)
    monkeypatch.setattr(io_uring, "_PROBE_MS", 1)
    with pytest.raises(OSError, match=r"permitted|mapping|answer"):
        SyncRing(8)
    assert os.listdir("/proc/self/fd") == before


def test_what_the_kernel_does_not_take_is_told_and_not_under_way(tmp_path, monkeypatch):
    ring = _ring()
    good = os.open(tmp_path / "f", os.O_CREAT | os.O_RDWR)
    call, answers = ring._call, [errno.EINTR, errno.EAGAIN]

    def scripted(number, descriptor, count, *rest):
        if answers:
            ctypes.set_errno(answers.pop())
            return -1
        return call(number, descriptor, 1, *rest)

    monkeypatch.setattr(ring, "_call", scripted)
    assert ring.submit([0]) == ring.submit([0]) == 0
    for _ in range(2):
        assert ring.submit([good, 0]) == 1
        assert _all(ring, 1) == {good: 0} and ring.completed() == []
    answers[:] = [errno.EBADF]
    with pytest.raises(OSError, match=os.strerror(errno.EBADF)):
        ring.submit([good])
    os.close(good)
    ring.close()


def test_a_processor_that_reorders_reads_gets_no_ring(monkeypatch):
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "host", "6.1", "1", "aarch64")))
    assert not is_supported()


def test_a_full_ring_leaves_workers_for_the_others():
    def limit_of_thread():
        ring, limits = _ring(), (ctypes.c_uint * 2)()
        refused = ring._call(io_uring._REGISTER, ring.event, io_uring._REGISTER_MAX_WORKERS, limits, 2)
        ring.close()
        if refused:
            pytest.skip("in this kernel each ring has its own workers")
        return limits[0]

    with ThreadPoolExecutor(1) as new_thread:
        assert new_thread.submit(limit_of_thread).result() > 64
