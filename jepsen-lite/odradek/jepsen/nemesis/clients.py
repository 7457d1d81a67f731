"""Client faults: crashed workers and zombie producers."""

from __future__ import annotations

from collections.abc import Mapping
from random import Random

from odradek.jepsen.workloads.processes import Workers


class ClientCrash:
    """Kills one worker with SIGKILL. `stop` starts its replacement."""

    name = "client-crash"

    def __init__(self, workers: Workers, random: Random) -> None:
        self._workers = workers
        self._random = random
        self._struck: str | None = None

    def start(self) -> Mapping[str, object]:
        names = self._workers.names()
        if not names:
            return {"nodes": [], "worker": None, "did": False}
        self._struck = self._random.choice(names)
        self._workers.kill(self._struck)
        return {"nodes": [], "worker": self._struck}

    def stop(self) -> Mapping[str, object]:
        struck, self._struck = self._struck, None
        if struck is not None:
            self._workers.respawn(struck)
        return {"nodes": [], "worker": struck}


class ZombieProducer:
    """Pauses a producer beyond its delivery timeout and replaces it. `stop` resumes it.

    It wakes up with records that it still considers current, under a producer id that the broker still knows.
    """

    name = "zombie-producer"

    def __init__(self, workers: Workers, random: Random) -> None:
        self._workers = workers
        self._random = random
        self._struck: str | None = None

    def start(self) -> Mapping[str, object]:
        names = self._workers.names(producers=True)
        if not names:
            return {"nodes": [], "worker": None, "did": False}
        self._struck = self._random.choice(names)
        self._workers.pause(self._struck)
        self._workers.respawn(self._struck)
        return {"nodes": [], "worker": self._struck}

    def stop(self) -> Mapping[str, object]:
        struck, self._struck = self._struck, None
        if struck is not None:
            self._workers.resume(struck)
        return {"nodes": [], "worker": struck}
