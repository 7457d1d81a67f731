"""Sets up the proxy and libfaketime before the nodes start, if the run needs them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.network import entering, run_in
from odradek.jepsen.db.store import Store
from odradek.jepsen.nemesis import clocks, links
from odradek.jepsen.nemesis.diversions import Diversions
from odradek.jepsen.nemesis.kinds import GROUPS
from odradek.jepsen.nemesis.registry import Scene, build
from odradek.jepsen.nemesis.schedule import Step
from odradek.jepsen.ports import Nemesis
from odradek.jepsen.proxy.controller import Proxy
from odradek.jepsen.workloads.processes import Workers

#: A function that builds the fault of a step, given the run's workers and keys.
Build = Callable[[Step, Workers, Sequence[str]], Nemesis]


class Prepared(NamedTuple):
    """The functions that `prepared` gives a run: one builds faults, the other stops dropping responses.

    `end_of_losses` returns the number dropped, or None if none had to be. It raises ExceptionGroup if healing fails.
    """

    build: Build
    end_of_losses: Callable[[], int | None]


#: With `loses_answers`, one in this many Produce responses is dropped throughout the run.
_ANSWERS_LOST_EVERY = 15


@contextlib.contextmanager
def prepared(
    cluster: ServerCluster, steps: Sequence[Step], seed: int, store: Store, *, loses_answers: bool
) -> Iterator[Prepared]:
    """Prepare the clocks and the proxy for a plan, before the nodes start. Stop the proxy on exit."""
    kinds = {step.name for step in steps}
    clocks.prepare(cluster, kinds)
    with _diversions(cluster, loses_answers or bool(kinds & set(GROUPS["link"]))) as diversions:
        standing = None
        if diversions is not None and loses_answers:
            standing = links.standing_retries(cluster, diversions, _ANSWERS_LOST_EVERY, seed)

        def made(step: Step, workers: Workers, keys: Sequence[str]) -> Nemesis:
            return build(step, Scene(cluster, keys, workers, diversions, store=store))

        yield Prepared(made, lambda: None if standing is None else standing.stop().get("answers_dropped", 0))


@contextlib.contextmanager
def _diversions(cluster: ServerCluster, needed: bool) -> Iterator[Diversions | None]:
    if not needed:
        yield None
        return
    proxy = Proxy(cluster.proxy.address, entering(cluster.proxy.namespace, []))
    try:
        yield Diversions(cluster, proxy, run_in)
    finally:
        proxy.stop()
