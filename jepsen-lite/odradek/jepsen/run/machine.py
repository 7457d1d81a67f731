"""Determines whether a run is possible on this machine, and which of its faults must be skipped."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from odradek.jepsen.checkers import verdict
from odradek.jepsen.db.capabilities import Capabilities
from odradek.jepsen.nemesis.kinds import KINDS, SICK, Kind, resolve
from odradek.jepsen.nemesis.registry import lacking
from odradek.jepsen.run.options import Options, OptionsError


class CannotRun(OSError):
    """This machine cannot run the cluster; the message says why."""


class Survey(NamedTuple):
    """The fault kinds that a run can use (`able`), and `lines` of text on the capabilities and the skipped faults.

    `loses_answers` says that the workload `idempotent` loses responses, which has the requirements of `acks-dropped`.
    """

    able: Sequence[str]
    capabilities: Sequence[verdict.Capability]
    lines: Sequence[str]
    loses_answers: bool


#: The kinds that need a minimum of nodes, and those that need Odradek.
_NEEDS_NODES = {
    "membership": 3,
    "pause-kill": 2,
    "pause-power-cut": 2,
    "partition-kill": 2,
    "partition-brokers": 2,
}
_ODRADEK_ALONE = frozenset({"membership"})
_WITH_LOST_ANSWERS = "idempotent"
_LOST_ANSWERS = "lost answers of idempotent producers"


def survey(options: Options, found: Capabilities) -> Survey:
    """Find the faults that this machine can run. Raises CannotRun, OptionsError and UnknownKindError."""
    reason = found.unable()
    if reason is not None:
        raise CannotRun(f"this machine cannot run a cluster: {reason}")
    if options.flavour == "kafka" and "kafka" not in found.names:
        raise CannotRun(f"this machine cannot run Apache Kafka: {found.detail('kafka')}")
    unreadable = _unreadable(options)
    kinds = [kind for kind in _asked_for(options) if kind.name not in unreadable]
    lacks = lacking(kinds, found.names)
    able = [kind.name for kind in kinds if kind.name not in lacks and _has_place(kind, options)]
    loses_answers = _WITH_LOST_ANSWERS in options.workloads
    if loses_answers and options.secure:
        loses_answers = False
        unreadable.append(_LOST_ANSWERS)
    if loses_answers and (missing := lacking(resolve(["acks-dropped"]), found.names)):
        loses_answers = False
        lacks = {**lacks, _LOST_ANSWERS: missing["acks-dropped"]}
    lines = found.lines(lacks)
    if unreadable:
        lines.append(f"the proxy cannot read TLS, SKIPPED: {', '.join(unreadable)}")
    left_out = [kind.name for kind in kinds if kind.name not in able and kind.name not in lacks]
    if left_out:
        lines.append(
            f"not possible with {options.nodes} nodes of {options.flavour}, SKIPPED: {', '.join(left_out)}"
        )
    told = [verdict.Capability(one.name, one.present, f"{one.use}: {one.detail}") for one in found.found]
    return Survey(able, told, lines, loses_answers)


def _asked_for(options: Options) -> list[Kind]:
    """Return the kinds of `--nemesis`. A group includes only those for which the run has something to hit.

    Raises OptionsError if another kind was requested by name.
    """
    for name in (*options.nemeses, *options.at_least):
        if name in KINDS and (option := _missing_option(KINDS[name], options)):
            raise OptionsError(f"the fault {name} needs {option}")
    return [kind for kind in resolve(options.nemeses) if not _missing_option(kind, options)]


def _missing_option(kind: Kind, options: Options) -> str | None:
    if kind.hits_process and options.processes == 1:
        return "--processes 2 or more"
    if kind.hits_store and not options.tiers:
        return "--tiers"
    return None


def _unreadable(options: Options) -> list[str]:
    """Return the kinds that TLS rules out. Raises OptionsError if one was requested by name."""
    if not options.secure:
        return []
    for name in (*options.nemeses, *options.at_least):
        if name in KINDS and KINDS[name].reads_frames:
            raise OptionsError(
                f"the fault {name} cannot be used with --secure: the proxy must read Kafka's requests for it, and TLS"
                " hides them"
            )
    return [kind.name for kind in resolve(options.nemeses) if kind.reads_frames]


def _has_place(kind: Kind, options: Options) -> bool:
    if SICK in kind.groups:
        return _can_be_judged(kind, options)
    if options.flavour != "odradek" and kind.name in _ODRADEK_ALONE:
        return False
    if kind.only == "controllers" and options.controllers:
        return options.controllers >= _NEEDS_NODES[kind.name]
    return options.nodes >= _NEEDS_NODES.get(kind.name, 1)


def _can_be_judged(kind: Kind, options: Options) -> bool:
    """Return whether the cluster should survive a sick fault. Kafka does not promise to: it gets one only by name."""
    has_three_replicas = all(len(group) >= 3 for group in options.roles.groups)
    is_named = bool({SICK, kind.name} & {*options.nemeses})
    return has_three_replicas and (options.flavour == "odradek" or is_named)
