"""Corruption faults: they damage a node's files while it is down, and then restart it.

Refusing to start is a valid response to damage; serving wrong bytes is not. A node that exits at its start gets an
empty disk and is started once more, and the end of its log goes into the history.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from random import Random

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.node import ServerNode
from odradek.jepsen.nemesis.damage import PARTS, STALE_CHUNK, candidates, damage, drawn
from odradek.jepsen.nemesis.disks import wipe
from odradek.jepsen.nemesis.power import power_on
from odradek.jepsen.nemesis.targets import Target, told

MOST_FILES = 3
STALE_S = 1.0
#: Long enough for a start that verifies all stored data on a busy machine.
WATCH_S = 60.0
#: How many log lines are kept to explain a refused start.
_LINES = 6

Wait = Callable[[float], object]


class Corruption:
    """Damages one to three files of one kind. `name` is one of `damage.DAMAGES`, `parts` some of `damage.PARTS`."""

    def __init__(
        self,
        cluster: ServerCluster,
        random: Random,
        target: Target,
        name: str,
        parts: Collection[str] = PARTS,
        wait: Wait = time.sleep,
    ) -> None:
        self._cluster = cluster
        self._random = random
        self._target = target
        self._name = name
        self._parts = parts
        self._wait = wait
        self._struck: tuple[int, ...] = ()

    @property
    def name(self) -> str:
        return self._name

    def start(self) -> Mapping[str, object]:
        """Kill the targets and damage their files. Return `files`: {node: [[path, how, place, size, file size]]}."""
        self._struck = self._target.found(self._cluster, self._random)
        files: dict[str, object] = {}
        for number in self._struck:
            node = self._cluster.nodes[number]
            before = self._remembered(node) if self._name == STALE_CHUNK else {}
            node.kill()
            files[str(number)] = self._hit(node, before)
        return told(self._cluster, self._struck, aim=self._target.aim, files=files)

    def stop(self) -> Mapping[str, object]:
        """Restart the targets. `refused` in the result has the last log lines of those that needed an empty disk."""
        refused = revive(self._cluster, self._struck)
        return {"nodes": sorted(self._struck), **({"refused": refused} if refused else {})}

    def _remembered(self, node: ServerNode) -> dict[Path, bytes]:
        """Return the current content of the node's files, after waiting for the node to change some."""
        before = {}
        for paths in candidates(node.data, self._parts).values():
            for path in paths:
                try:
                    before[path] = path.read_bytes()
                except OSError:  # removed by the node meanwhile
                    continue
        self._wait(STALE_S)
        return before

    def _hit(self, node: ServerNode, before: Mapping[Path, bytes]) -> list[object]:
        files = candidates(node.data, self._parts)
        if before:
            # Prefer files that have changed since: only those can be stale.
            changed = {
                part: [path for path in paths if path in before and path.read_bytes() != before[path]]
                for part, paths in files.items()
            }
            files = {part: paths for part, paths in changed.items() if paths} or files
        hit: list[object] = []
        for path in drawn(self._random, files, MOST_FILES):
            content = path.read_bytes()
            done = damage(self._random, self._name, content, before.get(path))
            _overwrite(path, done.content)
            hit.append([str(path.relative_to(node.data)), done.how, done.place, done.size, len(content)])
        return hit


def revive(cluster: ServerCluster, numbers: Collection[int], watch_s: float = WATCH_S) -> dict[str, str]:
    """Start the nodes that are down and wait until they serve. One that exits is restarted with an empty disk.

    Return the last log lines of those that exited, by node id as a string. Each node is watched for at most `watch_s`.
    A later exit is reported as a failure of the server.
    """
    started = [number for number in numbers if power_on(cluster.nodes[number])]
    refused: dict[str, str] = {}
    for number in started:
        node = cluster.nodes[number]
        try:
            cluster.await_serving([number], watch_s)
        except TimeoutError:
            if node.pid is None:
                refused[str(number)] = last_words(node)
                wipe(node)
                power_on(node)
    return refused


def _overwrite(path: Path, content: bytes) -> None:
    """Overwrite a file in place and sync it, so that a later power cut finds exactly this damage."""
    with path.open("r+b", buffering=0) as file:
        file.write(content)
        file.truncate()
        os.fsync(file.fileno())


def last_words(node: ServerNode) -> str:
    """Return the last lines of a node's log."""
    try:
        lines = (node.folder / "server.log").read_text(errors="replace").splitlines()
    except OSError:
        return ""
    return "\n".join(lines[-_LINES:])
