"""Checks that a node lets go of what has ended, and that its objects, timers and files level off.

A weekly restart hides a leak from any comparison of weeks. So an old process is compared with a young one too, and no
process may hold the name of anything that is gone. A reference cycle of old objects is a leak as well, because a real
node does not collect those (`runtime/garbage`).
"""

import gc
import logging
import re
from collections import Counter, deque
from importlib import import_module
from types import CodeType, FunctionType, ModuleType

from tests.sim.bucket import SimulatedBucket
from tests.sim.cluster import Cluster, Node
from tests.sim.disk import SimDisk
from tests.sim.loop import HostLoop, Scheduler
from tests.sim.month.expiry import names_in
from tests.sim.month.rounds import DAY, RESTART, WEEK
from tests.sim.network import Machine, Network
from tests.sim.simulation import Simulation
from tests.sim.streams import SimTransport

_OUTSIDE = (type, ModuleType, CodeType, logging.Logger, int, float, type(None))
_OUTSIDE += (Simulation, Cluster, Node, SimDisk, HostLoop, Scheduler, Machine, Network, SimTransport)
_OUTSIDE += (SimulatedBucket,)
_CONTAINERS = (dict, list, set, deque, tuple, frozenset)
_CACHE_LIMITS = {
    "node.coordinator.runtime._DELETED_TOPICS_KEPT": 2,
    "node.groups.pending.ENDED_MAX": 3,
    "node.metadata.delta.INTERNED_PARTITIONS_MAX": 8,
    "node.quorum.feed.RECENT_BYTES_MAX": 500,
    "node.requests.request_order.SUBJECTS_MAX": 10,
    "storage.directory.queue_pages._CACHED_PAGES": 2,
}
"""These tables forget only when they are full. They are made so small that this month's traffic fills them."""
_KEEP_NAMES = (
    "CoordinatorRuntime",  # the last deleted topics
    "FetchPartition",  # the fetch sessions that wait for their eviction, as in Kafka
    "Pages.RunFile",  # the pages that were read last
    "SessionRoute",  # the group of a connection's last request
    "TopologyMethods",  # the queue that an AMQP channel has declared last
    "ClientTopology",  # the last few exclusive queues of an AMQP connection
)
"""The holders that may keep a limited number of old names."""
_GROWS = "items in LeaderEpochCache"
"""As in Kafka, a compacted log has an entry for each leader that ever wrote to it."""
_NOISE = 20


def _grows(week):
    """Whether a count rose with each working day from one restart to the next, or more than doubled."""
    thursday, friday, saturday, _, monday, tuesday, wednesday = week
    is_steady = thursday < friday < saturday <= monday < tuesday < wednesday
    return is_steady or min(tuesday, wednesday) > 2 * thursday + _NOISE


def _is_ours(one):
    return str(type(one).__module__).startswith("odradek.")


def objects_of(node):
    """All that a node's process reaches, each with the names of our classes on the way to it."""
    loop = node.machine.loop
    roots = [node.broker, *loop.tasks, *loop.scheduler.timers(loop)]
    found, seen = [(root, ("the loop",)) for root in roots], set(map(id, roots))
    for one, holder in found:
        if type(one) is FunctionType:
            parts = [one.__closure__, one.__defaults__]
        else:  # the collector skips keys that are strings
            parts = [*one, *one.values()] if type(one) is dict else gc.get_referents(one)
        way = (*holder, type(one).__name__) if _is_ours(one) else holder
        for part in parts:
            if id(part) not in seen and not isinstance(part, _OUTSIDE):
                seen.add(id(part))
                found.append((part, way))
    return found


class Memory:
    """A context manager that runs the garbage collector as a real node does, and takes the counts."""

    def __init__(self, month):
        self._month = month
        self._counts = {}
        self._ended = []

    def __enter__(self):
        for path, limit in _CACHE_LIMITS.items():
            module, _, name = path.rpartition(".")
            self._month.patches.setattr(import_module(f"odradek.{module}"), name, limit)
        gc.disable()
        return self

    def __exit__(self, *_):
        gc.unfreeze()
        gc.enable()

    def age(self):
        """Collect the cycles that began and ended in this round, and freeze the rest."""
        for node in self._month.cluster.nodes:
            node.machine.loop.drop_ended_tasks()
        gc.collect()
        gc.freeze()

    def keep(self, node):
        """Keep the objects of a process that is about to stop, because its cycles end with it."""
        self._ended.append([one for one, _ in objects_of(node)])

    def check_cycles(self):
        self.age()
        gc.unfreeze()
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        gc.set_debug(0)
        leaked = Counter(type(one).__name__ for one in gc.garbage if _is_ours(one))
        gc.garbage.clear()
        self._month.verdict.check(not leaked, "M5 what ends leaves no reference cycle", dict(leaked))

    def check(self):
        """Look for the names of what is gone, and take this day's counts."""
        month, counts = self._month, Counter()
        overdue, held = month.lifetimes.overdue(), {}
        self.age()
        for node in month.cluster.nodes:
            for one, holder in objects_of(node):
                if type(one) is str or type(one) is bytes:
                    names = names_in(one) if type(one) is str else [one]
                    if not overdue.isdisjoint(names) and not ".".join(holder).endswith(_KEEP_NAMES):
                        held[".".join(holder[-6:])] = one[:40]
                elif _is_ours(one):
                    counts[type(one).__name__] += 1
                elif isinstance(one, _CONTAINERS):
                    counts[f"items in {holder[-1]}"] += len(one)
            counts["timers"] += len(month.scheduler.timers(node.machine.loop))
            counts["tasks"] += len(node.machine.loop.tasks)
            counts["connections"] += len(node.machine.transports)
            for path in node.disk.files():
                kind = re.sub(r"[0-9a-f]{8,}|\d+", "", path.rpartition("/")[2])
                counts[f"files {kind}"] += 1
                counts[f"KiB in files {kind}"] += node.disk.size(path) / 1024
        month.verdict.check(not held, "M4 a node forgets what is gone", held)
        self._counts[month.now // DAY] = counts

    def check_levels(self):
        """Compare the daily counts of the weeks from one restart to the next.

        In the first week nothing has expired yet, and it takes three more to tell growth from chance."""
        days = [counts for day, counts in self._counts.items() if day > (WEEK + RESTART) // DAY]
        weeks = [days[at : at + 7] for at in range(0, len(days) - 6, 7)]
        for kind in days[-1] if len(weeks) >= 3 else ():
            rows = [[round(day[kind]) for day in week] for week in weeks]
            has_grown = min(rows[-1]) > 1.25 * max(rows[0]) + _NOISE  # steady growth makes it 1.5
            is_level = not has_grown and not all(map(_grows, rows))
            self._month.verdict.check(is_level or kind == _GROWS, "M6 counts level off", kind, rows)
            self._month.verdict.count("counts that level off")
