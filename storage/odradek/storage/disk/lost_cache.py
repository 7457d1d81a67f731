"""Detects whether the machine has rebooted since a log directory was written, and so lost its unsynced writes.

A killed process leaves its writes in the page cache, where the next one finds them. A power failure or a kernel crash
loses what was not synced. So the directory stores the machine's boot id, and the next start compares it. A volume that
was moved to another machine counts as having lost the cache, and so does every restart on a system without boot ids.

Not detected: a volume that was detached with unsynced bytes, and attached to the same running machine again.

Source: KIP-966, where every unclean shutdown counts as a loss.
"""

from __future__ import annotations

import sys
from typing import Final

from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, replace_file

BOOT: Final = ".odradek-boot"


def is_cache_lost(disk: Disk, directory: str) -> bool:
    """Whether the machine may have rebooted since its boot id was stored in `directory`. Raises DiskError."""
    boot = disk.boot_id()
    try:
        return not boot or disk.read(f"{directory}/{BOOT}") != boot.encode()
    except MissingFileError:
        return True


def note_boot(disk: Disk, directory: str) -> None:
    """Store the boot id in `directory`. Call it only once any lost writes are reported. Raises DiskError."""
    if is_cache_lost(disk, directory):
        try:
            replace_file(disk, f"{directory}/{BOOT}", disk.boot_id().encode())
        except DiskFullError:
            return  # the next start will assume that the page cache was lost


def boot_of_system() -> str:
    """Return the id of this machine's current boot, or "" if the system has none."""
    if sys.platform == "linux":
        try:
            with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
                return file.read().strip()
        except (OSError, ValueError):
            return ""
    if sys.platform == "darwin":
        import ctypes  # slow to load, and needed only here

        name = ctypes.create_string_buffer(64)
        size = ctypes.c_size_t(len(name))
        found = ctypes.CDLL(None).sysctlbyname(b"kern.bootsessionuuid", name, ctypes.byref(size), None, 0)
        return name.value.decode("ascii", "replace") if found == 0 else ""
    return ""
