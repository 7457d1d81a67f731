"""Nodes and images in plain folders: what is synced is one JSON file, and what the kernel has is the folder."""

import errno
import json
import shutil

from odradek.jepsen.db.roles import Roles


def by_name(root, path):
    """Which file a file is, where there are no inodes to ask."""
    return path.relative_to(root)


class FolderImage:
    """A `LoopImage`: `sync` writes the folder to the file, as an unmount does."""

    def __init__(self, file, mount_point):
        self.file = file
        self.mount_point = mount_point
        self.mounted = False
        self.failed = False
        self.holder = None

    def sync(self):
        files = [path for path in self.mount_point.rglob("*") if path.is_file()]
        content = {str(path.relative_to(self.mount_point)): path.read_bytes().hex() for path in files}
        self.file.write_text(json.dumps(content))

    def mount(self):
        if self.mounted:
            return
        self.mount_point.mkdir(exist_ok=True)
        for name, content in json.loads(self.file.read_text()).items():
            (self.mount_point / name).parent.mkdir(parents=True, exist_ok=True)
            (self.mount_point / name).write_bytes(bytes.fromhex(content))
        self.mounted = True
        self.failed = False

    def unmount(self):
        if not self.mounted:
            return
        if self.holder is not None and self.holder.pid is not None:
            raise OSError(errno.EBUSY, "busy")
        if not self.failed:
            self.sync()
        shutil.rmtree(self.mount_point)
        self.mount_point.mkdir()
        self.mounted = False

    def copy_to(self, target):
        shutil.copy(self.file, target)

    def replace_by(self, source):
        assert not self.mounted
        source.replace(self.file)

    def fail(self):
        self.failed = self.mounted

    def make_anew(self):
        assert not self.mounted
        self.file.write_text("{}")


class FolderNode:
    """A `ServerNode`, as far as disks go. `calls` is what was done to it; one that `refuses` ends at once when started
    unless its disk is empty."""

    def __init__(self, number, root):
        self.id = number
        self.folder = root / f"node{number}"
        self.folder.mkdir()
        self.image = FolderImage(self.folder / "image", self.folder / "disk")
        self.image.make_anew()
        self.image.mount()
        self.image.holder = self
        self.data = self.image.mount_point / "data"
        self.data.mkdir()
        self.pid = 1000 + number
        self.calls = []
        self.stands = True
        self.refuses = ""

    def spawn(self):
        assert self.image.mounted, "started without its disk"
        self.calls.append("spawn")
        if self.refuses and any(self.data.iterdir()):
            (self.folder / "server.log").write_text(f"-- start 2\n{self.refuses}\n")
        else:
            self.pid = 2000 + self.id

    def kill(self):
        if self.pid is not None:
            self.calls.append("kill")
        self.pid = None

    def pause(self):
        if not self.stands:
            raise TimeoutError("does not stand still")
        if self.pid is not None:
            self.calls.append("pause")


class FolderCluster:
    def __init__(self, root, size=3):
        self.nodes = {number: FolderNode(number, root) for number in range(1, size + 1)}
        self.roles = Roles.of(list(self.nodes))
        self.led = 1
        self.watched = []

    def leader_of(self, key):
        return self.led

    def await_serving(self, nodes, timeout_s):
        self.watched.append((nodes, timeout_s))
        if any(self.nodes[node].pid is None for node in nodes):
            raise TimeoutError("does not run")

    def controller(self):
        return self.led
