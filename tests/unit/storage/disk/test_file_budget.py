"""Files use the descriptors that connections leave, and give them back."""

import os
import resource
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from odradek.storage.disk import descriptors, file_budget
from odradek.storage.disk.os_disk import OsDisk


class Process:
    """A process with a low limit of open files, of which it has used at most an eighth so far."""

    def __init__(self, folder, held):
        self.limit = max(400, 8 * len(os.listdir("/dev/fd")))
        self.timers = []
        self._folder = folder
        self._held = held
        self.connections = held.enter_context(ExitStack())
        before = resource.getrlimit(resource.RLIMIT_NOFILE)
        held.callback(resource.setrlimit, resource.RLIMIT_NOFILE, before)
        resource.setrlimit(resource.RLIMIT_NOFILE, (self.limit, before[1]))

    def disk(self, most=1_000_000):
        return OsDisk(most, lambda delay_s, callback: self.timers.append(callback))

    def open_files(self, disk):
        files = [disk.open(f"{self._folder}/{number}", create=True) for number in range(self.limit)]
        for file in files:
            self._held.callback(file.close)
        return files

    def connect(self):
        descriptor = os.open(os.devnull, os.O_RDONLY)
        self.connections.callback(os.close, descriptor)
        return descriptor

    def tick(self):
        timers, self.timers = self.timers, []
        for callback in timers:
            callback()


@pytest.fixture(params=["counted by the kernel", "listed"])
def process(tmp_path, request, monkeypatch):
    if request.param == "listed":
        before_6_2 = {"stat": lambda path: SimpleNamespace(st_size=0)}
        monkeypatch.setattr(descriptors, "os", SimpleNamespace(**vars(os) | before_6_2))
    with ExitStack() as held:
        yield Process(tmp_path, held)


@pytest.mark.ci
def test_files_take_what_is_free_of_three_quarters(process):
    disk = process.disk()
    process.open_files(disk)
    assert process.limit // 2 < disk.open_files < process.limit * 3 // 4


def test_the_setting_is_never_exceeded(process):
    disk = process.disk(process.limit // 3)
    process.open_files(disk)
    assert disk.open_files == process.limit // 3


@pytest.mark.ci
def test_a_disk_without_a_timer_keeps_to_a_quarter(process):
    disk = OsDisk(1_000_000)
    process.open_files(disk)
    assert disk.open_files == process.limit // 4


@pytest.mark.ci
@pytest.mark.parametrize("is_told", [True, False])
def test_files_give_way_to_connections_and_come_back(process, is_told, monkeypatch):
    disk = process.disk()
    files = process.open_files(disk)
    for number in range(process.limit * 9 // 16):
        descriptor = process.connect()
        if is_told:
            disk.close_spare_files()
        elif number % 10 == 0:
            process.tick()
        assert descriptors.refusal(descriptor) is None
        files[number].append([b"x"])
    assert process.limit // 4 <= disk.open_files < process.limit * 3 // 8

    process.connections.close()
    later = file_budget.monotonic() + 60
    monkeypatch.setattr(file_budget, "monotonic", lambda: later)
    for file in files:
        file.append([b"y"])
    assert disk.open_files > process.limit // 2


@pytest.mark.ci
def test_files_give_way_to_connections_that_nobody_reports_while_they_are_idle(process):
    disk = process.disk()
    files = process.open_files(disk)
    for _ in range(process.limit * 9 // 16):
        process.connect()
        process.tick()
    for file in files:
        file.close()
    process.tick()
    assert not process.timers, "a disk with few files does not poll"
