"""The table of fault kinds: their groups, targets, durations and requirements, and which may overlap.

Source: the list of nemeses of Jepsen (jepsen.nemesis.combined) and what the suites for Redpanda, Bufstream and
NATS use.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

#: How the nodes of a fault are chosen. `leader` and `controller` are found when the fault starts; the plan names a node
#: to hit when there is none. `order` is all nodes in a random order, `half` the smaller half, `some` one or more.
Aim = Literal["one", "leader", "controller", "minority", "half", "some", "all", "order", "none"]

#: The aims that are resolved when the fault starts, and so may hit any node.
FOUND_LATER: Final = frozenset({"leader", "controller"})

#: The group of the faults that `checkers.liveness` judges. Each has a whole cluster to itself for `SICK_HOLD_S`.
SICK: Final = "sick"
SICK_HOLD_S: Final = 30.0


class Kind(NamedTuple):
    """The scheduling rules of one kind of fault.

    `groups`: the first is its family. `hold`: its (min, max) duration in seconds. `needs`: capabilities of the machine.
    `takes`: it stops or starts processes or changes disks, so two such faults must not share a node.
    `damages`: synced data on its nodes is lost or wrong until a full recovery.
    `empties`: its node may return with an empty disk. A voter that has forgotten its votes is as dangerous as two
    lost voters, so no other fault runs until the full recovery.
    `alone`: no other fault runs at the same time.
    `only`: it has an effect only on nodes with this role.
    `reads_frames`: the proxy must parse Kafka's requests, which it cannot do through TLS.
    `hits_process`: it hits one of a node's processes, so the nodes must have several.
    `hits_store`: it hits the store of tiered storage, so the run must have one.
    """

    name: str
    groups: tuple[str, ...]
    aims: tuple[Aim, ...]
    hold: tuple[float, float]
    needs: frozenset[str] = frozenset()
    takes: bool = False
    damages: bool = False
    empties: bool = False
    alone: bool = False
    only: Literal["brokers", "controllers"] | None = None
    reads_frames: bool = False
    hits_process: bool = False
    hits_store: bool = False


class UnknownKindError(ValueError):
    """No kind and no group has that name; the message lists the allowed ones and the nearest."""


_NETWORK = frozenset({"netns", "nft"})
_PROXY = _NETWORK | {"ss-kill"}
_LOOP = frozenset({"loop"})
_FAILING = frozenset({"ext4-shutdown"})
_FREEZING = _LOOP | {"freeze"}
_ONE_OR_FOUND: tuple[Aim, ...] = ("one", "leader", "controller")


def _corrupting(name: str) -> Kind:
    return Kind(name, ("disk", "corruption"), ("one",), (0.2, 5), takes=True, damages=True, empties=True)


def _of_process(name: str, aims: tuple[Aim, ...], hold: tuple[float, float], *, takes: bool) -> Kind:
    return Kind(name, ("process",), aims, hold, takes=takes, only="brokers", hits_process=True)


def _sick(name: str, needs: frozenset[str] = _NETWORK, only: Literal["brokers"] | None = None) -> Kind:
    hold = (SICK_HOLD_S, SICK_HOLD_S)
    return Kind(name, (SICK,), ("leader", "controller"), hold, needs, alone=True, only=only)


KINDS: Final[dict[str, Kind]] = {
    kind.name: kind
    for kind in (
        Kind("kill", ("process",), (*_ONE_OR_FOUND, "minority", "all"), (0.2, 10), takes=True),
        Kind("pause", ("process",), (*_ONE_OR_FOUND, "minority"), (0.1, 15)),
        Kind("pause-kill", ("process", "composite"), ("order",), (1, 8), takes=True),
        _of_process("kill-process", (*_ONE_OR_FOUND, "some"), (1, 3), takes=True),
        _of_process("pause-process", _ONE_OR_FOUND, (0.1, 15), takes=False),
        Kind("partition-one", ("partition",), _ONE_OR_FOUND, (1, 20), _NETWORK),
        Kind("partition-halves", ("partition",), ("half",), (1, 20), _NETWORK),
        Kind("partition-ring", ("partition",), ("order",), (1, 20), _NETWORK),
        Kind("partition-one-way", ("partition",), _ONE_OR_FOUND, (1, 20), _NETWORK),
        Kind(
            "partition-clients", ("partition",), (*_ONE_OR_FOUND, "some"), (1, 20), _NETWORK, only="brokers"
        ),
        Kind("partition-brokers", ("partition",), (*_ONE_OR_FOUND, "half"), (1, 20), _NETWORK),
        Kind("partition-kill", ("power", "composite"), ("order",), (2, 10), _NETWORK | _LOOP, takes=True),
        Kind("link-slow", ("link",), ("some", "leader"), (3, 15), _PROXY),
        Kind("link-lossy", ("link",), ("some", "leader"), (3, 15), _PROXY),
        Kind("link-silent", ("link",), ("some", "leader"), (3, 15), _PROXY),
        Kind(
            "acks-dropped", ("link",), ("some", "leader"), (3, 15), _PROXY, only="brokers", reads_frames=True
        ),
        Kind("request-delayed", ("link",), ("all",), (3, 15), _PROXY, reads_frames=True),
        Kind("connection-reset", ("link",), ("some", "leader"), (2, 10), _PROXY),
        Kind("power-one", ("power",), _ONE_OR_FOUND, (0.2, 5), _LOOP, takes=True),
        Kind("power-all", ("power",), ("all",), (0.2, 3), _LOOP, takes=True),
        Kind("power-rolling", ("power",), ("order",), (0.2, 3), _LOOP, takes=True),
        Kind("pause-power-cut", ("power", "composite"), ("order",), (1, 8), _LOOP, takes=True),
        Kind("fsync-error", ("disk",), ("one",), (1, 8), _FAILING, takes=True, damages=True),
        Kind("slow-disk", ("disk",), _ONE_OR_FOUND, (2, 10), _FREEZING, takes=True),
        Kind("disk-full", ("disk",), ("one",), (2, 8), _LOOP, takes=True),
        _corrupting("bit-flip"),
        _corrupting("zero-sector"),
        _corrupting("truncate"),
        _corrupting("stale-chunk"),
        Kind("lost-disk", ("disk",), ("one",), (0.2, 5), _LOOP, takes=True, damages=True, empties=True),
        Kind("clock-step", ("clock",), ("some",), (1, 15), frozenset({"faketime"})),
        Kind("clock-strobe", ("clock",), ("some",), (2, 10), frozenset({"faketime"})),
        Kind(
            "cpu", ("resource",), ("one", "leader", "controller", "all"), (3, 15), frozenset({"cgroup-cpu"})
        ),
        Kind("membership", ("topology",), ("one",), (3, 10), alone=True, only="controllers"),
        Kind("reassign", ("topology",), ("none",), (2, 10)),
        Kind("leader-move", ("topology",), ("none",), (0.1, 1)),
        Kind("store-away", ("store",), ("none",), (3, 20), hits_store=True),
        Kind("client-crash", ("client",), ("none",), (0.1, 2)),
        Kind("zombie-producer", ("client",), ("none",), (6, 12)),
        _sick("sick-vanished"),
        _sick("sick-isolated"),
        _sick("sick-link"),
        _sick("sick-link-one-way"),
        _sick("sick-port", only="brokers"),
        _sick("sick-disk", _LOOP | {"cgroup-io"}, only="brokers"),
    )
}

#: The weight of each family when a period is drawn, however many kinds it has. Those that find most bugs weigh most.
WEIGHTS: Final = {"process": 3, "partition": 3, "power": 3, "link": 2, "disk": 2}

GROUPS: Final[dict[str, tuple[str, ...]]] = {
    **{
        group: tuple(kind.name for kind in KINDS.values() if group in kind.groups)
        for kind in KINDS.values()
        for group in kind.groups
    },
    "all": tuple(KINDS),
    "default": tuple(KINDS),
}


def resolve(names: Iterable[str]) -> tuple[Kind, ...]:
    """Expand names of kinds and groups into kinds, in table order, ignoring `none`. Raises UnknownKindError."""
    wanted: set[str] = set()
    for name in names:
        if name in KINDS:
            wanted.add(name)
        elif name in GROUPS:
            wanted.update(GROUPS[name])
        elif name != "none":
            raise UnknownKindError(_unknown(name))
    return tuple(kind for kind in KINDS.values() if kind.name in wanted)


def _unknown(name: str) -> str:
    near = difflib.get_close_matches(name, [*KINDS, *GROUPS], 1, 0.5)
    guess = f", did you mean {near[0]}?" if near else ""
    kinds, groups = ", ".join(KINDS), ", ".join(sorted(GROUPS))
    return f"unknown fault {name!r}{guess}; kinds: {kinds}; groups: {groups}"
