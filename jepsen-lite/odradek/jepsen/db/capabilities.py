"""Probes which features this machine offers to a run.

Each feature is tried, because an installed tool may still not work. A probe leaves nothing behind, and all probes
together take less than a second on an idle machine.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from odradek.jepsen.db import leftovers, network
from odradek.jepsen.db.control_groups import cgroup_folder
from odradek.jepsen.db.image import LoopImage
from odradek.jepsen.db.kafka_jars import KAFKA_VERSION, JarsMissing, missing_toolchain

#: Without these there is no cluster.
ESSENTIAL: Final = ("root", "tools", "netns", "loop", "disk")
TOOLS: Final = ("ip", "nsenter", "setpriv", "mount", "umount", "losetup", "mkfs.ext4")
_FREE_BYTES_MIN = 2 << 30
_PROBE_TIMEOUT_S = 10.0
_DAY_S = 86_400

NFT_RULES = """\
table ip odk_probe {
  chain cut { type filter hook output priority -300; ip daddr 192.0.2.1 drop; }
  chain turn { type nat hook output priority -100; ip daddr 192.0.2.2 tcp dport 1 dnat ip to 192.0.2.3:1; }
}
"""


class Capability(NamedTuple):
    """The result of one probe. `detail` is what was found or why it is missing, and `use` is what needs it."""

    name: str
    present: bool
    detail: str
    use: str


class Missing(Exception):
    """The machine lacks the probed feature; the message says why."""


class Capabilities:
    """The results of all probes, in order."""

    def __init__(self, found: Sequence[Capability]) -> None:
        self._found = {one.name: one for one in found}

    @property
    def found(self) -> list[Capability]:
        return list(self._found.values())

    @property
    def names(self) -> frozenset[str]:
        """The names of the capabilities that are present."""
        return frozenset(name for name, one in self._found.items() if one.present)

    def detail(self, name: str) -> str:
        """Return what the probe found (a path, a version), or why the capability is missing."""
        return self._found[name].detail

    def unable(self) -> str | None:
        """Return why this machine cannot run a cluster, or None if it can."""
        return self._reason(ESSENTIAL) or None

    def lines(self, needs: Mapping[str, Collection[str]] | None = None) -> list[str]:
        """Return a line of text for each capability. A missing one lists the faults that are skipped without it."""
        width = max(map(len, self._found), default=0)
        lines = []
        for name, one in self._found.items():
            line = f"{'yes' if one.present else 'NO '}  {name:{width}}  {one.use}: {one.detail}"
            skipped = sorted(what for what, wanted in (needs or {}).items() if name in wanted)
            if not one.present and skipped:
                line += f"; SKIPPED: {', '.join(skipped)}"
            lines.append(line)
        return lines

    def _reason(self, wanted: Collection[str]) -> str:
        """Return why some of these capabilities are missing, or "" if none is. An unprobed one counts as missing."""
        unknown = [name for name in wanted if name not in self._found]
        absent = [one for name, one in self._found.items() if name in wanted and not one.present]
        return "; ".join(
            [*(f"{one.name}: {one.detail}" for one in absent), *(f"{name}: unknown" for name in unknown)]
        )


def probe(folder: Path | None = None) -> Capabilities:
    """Run all probes. Free space is measured in `folder`, where the run will keep its files."""
    place = folder or Path(tempfile.gettempdir())
    place.mkdir(parents=True, exist_ok=True)
    found = [_try("root", "every run", _root), _try("tools", "every run", _tools)]
    if all(one.present for one in found):
        with _scratch(place) as scratch:
            found += _probes_as_root(scratch)
    else:
        why = "; ".join(one.detail for one in found if not one.present)
        found += [Capability(name, False, f"not tried ({why})", use) for name, use in _USES_AS_ROOT.items()]
    found.append(_try("disk", "every run", lambda: _free(place)))
    found.append(_try("faketime", "clock faults", _faketime))
    found.append(_try("kafka", "--cluster kafka", _kafka))
    return Capabilities(found)


def libfaketime() -> Path | None:
    """Return the path of libfaketime, or None if it is not installed."""
    places = [
        *Path("/usr/lib").glob("*-linux-*"),
        Path("/usr/lib"),
        Path("/usr/lib64"),
        Path("/usr/local/lib"),
    ]
    found = (path for place in places for path in place.glob("faketime/libfaketime.so.1"))
    return next(found, None)


class _Scratch(NamedTuple):
    network: network.Network
    folder: Path


#: The probes that need root, in order.
_USES_AS_ROOT: Mapping[str, str] = {
    "netns": "every run",
    "nft": "partitions and link faults",
    "ss-kill": "link faults",
    "loop": "every run, power cuts",
    "freeze": "slow disks",
    "ext4-shutdown": "failing disks",
    "cgroup-cpu": "CPU limits",
    "cgroup-io": "disks that stay slow",
}


def _probes_as_root(scratch: _Scratch) -> list[Capability]:
    image = LoopImage(scratch.folder / "disk.img", scratch.folder / "disk", 32)
    probes: dict[str, Callable[[], str]] = {
        "netns": lambda: _namespaces(scratch.network),
        "nft": lambda: _nft(scratch.network.clients.namespace),
        "ss-kill": lambda: _ss_kill(scratch.network.clients.namespace),
        "loop": lambda: _loop(image),
        "freeze": lambda: _freeze(image),
        "ext4-shutdown": lambda: _shutdown(image),
        "cgroup-cpu": _cgroup_cpu,
        "cgroup-io": _cgroup_io,
    }
    return [_try(name, _USES_AS_ROOT[name], probes[name]) for name in _USES_AS_ROOT]


@contextlib.contextmanager
def _scratch(place: Path) -> Iterator[_Scratch]:
    """Provide network names and a folder, claimed like a run's so that a sweep removes them only after a crash."""
    tag = f"probe{os.getpid()}"
    folder = Path(tempfile.mkdtemp(prefix="odk-probe-", dir=place))
    try:
        with leftovers.claimed(tag, folder):
            yield _Scratch(network.plan(tag, 1), folder)
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def _try(name: str, use: str, attempt: Callable[[], str]) -> Capability:
    try:
        return Capability(name, True, attempt(), use)
    except Missing as missing:
        return Capability(name, False, str(missing), use)
    except (OSError, subprocess.SubprocessError) as error:
        return Capability(name, False, f"{type(error).__name__}: {error}".splitlines()[0], use)


def _root() -> str:
    if os.geteuid() != 0:
        raise Missing("this process is not root")
    return "this process is root"


def _tools() -> str:
    absent = [tool for tool in TOOLS if shutil.which(tool) is None]
    if absent:
        raise Missing(f"not on the PATH: {', '.join(absent)}")
    return ", ".join(TOOLS)


def _namespaces(net: network.Network) -> str:
    network.set_up(net)
    address = (net.nodes[1].address, 9092)
    with network.sockets_in(net.nodes[1].namespace):
        listener = socket.create_server(address)
    with listener, network.sockets_in(net.clients.namespace):
        socket.create_connection(address, timeout=_PROBE_TIMEOUT_S).close()
    return "network namespaces on a bridge"


def _nft(namespace: str) -> str:
    _said(network.entering(namespace, ["nft", "-f", "-"]), NFT_RULES)
    return "nftables with filter and NAT rules"


def _ss_kill(namespace: str) -> str:
    with network.sockets_in(namespace):
        listener = socket.create_server(("127.0.0.1", 0))
        port = listener.getsockname()[1]
        dialled = socket.create_connection(("127.0.0.1", port), timeout=_PROBE_TIMEOUT_S)
    with listener, dialled:
        _said(network.entering(namespace, ["ss", "-K", "dst", "127.0.0.1", "dport", "=", str(port)]))
        dialled.settimeout(0)
        try:
            dialled.recv(1)
        except BlockingIOError:
            raise Missing("ss -K did not close a connection") from None
        except ConnectionError:
            return "ss -K closes connections"
    raise Missing("ss -K did not reset a connection")


def _loop(image: LoopImage) -> str:
    setting = Path("/proc/sys/vm/dirty_writeback_centisecs")
    if not os.access(setting, os.W_OK):
        raise Missing(f"{setting} cannot be written")
    image.create()
    image.mount()
    (image.mount_point / "probe").write_text("probe")
    return "ext4 on a loop device"


def _freeze(image: LoopImage) -> str:
    if not image.mounted:
        raise Missing("no image is mounted")
    for way in ("--freeze", "--unfreeze"):
        _said(["fsfreeze", way, str(image.mount_point)])
    return "fsfreeze"


def _shutdown(image: LoopImage) -> str:
    if not image.mounted:
        raise Missing("no image is mounted")
    image.fail()
    try:
        (image.mount_point / "probe").write_text("again")
    except OSError:
        return "shutdown of an ext4 file system"
    raise Missing("a write succeeded after the shutdown of its file system")


def _cgroup_cpu() -> str:
    root = cgroup_folder(Path("/proc/mounts").read_text())
    if root is None:
        raise Missing("no cgroup file system with the cpu controller is mounted")
    group = root / f"odk-probe-{os.getpid()}"
    group.mkdir()
    try:
        for file, limit in (("cpu.cfs_quota_us", "20000"), ("cpu.max", "20000 100000")):
            if (group / file).exists():
                (group / file).write_text(limit)
                return f"{file} below {root}"
    finally:
        group.rmdir()
    raise Missing(f"control groups in {root} have no limit of CPU time")


def _cgroup_io() -> str:
    root = cgroup_folder(Path("/proc/mounts").read_text(), "blkio")
    if root is None:
        raise Missing("no cgroup file system with the blkio or io controller is mounted")
    group = root / f"odk-probe-{os.getpid()}"
    group.mkdir()
    try:
        for file in ("blkio.throttle.write_iops_device", "io.max"):
            if (group / file).exists():
                return f"{file} below {root}"
    finally:
        group.rmdir()
    raise Missing(f"control groups in {root} have no limit of writes")


def _free(place: Path) -> str:
    free = shutil.disk_usage(place).free
    if free < _FREE_BYTES_MIN:
        raise Missing(f"{free >> 20} MiB free in {place}, and a run needs {_FREE_BYTES_MIN >> 20} MiB")
    return f"{free >> 30} GiB free in {place}"


def _faketime() -> str:
    library = libfaketime()
    if library is None:
        raise Missing("libfaketime is not installed, run scripts/jepsen-tools")
    own = {"LD_PRELOAD": str(library), "FAKETIME": "+2d", "DONT_FAKE_MONOTONIC": "1"}
    told = int(_said(["date", "+%s"], environment=own))
    if told < time.time() + _DAY_S:
        raise Missing(f"{library} does not change the time of a program")
    return str(library)


def _kafka() -> str:
    try:
        reason = missing_toolchain()
    except JarsMissing as missing:
        raise Missing(str(missing)) from None
    if reason is not None:
        raise Missing(reason)
    return f"Java, and the jars of Kafka {KAFKA_VERSION} or Maven to download them"


def _said(argv: Sequence[str], stdin: str = "", environment: Mapping[str, str] | None = None) -> str:
    """Run a program and return its output. Raises Missing if it fails or is not installed."""
    try:
        done = subprocess.run(
            argv,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=_PROBE_TIMEOUT_S,
            env={**os.environ, **(environment or {})},
        )
    except (FileNotFoundError, PermissionError) as error:
        raise Missing(f"{error.filename} is not on the PATH") from None
    if done.returncode != 0:
        program = argv[3] if argv[0] == "nsenter" else argv[0]
        if shutil.which(program) is None:
            raise Missing(f"{program} is not installed, run scripts/jepsen-tools")
        complaint = done.stderr.strip() or done.stdout.strip() or f"exit status {done.returncode}"
        raise Missing(f"{program}: {complaint.splitlines()[0]}")
    return done.stdout
