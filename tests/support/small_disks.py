"""A small ext4 file system on a loop device, which really fills. Needs root and mkfs.ext4."""

import os
import subprocess
from contextlib import ExitStack, contextmanager

DISK_BYTES = 96 << 20


@contextmanager
def small_disk(folder):
    """Mounts an empty disk at `folder`."""
    image = f"{folder}.img"
    folder.mkdir(exist_ok=True)
    with ExitStack() as exits:
        subprocess.run(
            ["mkfs.ext4", "-q", "-b", "4096", "-m", "0", image, f"{DISK_BYTES >> 20}M"], check=True
        )
        exits.callback(os.remove, image)
        subprocess.run(["mount", "-o", "loop", image, folder], check=True)
        exits.callback(subprocess.run, ["umount", "-l", folder])
        yield
