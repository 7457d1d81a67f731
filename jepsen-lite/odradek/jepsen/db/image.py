"""A node's disk: ext4 on a loop device over a sparse file, set up so that power cuts can be simulated.

The file holds only what fsync or an unmount has written, because the kernel's own writeback is off during a run.
A power cut copies this file, because many machines lack the device mapper, which could drop the writes instead.
A mount is never detached lazily: the old file system would live on under the new one and take the node's writes.
Limit: ext4 has one journal for all files, so a sync of any file makes all finished directory changes durable.
Source: ioctl EXT4_IOC_SHUTDOWN (fs/ext4/ioctl.c).
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from odradek.jepsen.db.leftovers import uninterrupted

MOUNT_OPTIONS = "loop,noatime,commit=600,noauto_da_alloc"
SHUTDOWN = 0x8004587D
SHUTDOWN_WITHOUT_LOG_FLUSH = 2
UNMOUNT_TIMEOUT_S = 10.0
COPY_TIMEOUT_S = 10.0
POLL_S = 0.01

#: The kernel's writeback settings during a run: no flusher wakes up, and no dirty page expires.
QUIET = {"dirty_writeback_centisecs": "0", "dirty_expire_centisecs": "360000"}
STATE_FOLDER = Path("/run/odradek-jepsen")
SETTINGS_FOLDER = Path("/proc/sys/vm")


class Progress(NamedTuple):
    """A block device's counters of completed writes and of requests in flight."""

    writes: int
    sectors: int
    discards: int
    in_flight: int


def parse_progress(stat: str) -> Progress:
    """Parse the text of /sys/block/NAME/stat (Documentation/block/stat.rst)."""
    fields = [int(word) for word in stat.split()]
    return Progress(fields[4], fields[6], fields[11] if len(fields) > 11 else 0, fields[8])


def format_command(file: Path) -> list[str]:
    """Return the mkfs command. It reserves no blocks, and disables lazy initialisation, which would write later."""
    options = ["-b", "4096", "-m", "0", "-N", "8192", "-J", "size=4"]
    return [
        "mkfs.ext4", "-q", "-F", *options, "-E", "lazy_itable_init=0,lazy_journal_init=0", str(file)
    ]  # fmt: skip


class LoopImage:
    """A node's file system, on a loop device over `file`, which `create` makes. Mounts need root."""

    def __init__(self, file: Path, mount_point: Path, size_mib: int = 128) -> None:
        self._file = file
        self._mount_point = mount_point
        self._size_mib = size_mib

    @property
    def file(self) -> Path:
        return self._file

    @property
    def mount_point(self) -> Path:
        return self._mount_point

    @property
    def mounted(self) -> bool:
        return os.path.ismount(self._mount_point)

    def create(self) -> None:
        """Create an empty file system and its mount point, without mounting it."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        self._mount_point.mkdir(parents=True, exist_ok=True)
        self.make_anew()

    def mount(self) -> None:
        """Mount the file system, which replays its journal. Raises OSError."""
        if not self.mounted:
            _run(["mount", "-t", "ext4", "-o", MOUNT_OPTIONS, str(self._file), str(self._mount_point)])

    def unmount(self) -> None:
        """Unmount, and wait until the loop device releases the file. Dirty pages are written, except after `fail`.

        Raises OSError (EBUSY) if processes hold the file system for 10 s. The message names them.
        """
        if not self.mounted:
            return
        device = os.stat(self._mount_point).st_dev
        said = _await(lambda: _try_unmount(self._mount_point), UNMOUNT_TIMEOUT_S)
        if said:
            raise OSError(errno.EBUSY, f"{said}: held by {_named(holders(device))}", str(self._mount_point))
        if _await(lambda: _kept_by(device, self._file), UNMOUNT_TIMEOUT_S):
            text = f"unmounted, but another mount namespace still has it: {_named(holders(device))}"
            raise OSError(errno.EBUSY, text, str(self._mount_point))

    def copy_to(self, target: Path) -> None:
        """Write a sparse point-in-time copy of the device. The copy is repeated if the device wrote meanwhile.

        Raises OSError (EBUSY) if the device writes for 10 s without a pause.
        """
        deadline = time.monotonic() + COPY_TIMEOUT_S
        while True:
            before = self._progress()
            if before is None or not before.in_flight:
                copy_sparse(self._file, target)
                if self._progress() == before:
                    return
            if time.monotonic() > deadline:
                raise OSError(errno.EBUSY, "the device is still being written", str(self._file))
            time.sleep(POLL_S)

    def replace_by(self, source: Path) -> None:
        """Replace the image by moving the file `source` into its place. Raises OSError if it is mounted."""
        self._require_unmounted()
        # Unlink first: renaming over an existing file makes the host flush the whole image.
        self._file.unlink(missing_ok=True)
        shutil.move(source, self._file)

    def fail(self) -> None:
        """Shut the file system down if mounted: calls fail with EIO until the unmount, and unsynced data is lost."""
        if not self.mounted:
            return
        descriptor = os.open(self._mount_point, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_LOG_FLUSH))
        finally:
            os.close(descriptor)

    def make_anew(self) -> None:
        """Replace the image with an empty file system. It must not be mounted."""
        self._require_unmounted()
        self._file.unlink(missing_ok=True)
        with self._file.open("xb") as file:
            file.truncate(self._size_mib << 20)
        _run(format_command(self._file))

    def _require_unmounted(self) -> None:
        if self.mounted:
            raise OSError(errno.EBUSY, "is mounted", str(self._mount_point))

    def _progress(self) -> Progress | None:
        """Return the device's counters, or None if the image is not mounted and so has no writer."""
        if not self.mounted:
            return None
        return parse_progress((_block(os.stat(self._mount_point).st_dev) / "stat").read_text())


def copy_sparse(source: Path, target: Path) -> None:
    """Copy a file, preserving its holes and overwriting `target`."""
    with source.open("rb", buffering=0) as reader, target.open("wb", buffering=0) as writer:
        size = os.fstat(reader.fileno()).st_size
        os.ftruncate(writer.fileno(), size)
        for start, end in _data(reader.fileno()):
            os.lseek(writer.fileno(), start, os.SEEK_SET)
            while start < end and (sent := os.sendfile(writer.fileno(), reader.fileno(), start, end - start)):
                start += sent


def _data(descriptor: int) -> Iterator[tuple[int, int]]:
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # no data after `end`
                return
            raise
        end = os.lseek(descriptor, start, os.SEEK_HOLE)
        yield start, end


def holders(device: int) -> dict[int, str]:
    """Return {pid: name} of the processes that hold a file, folder, mapping or mount on this st_dev."""
    found: dict[int, str] = {}
    mount = f" {os.major(device)}:{os.minor(device)} "
    mapping = f" {os.major(device):02x}:{os.minor(device):02x} "
    for process in Path("/proc").iterdir():
        if not process.name.isdecimal():
            continue
        with contextlib.suppress(OSError):
            name = (process / "comm").read_text().strip()
            places = [process / "cwd", process / "root", *(process / "fd").iterdir()]
            mapped = mapping in (process / "maps").read_text()
            if mapped or any(_device(place) == device for place in places):
                found[int(process.name)] = name
            elif mount in (process / "mountinfo").read_text() and not os.path.samefile(
                process / "ns/mnt", "/proc/self/ns/mnt"
            ):
                found[int(process.name)] = f"{name} (mounted in its namespace)"
    return found


def _device(path: Path) -> int | None:
    try:
        return os.stat(path).st_dev
    except OSError:
        return None


def _named(processes: dict[int, str]) -> str:
    return (
        ", ".join(f"{process} {name}" for process, name in sorted(processes.items()))
        or "no process was found"
    )


def _block(device: int) -> Path:
    return Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")


def _kept_by(device: int, file: Path) -> str:
    """Return the file's path if it still backs the loop device, else ""."""
    try:
        serves = (_block(device) / "loop/backing_file").read_text().rstrip("\n")
    except OSError:
        return ""
    return serves if serves == str(file.resolve()) else ""


def _try_unmount(mount_point: Path) -> str:
    """Run umount, and return its error message or ""."""
    done = subprocess.run(["umount", str(mount_point)], capture_output=True, text=True, check=False)
    return (done.stderr.strip() or f"umount ended with {done.returncode}") if done.returncode else ""


def _await(question: Callable[[], str], timeout_s: float) -> str:
    """Call `question` until it returns "" or the time is up, and return its last result."""
    deadline = time.monotonic() + timeout_s
    while (answer := question()) and time.monotonic() < deadline:
        time.sleep(POLL_S)
    return answer


def _run(command: list[str]) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip() or done.stdout.strip()}")


@contextlib.contextmanager
def quiet_writeback(state: Path = STATE_FOLDER, settings: Path = SETTINGS_FOLDER) -> Iterator[None]:
    """Turn off the kernel's periodic writeback within the block, so that only syncs write dirty pages.

    The settings are machine-wide, so runs share them: the last to leave restores what the first found. If all crash,
    the next run does. A run counts as live while it holds the lock on its file under `state`.
    """
    state.mkdir(parents=True, exist_ok=True)
    own = state / f"run-{os.getpid()}-{time.monotonic_ns()}"
    descriptor = None
    try:
        # An interrupt here would leave writeback off, or a file that looks like a live run.
        with uninterrupted(), _locked(state / "lock"):
            if not _others(state):
                _quieten(state / "found.json", settings)
            descriptor = os.open(own, os.O_CREAT | os.O_EXCL | os.O_RDWR)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        with uninterrupted():
            with _locked(state / "lock"):
                own.unlink(missing_ok=True)
                if descriptor is not None:
                    os.close(descriptor)
            restore_writeback(state, settings)


def restore_writeback(state: Path = STATE_FOLDER, settings: Path = SETTINGS_FOLDER) -> bool:
    """Restore the saved writeback settings unless a run is live. Return whether any were restored."""
    found = state / "found.json"
    if not found.exists():
        return False
    with _locked(state / "lock"):
        if _others(state) or not found.exists():
            return False
        _restore(found, settings)
    return True


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    descriptor = os.open(path, os.O_CREAT | os.O_RDWR)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _others(state: Path) -> bool:
    """Return whether any run is live, and remove the files of dead ones."""
    alive = False
    for path in state.glob("run-*"):
        descriptor = os.open(path, os.O_RDWR)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            path.unlink()
        except BlockingIOError:
            alive = True
        finally:
            os.close(descriptor)
    return alive


def _quieten(found: Path, settings: Path) -> None:
    """Save the writeback settings in `found` and apply `QUIET`. Quiet values left by a crashed run are not saved."""
    left = json.loads(found.read_text()) if found.exists() else {}
    now = {name: (settings / name).read_text().strip() for name in QUIET}
    kept = {name: left.get(name, value) if value == QUIET[name] else value for name, value in now.items()}
    partial = found.with_suffix(".partial")
    partial.write_text(json.dumps(kept))
    partial.replace(found)
    for name, value in QUIET.items():
        (settings / name).write_text(value)


def _restore(found: Path, settings: Path) -> None:
    for name, value in json.loads(found.read_text()).items():
        (settings / name).write_text(value)
    found.unlink()
