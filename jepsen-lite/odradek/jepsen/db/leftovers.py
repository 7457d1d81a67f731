"""Tracks which process owns a run's resources, and removes them when the run ends or has died.

A claim is a file that ties a tag to the run's main process. It covers the tag's namespaces, their processes, and the
mounts, loop devices and images below the run's folder. Logs and settings are kept.

A claim is created first and removed last, so a namespace of ours without a claim is an orphan. The claim of a live
process is never touched by another.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from odradek.jepsen.db import network

CLAIMS = Path("/run/odradek-jepsen/claims")
#: The names of the disk image and of its mount point in a node's folder.
IMAGE, MOUNT_POINT = "disk.img", "disk"
_END_S = 10.0
_POLL_S = 0.01


class Claim(NamedTuple):
    """A process's ownership of a tag and a folder. `started` (ticks since boot) guards against reused process ids."""

    tag: str
    pid: int
    started: int
    folder: Path

    @property
    def is_alive(self) -> bool:
        return _started(self.pid) == self.started


class TagTaken(OSError):
    """A live process has already claimed the tag."""


def claim(tag: str, folder: Path) -> Claim:
    """Claim a tag for this process, and everything below that folder. Raises TagTaken."""
    pid = os.getpid()
    started = _started(pid)
    assert started is not None
    made = Claim(tag, pid, started, folder.resolve())
    CLAIMS.mkdir(parents=True, exist_ok=True)
    file = CLAIMS / f"{tag}.json"
    # Write a temporary file and link it, so that the claim appears atomically and never replaces another.
    aside = CLAIMS / f".{tag}.{pid}"
    aside.write_text(json.dumps(made._asdict() | {"folder": str(made.folder)}))
    try:
        os.link(aside, file)
    except FileExistsError:
        raise TagTaken(f"{file}: {file.read_text()}") from None
    finally:
        aside.unlink()
    return made


@contextlib.contextmanager
def claimed(tag: str, folder: Path) -> Iterator[Claim]:
    """Hold a claim within the block, and then release it with all its resources. Raises TagTaken."""
    made = claim(tag, folder)
    try:
        yield made
    finally:
        with uninterrupted():
            release(made)


#: The signals on which a run shuts down cleanly.
_ENDINGS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Defer SIGINT, SIGTERM and SIGHUP until the block ends. Only the main thread receives them."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    came: list[int] = []
    before = {ending: signal.signal(ending, lambda number, _: came.append(number)) for ending in _ENDINGS}
    try:
        yield
    finally:
        for ending, handler in before.items():
            signal.signal(ending, handler or signal.SIG_DFL)
        if came:
            signal.raise_signal(came[0])


def claims() -> list[Claim]:
    """Return all claims on this machine, of live and of dead processes."""
    found = []
    for file in sorted(CLAIMS.glob("*.json")):
        with contextlib.suppress(FileNotFoundError, ValueError, KeyError):
            fields = json.loads(file.read_text())
            found.append(Claim(fields["tag"], fields["pid"], fields["started"], Path(fields["folder"])))
    return found


def sweep() -> list[str]:
    """Remove what dead runs left behind, and return their tags."""
    seen = [(name, network.tag_of(name)) for name in network.existing()]
    # List the claims after the namespaces, or a run that starts in between would look like an orphan.
    known = claims()
    dead = [one for one in known if not one.is_alive]
    for one in dead:
        release(one)
    ownerless = [name for name, tag in seen if tag is not None and tag not in {one.tag for one in known}]
    _end_all(ownerless)
    network.tear_down(ownerless)
    return sorted({one.tag for one in dead} | {tag for name, tag in seen if tag and name in ownerless})


def release(claimed: Claim) -> None:
    """Remove a claim and all its resources. This is idempotent, and safe after a partial set-up."""
    namespaces = [name for name in network.existing() if network.tag_of(name) == claimed.tag]
    _end_all(namespaces)
    unmount_below(claimed.folder)
    _remove_images(claimed.folder)
    network.tear_down(namespaces)
    (CLAIMS / f"{claimed.tag}.json").unlink(missing_ok=True)


def processes_in(namespaces: Iterable[str]) -> list[int]:
    """Return the ids of the other processes whose main thread is in one of these network namespaces."""
    inodes = set()
    for name in namespaces:
        with contextlib.suppress(FileNotFoundError):
            inodes.add((network.NAMED / name).stat().st_ino)
    found = []
    for entry in Path("/proc").iterdir() if inodes else ():
        if entry.name.isdigit() and int(entry.name) != os.getpid():
            # A process that ended, or that is a zombie, has no namespace to look at.
            with contextlib.suppress(OSError):
                if (entry / "ns" / "net").stat().st_ino in inodes:
                    found.append(int(entry.name))
    return found


def _end_all(namespaces: Iterable[str]) -> None:
    """Send SIGKILL to the processes in the namespaces until none is left."""
    names = list(namespaces)
    deadline = time.monotonic() + _END_S
    while left := processes_in(names):
        for pid in left:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if time.monotonic() > deadline:
            raise OSError(errno.EBUSY, f"processes {left} in {names} do not end")
        time.sleep(_POLL_S)


def mounts_below(folder: Path, mountinfo: str) -> list[str]:
    """Return the mount points below a folder, latest first, from the text of /proc/self/mountinfo."""
    points = (_unescape(line.split(" ")[4]) for line in mountinfo.splitlines())
    return [point for point in points if Path(point).is_relative_to(folder)][::-1]


def _unescape(field: str) -> str:
    """Decode the octal escapes that the kernel writes for space, tab, newline and backslash."""
    for character in " \t\n\\":
        field = field.replace(f"\\{ord(character):03o}", character)
    return field


def unmount_below(folder: Path) -> None:
    """Unmount everything below a folder, and free the loop devices whose files lie there."""
    for point in mounts_below(folder, Path("/proc/self/mountinfo").read_text()):
        done = subprocess.run(["umount", point], capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            # A file is still open there. A lazy unmount completes when its last user is gone.
            subprocess.run(["umount", "--lazy", point], capture_output=True, timeout=60)
    for device in loop_devices_below(folder):
        subprocess.run(["losetup", "--detach", device], capture_output=True, timeout=60)


def _remove_images(folder: Path) -> None:
    """Delete the nodes' disk images, copies left by an interrupted power cut, and their mount points."""
    for image in folder.glob(f"node*/{IMAGE}*"):
        image.unlink(missing_ok=True)
    for place in folder.glob(f"node*/{MOUNT_POINT}*"):
        with contextlib.suppress(OSError):  # still mounted and in use, so leave it
            place.rmdir()


def loop_devices_below(folder: Path) -> Iterator[str]:
    """Yield the loop devices whose backing files are below the folder, even if unmounted or deleted."""
    for entry in Path("/sys/block").glob("loop*"):
        with contextlib.suppress(OSError):
            if Path((entry / "loop" / "backing_file").read_text().strip()).is_relative_to(folder):
                yield f"/dev/{entry.name}"


def _started(pid: int) -> int | None:
    """Return a process's start time in ticks since boot, or None if it is gone or a zombie."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else int(fields[19])
