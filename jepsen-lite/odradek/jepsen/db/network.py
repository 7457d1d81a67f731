"""Network namespaces on a bridge: one for each node, one for the clients, one for the proxy.

The bridge has its own namespace, so a run is invisible to the host's network and all runs can use the same addresses.
Namespaces are entered with setns only. `ip netns exec` would also create a mount namespace, in which the nodes' file
systems would stay mounted after an unmount.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

PREFIX = "odk-"
NAMED = Path("/run/netns")
SUBNET_BITS = 24
_SUBNET = "10.77.0."
_NODES_FROM, _CLIENTS, _PROXY = 10, 100, 200
NODES_MAX = _CLIENTS - _NODES_FROM - 1
#: The form of a tag, which becomes part of namespace and file names.
TAG = re.compile(r"[a-z0-9]{1,16}")
_CLONE_NEWNET = 0x40000000
_IP_TIMEOUT_S = 30


class NetworkError(OSError):
    """An `ip` command failed; the message has its output."""


class Host(NamedTuple):
    """A namespace on the bridge."""

    namespace: str
    address: str


class Network(NamedTuple):
    """The namespaces and addresses of one run."""

    tag: str
    nodes: Mapping[int, Host]
    clients: Host
    proxy: Host

    @property
    def bridge(self) -> str:
        """The namespace of the bridge."""
        return f"{PREFIX}{self.tag}-net"

    @property
    def hosts(self) -> Mapping[str, Host]:
        """All hosts, by the name of their port on the bridge."""
        named = {f"n{node}": host for node, host in self.nodes.items()}
        return named | {"clients": self.clients, "proxy": self.proxy}

    @property
    def namespaces(self) -> list[str]:
        return [self.bridge, *(host.namespace for host in self.hosts.values())]


def plan(tag: str, nodes: int) -> Network:
    """Return the names and addresses for nodes 1..nodes. Raises ValueError for an invalid tag or number."""
    if not TAG.fullmatch(tag):
        raise ValueError(f"tag {tag!r}: 1 to 16 of a-z and 0-9")
    if not 1 <= nodes <= NODES_MAX:
        raise ValueError(f"{nodes} nodes: 1 to {NODES_MAX}")

    def host(name: str, number: int) -> Host:
        return Host(f"{PREFIX}{tag}-{name}", f"{_SUBNET}{number}")

    return Network(
        tag,
        {node: host(f"n{node}", _NODES_FROM + node) for node in range(1, nodes + 1)},
        host("clients", _CLIENTS),
        host("proxy", _PROXY),
    )


def tag_of(namespace: str) -> str | None:
    """Return the tag in a namespace's name, or None if the namespace is not ours."""
    tag, dash, name = namespace.removeprefix(PREFIX).partition("-")
    return tag if namespace.startswith(PREFIX) and dash and name and TAG.fullmatch(tag) else None


def batches(network: Network) -> list[tuple[str | None, list[str]]]:
    """Return the `ip -batch` scripts that build the network, in order, each with its namespace (None: the host's)."""
    outside = [f"netns add {namespace}" for namespace in network.namespaces]
    bridge = ["link set lo up", "link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0"]
    inside: list[tuple[str | None, list[str]]] = []
    for port, host in network.hosts.items():
        outside.append(
            f"link add {port} netns {network.bridge} type veth peer name eth0 netns {host.namespace}"
        )
        bridge += [f"link set {port} master br0", f"link set {port} up"]
        own = [f"addr add {host.address}/{SUBNET_BITS} dev eth0", "link set lo up", "link set eth0 up"]
        inside.append((host.namespace, own))
    return [(None, outside), (network.bridge, [*bridge, "link set br0 up"]), *inside]


def removal(namespaces: Sequence[str]) -> list[str]:
    """Return the `ip -force -batch` lines that delete the namespaces, and so their interfaces and rules."""
    return [f"netns delete {namespace}" for namespace in namespaces]


def set_up(network: Network) -> None:
    """Create the network. Raises NetworkError, and then leaves the clean-up to `tear_down`."""
    for namespace, lines in batches(network):
        _batch(lines, [] if namespace is None else ["-n", namespace])


def tear_down(namespaces: Sequence[str]) -> None:
    """Delete the namespaces that exist. One that is still in use disappears when its last process ends."""
    present = set(existing())
    left = [namespace for namespace in namespaces if namespace in present]
    if left:
        _batch(removal(left), ["-force"])


def existing() -> list[str]:
    """Return all named network namespaces of this machine."""
    with contextlib.suppress(FileNotFoundError):
        return sorted(entry.name for entry in NAMED.iterdir())
    return []


def _batch(lines: Sequence[str], options: Sequence[str]) -> None:
    done = subprocess.run(
        ["ip", *options, "-batch", "-"],
        input="".join(f"{line}\n" for line in lines),
        capture_output=True,
        text=True,
        timeout=_IP_TIMEOUT_S,
    )
    if done.returncode != 0:
        raise NetworkError(f"ip {' '.join(options)}: {done.stderr.strip()}\n" + "\n".join(lines))


def entering(namespace: str, argv: Sequence[str]) -> list[str]:
    """Return a command line that execs `argv` in a namespace, without a fork."""
    return ["nsenter", f"--net={NAMED / namespace}", "--", *argv]


def run_in(
    namespace: str,
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    timeout_s: float = 30.0,
    check: bool = True,
) -> subprocess.CompletedProcess[str]:
    """Run a command in a namespace and wait for it. Raises CalledProcessError (with `check`), TimeoutExpired."""
    return subprocess.run(
        entering(namespace, argv), input=stdin, capture_output=True, text=True, timeout=timeout_s, check=check
    )


@contextlib.contextmanager
def sockets_in(namespace: str) -> Iterator[None]:
    """Move the calling thread, and no other, into a network namespace for the block.

    Sockets that it creates belong to the namespace for as long as they live, wherever they are used later. Threads
    and processes that it starts begin there too, and stay: a client of confluent-kafka that is created in here has
    its threads, and so all its connections, in the namespace. Not for coroutines: another one could run in between.
    Raises OSError when there is no such namespace.
    """
    with open("/proc/thread-self/ns/net", "rb") as before, open(NAMED / namespace, "rb") as wanted:
        _set_namespace(wanted.fileno())
        try:
            yield
        finally:
            _set_namespace(before.fileno())


_libc = ctypes.CDLL(None, use_errno=True)


def _set_namespace(descriptor: int) -> None:
    # os.setns came with Python 3.12.
    if _libc.setns(descriptor, _CLONE_NEWNET) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"setns: {os.strerror(number)}")
