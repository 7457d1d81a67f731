"""Whether the page cache is gone that had the last writes to a log directory.

A killed process leaves what it wrote in the page cache, and the next one finds it there. A machine that loses power, or
whose kernel crashes, forgets what was not synced. So the directory names the boot of the machine in which its logs are
written, and another boot at the next start tells the two apart. A volume that was moved to another machine counts as
one that lost the cache, and so does every restart on a system that does not name its boots.

Not noticed: a volume that was torn off a running machine with unsynced bytes, and attached to the same one again.

Source: KIP-966, where every end that is not a clean one counts as a loss.
"""

from __future__ import annotations

import sys
from typing import Final

from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, replace_file

BOOT: Final = ".odradek-boot"


def is_cache_lost(disk: Disk, directory: str) -> bool:
    """Whether the machine may have started anew since `note_boot`. Raises DiskError."""
    boot = disk.boot_id()
    try:
        return not boot or disk.read(f"{directory}/{BOOT}") != boot.encode()
    except MissingFileError:
        return True


def note_boot(disk: Disk, directory: str) -> None:
    """Nothing is lost, or everyone knows of it: count from here on. Raises DiskError."""
    if is_cache_lost(disk, directory):
        try:
            replace_file(disk, f"{directory}/{BOOT}", disk.boot_id().encode())
        except DiskFullError:
            return  # the next start counts as one after a loss


def boot_of_system() -> str:
    """Names the present boot of this machine; empty where the system does not."""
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
