"""A store that is slow, fails, hangs or is replaced by another, for one node or for all.

The scheduler carries a request out, not the caller's loop. So a write or a deletion can complete after its caller has
got an error, has given up or has died.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from random import Random
from typing import Final

from tests.sim.bucket import SimulatedBucket
from tests.sim.cluster import Node
from tests.sim.loop import HostLoop, Scheduler
from tests.sim.verdict import Verdict

from odradek.node.tiers.marked_store import MARKS

_QUICK_US: Final = (500, 10_000)
_SLOW_US: Final = (50_000, 1_500_000)
_LATE_US: Final = (0, 4_000_000)


class Symptom(Enum):
    SLOW = auto()
    FAILING = auto()
    HANGING = auto()
    ELSEWHERE = auto()
    """The requests reach another store, which has the mark of another cluster."""


@dataclass(eq=False)
class Trouble:
    """What happens to a `share` of the requests of one node, or with None of all nodes."""

    symptom: Symptom
    node: Node | None = None
    share: float = 1.0
    hanging: list[Callable[[], None]] = field(default_factory=list)
    """These go on with the requests that wait for the trouble's end."""


@dataclass
class _Request:
    kind: str
    name: str
    effect: Callable[[dict[str, bytes]], bytes | OSError]
    """Carries it out on the files of the store that it reaches."""
    loop: HostLoop
    response: asyncio.Future[bytes]


class FaultyBucket(SimulatedBucket):
    """The bucket of the seeds with tiered topics."""

    def __init__(self, scheduler: Scheduler, random: Random, verdict: Verdict) -> None:
        super().__init__()
        self.pending = 0
        """The requests that are still to be carried out."""
        self.deleted: set[str] = set()
        self.on_delete: Callable[[str], None] = lambda name: None
        """Hears of each deletion when a node asks for it."""
        self._elsewhere = {f"{MARKS}0123456789abcdef": b"of another cluster"}
        self._troubles: list[Trouble] = []
        self._scheduler = scheduler
        self._random = random
        self._verdict = verdict

    def begin(self, trouble: Trouble) -> None:
        self._troubles.append(trouble)

    def end(self, trouble: Trouble) -> None:
        self._troubles.remove(trouble)
        for go_on in trouble.hanging:
            go_on()

    async def read_part(self, name: str, position: int, size: int) -> bytes:
        def read(files: dict[str, bytes]) -> bytes | OSError:
            if name not in files:
                return FileNotFoundError(name)
            return files[name][position : position + size]

        return await self._ask("reads", name, read)

    async def write(self, name: str, data: bytes) -> None:
        sent = bytes(data)

        def write(files: dict[str, bytes]) -> bytes:
            is_stray_mark = files is self._elsewhere and name.startswith(MARKS)
            self._verdict.check(not is_stray_mark, "T10 no other store gets the mark", name)
            files[name] = sent
            return b""

        await self._ask("writes", name, write)

    async def delete(self, name: str) -> None:
        def delete(files: dict[str, bytes]) -> bytes:
            files.pop(name, None)
            if files is self.objects:
                self.deleted.add(name)
            return b""

        self.on_delete(name)
        await self._ask("deletions", name, delete)

    def _ask(
        self, kind: str, name: str, effect: Callable[[dict[str, bytes]], bytes | OSError]
    ) -> asyncio.Future[bytes]:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, HostLoop), loop
        request = _Request(kind, name, effect, loop, loop.create_future())
        self._verdict.count(f"bucket {kind}")
        troubles = (one for one in self._troubles if one.node in (None, loop.owner))
        trouble = next((one for one in troubles if self._random.random() < one.share), None)
        if trouble is None or trouble.symptom is Symptom.ELSEWHERE:
            self._serve(request, _QUICK_US)
        elif trouble.symptom is Symptom.SLOW:
            self._serve(request, _SLOW_US)
        elif trouble.symptom is Symptom.FAILING:
            self._fail(request)
        else:
            outcome = self._random.choice([self._fail, partial(self._serve, delay_us=_QUICK_US)])
            trouble.hanging.append(partial(outcome, request))
        return request.response

    def _serve(self, request: _Request, delay_us: tuple[int, int]) -> None:
        self._carry_out(request, delay_us, partial(self._respond, request, delay_us))

    def _fail(self, request: _Request) -> None:
        """The caller gets an error, and cannot tell whether its request was carried out, will be, or is lost."""
        delay_us = self._random.choice([None, _QUICK_US, _LATE_US])
        if delay_us is not None:
            self._carry_out(request, delay_us, lambda result: None)
        self._respond(request, _QUICK_US, OSError("simulated: the store has failed"))

    def _carry_out(
        self, request: _Request, delay_us: tuple[int, int], then: Callable[[bytes | OSError], None]
    ) -> None:
        def carry_out() -> None:
            self.pending -= 1
            if request.response.done() or request.loop.is_dead:
                self._verdict.count(f"bucket {request.kind}, late")
            then(request.effect(self._files_for(request)))

        self.pending += 1
        self._scheduler.after(self._random.randint(*delay_us), carry_out)

    def _files_for(self, request: _Request) -> dict[str, bytes]:
        for one in self._troubles:
            if one.symptom is Symptom.ELSEWHERE and one.node in (None, request.loop.owner):
                self._verdict.count(f"bucket {request.kind}, elsewhere")
                return self._elsewhere
        return self._files_like(request.name)

    def _respond(self, request: _Request, delay_us: tuple[int, int], result: bytes | OSError) -> None:
        def deliver() -> None:
            if request.response.done():
                return
            if isinstance(result, OSError):
                request.response.set_exception(result)
            else:
                request.response.set_result(result)

        self._scheduler.after(self._random.randint(*delay_us), partial(request.loop.call_soon, deliver))
