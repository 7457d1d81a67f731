"""What a disk loses of what it had synced: bits, frames, whole files. Only where a later write shows that it was there.

What was written last cannot be told from a write that a power cut met, so no log could notice its loss.
"""

from __future__ import annotations

from random import Random

from tests.sim.disk import SimDisk
from tests.support.in_process.storage_kit import read_offsets

from odradek.raft.store.wal_format import decode_frame
from odradek.storage.directory.checkpoints import RECOVERY_POINTS


def lose_of_raft(disk: SimDisk, random: Random) -> str | None:
    """Something of a Raft log, and what; None where there is nothing to lose."""
    losses = [_bits, _frames, _frames, _old_file, _snapshot]
    return random.choice(losses)(disk, random)


def lose_of_partition(disk: SimDisk, random: Random, tp: tuple[str, int]) -> str | None:
    """Files of a partition's log, and which; None where a loss would not be noticed."""
    paths = [path for path in disk.files() if f"/{tp[0]}-{tp[1]}/" in path]
    logs = sorted(path for path in paths if path.endswith(".log"))
    if not logs:
        return None
    losses = {"first file": logs[:1], "middle file": logs[len(logs) // 2 :][:1], "last file": logs[-1:]}
    # The end of a log is only missed as far as the recovery point on disk says that it was there.
    if _recovery_point(disk, logs[-1]) > int(logs[-1].rpartition("/")[2].removesuffix(".log")):
        losses["directory"] = paths
    else:
        losses = {what: lost for what, lost in losses.items() if logs[-1] not in lost}
    # A replay of the journal would bring back a part of such a file, and the rest is missed only by a read.
    journaled = disk.journaled(logs[0].partition("/")[0])
    begun = {path for path, writes in journaled.items() if not writes[0].position}
    losses = {what: lost for what, lost in losses.items() if begun.isdisjoint(lost)}
    if not losses:
        return None
    what = random.choice(list(losses))
    for path in losses[what]:
        disk.lose_file(path)
    return what


def _recovery_point(disk: SimDisk, log: str) -> int:
    """That of the log with this file, as a power cut leaves it."""
    log_dir, name, _ = log.rsplit("/", 2)
    path = f"{log_dir}/{RECOVERY_POINTS}"
    if disk.durable_view(path) != disk.view(path):
        return 0
    return (read_offsets(disk, path) or {}).get(name, 0)


def _bits(disk: SimDisk, random: Random) -> str | None:
    paths = [path for path in disk.files() if "/raft/" in path and disk.size(path) > 200]
    if not paths:
        return None
    path = random.choice(paths)
    size = len(disk.durable_view(path) or b"")
    for _ in range(random.randint(1, 3) if size > 200 else 0):
        disk.flip_bit(path, random.randrange(size * 3 // 4), random.randrange(8))
    return "bits"


def _frames(disk: SimDisk, random: Random) -> str | None:
    """One to three writes in a row read as zeros, headers and all."""
    paths = _wal(disk)
    if not paths:
        return None
    path = random.choice(paths)
    data = bytes(disk.durable_view(path) or b"")
    frames, position = [], 0
    while (frame := decode_frame(data, position)) is not None:
        frames.append((position, frame))
        position = frame.end
    known = [at for at, (_, frame) in enumerate(frames) if frame.batch <= frames[-1][1].durable]
    if len(known) < 2:
        return None
    first = random.choice(known[1:])
    last = min(first + random.randrange(3), known[-1])
    disk.lose_bytes(path, frames[first][0], frames[last][1].end)
    return "frames"


def _old_file(disk: SimDisk, random: Random) -> str | None:
    paths = _wal(disk)[:-1]
    if not paths:
        return None
    disk.lose_file(random.choice(paths))
    return "file"


def _snapshot(disk: SimDisk, random: Random) -> str | None:
    paths = [path for path in disk.files() if path.endswith(".snap")]
    if not paths:
        return None
    disk.lose_file(random.choice(paths))
    return "snapshot"


def _wal(disk: SimDisk) -> list[str]:
    return [path for path in disk.files() if path.endswith(".wal")]
