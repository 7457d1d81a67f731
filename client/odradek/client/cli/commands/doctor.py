"""`odradek doctor`: collects facts from the cluster and this machine, and prints the findings of `diagnosis`.

The checks are independent: one that fails becomes a note, and the others continue."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, TypeVar

from odradek.client.cli import exits
from odradek.client.cli.diagnosis import (
    CERTIFICATE_ALERT,
    ClockFact,
    DialedListener,
    DoctorFinding,
    Facts,
    GroupSample,
    LagFact,
    LogDirFact,
    NodeFact,
    StorageFact,
    VoterFact,
    diagnose,
    tls_failure,
)
from odradek.client.cli.main import (
    CommandParser,
    completes,
    leaf,
    open_admin,
    period_ms,
    say,
    show,
    target_of,
)
from odradek.client.cli.placement import partition_facts

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.descriptions import Cluster, Listener, NodeStatus
    from odradek.client.queue_descriptions import Queue

T = TypeVar("T")

DIAL_TIMEOUT_S: Final = 3.0
SAMPLE_PERIOD_S: Final = 0.5
_SECURITY_FINDINGS: Final = "odradek.security.findings"
_WHY_NOT_COMPILED: Final = "odradek.why.not.compiled"
_STORAGE_PROBLEMS: Final = "odradek.storage.problems"
_MAX_GROUPS: Final = 200
_CALLS_AT_ONCE: Final = 16
_FSYNCS: Final = 50
_FSYNC_BYTES: Final = 4096

_EXAMPLES = """\
  odradek doctor
  odradek doctor --watch 30s -g billing                  watch one group for longer
  odradek doctor --data /var/lib/odradek -o json         also measure a disk of this machine
doctor exits with 0 without findings or with notes only, 5 if the worst finding is a warning, and 1 if it is critical"""


def fill(parser: CommandParser) -> None:
    leaf(parser, _doctor, output=True, examples=_EXAMPLES)
    parser.add_argument(
        "--watch", metavar="DURATION", type=period_ms, default=4000,
        help="how long to watch groups for repeated rebalances; default: 4s",
    )  # fmt: skip
    completes(
        parser.add_argument(
            "-g",
            "--group",
            metavar="GROUP",
            action="append",
            default=[],
            help="watch only this group; repeatable; default: all",
        ),
        "group",
    )
    parser.add_argument(
        "--data", metavar="DIR", help="also measure the fsync time of this directory of this machine"
    )


async def _doctor(options: argparse.Namespace) -> int:
    servers = target_of(options).servers
    from odradek.client.errors import AuthenticationError

    try:
        async with open_admin(options) as admin:
            facts = await collect(admin, servers, options.watch, options.group)
    except AuthenticationError as error:
        if error.reason != "TLS_FAILED":
            raise
        facts = Facts(security=(tls_failure("cluster", error.message),))
    if options.data:
        facts = replace(facts, fsync_path=options.data, fsync_ms=tuple(probe_fsync(options.data)))
    findings = diagnose(facts)
    _print(options, facts, findings)
    return exit_code(findings)


def exit_code(findings: list[DoctorFinding]) -> int:
    """Return the exit code for the most severe finding."""
    severities = {finding.severity for finding in findings}
    if "critical" in severities:
        return exits.FAILED
    return exits.PARTLY if "warning" in severities else exits.OK


def _print(options: argparse.Namespace, facts: Facts, findings: list[DoctorFinding]) -> None:
    if options.output != "table":
        data: dict[str, Any] = {
            "worst": findings[0].severity if findings else "ok",
            "findings": [
                {
                    "severity": one.severity,
                    "check": one.check,
                    "subject": one.subject,
                    "problem": one.problem,
                    "advice": one.advice,
                    "alert": one.alert or None,
                }
                for one in findings
            ],
            "looked_at": _looked_at(facts),
        }
        show(options, data, [])
        return
    for one in findings:
        see = one.manual and f"     See {one.manual}\n"
        say(f"{one.severity.upper()}  {one.subject}\n  {one.problem}\n  -> {one.advice}\n{see}")
    looked_at = [f"{what.replace('_', ' ')} {count}" for what, count in _looked_at(facts).items() if count]
    if facts.fsync_ms:
        looked_at[-1] += f" (median {sorted(facts.fsync_ms)[len(facts.fsync_ms) // 2]:.2f} ms)"
    bad = sum(one.severity != "note" for one in findings)
    say(f"{f'Problems: {bad}' if bad else 'No problems'}. Looked at: {', '.join(looked_at) or 'TLS'}.")


def _looked_at(facts: Facts) -> dict[str, int]:
    return {
        "nodes": len(facts.nodes),
        "compiled_cores": list(facts.why_not_compiled.values()).count(""),
        "listeners": len(facts.listeners),
        "partitions": len(facts.partitions),
        "voters": len(facts.voters or ()),
        "groups": len({sample.group_id for sample in facts.groups}),
        "queues": len(facts.queues),
        "log_directories": len(facts.log_dirs),
        "clocks": len(facts.clocks),
        "fsyncs": len(facts.fsync_ms),
    }


async def collect(admin: Admin, servers: str, watch_ms: int, groups: list[str]) -> Facts:
    """Collect all facts about the cluster. Raises OdradekError if even GetCluster fails."""
    cluster = await admin.get_cluster()
    unknown: list[str] = []

    async def asked(what: str, question: Awaitable[T], otherwise: T) -> T:
        from odradek.client.errors import OdradekError

        try:
            return await question
        except OdradekError as error:
            unknown.append(f"Could not look at {what}: {error.message or error.reason}.")
            return otherwise

    refusals: list[DoctorFinding] = []
    (listeners, clocks), partitions, voters, log_dirs, samples, queues = await asyncio.gather(
        asyncio.gather(_dial_all(cluster), _clocks(admin, cluster, refusals)),
        asked("the partitions", partition_facts(admin), ()),
        asked("the quorum", _voters(admin), ()),
        asked("the log directories", _log_dirs(admin, cluster, unknown), ()),
        asked("the groups", _watch_groups(admin, watch_ms, groups), ()),
        asked("the queues", _queues(admin), ()),
    )
    running = {node.node_id for node in cluster.nodes if node.alive}
    running |= {voter.node_id for voter in voters or () if voter.current}
    # At the same time, because each call to a node that hangs lasts until its timeout.
    security, cores, storage, lags, statuses, restoring = await asyncio.gather(
        asyncio.gather(
            *(asked(f"the security of node {one}", _security(admin, one), []) for one in sorted(running))
        ),
        asyncio.gather(*(_report(admin, one, _WHY_NOT_COMPILED) for one in running)),
        asyncio.gather(*(_storage(admin, one) for one in sorted(running))),
        asked("the lag of the groups", _lags(admin, samples), ()),
        asked("the settings of the controllers", _statuses(admin), ()),
        asked("the settings of the topics", _restoring(admin, {one.topic for one in partitions}), ()),
    )
    return Facts(
        server=servers.partition(",")[0],
        controller_id=cluster.controller_id,
        nodes=tuple(NodeFact(node.node_id, node.alive, node.same_host_ids) for node in cluster.nodes),
        listeners=listeners,
        partitions=partitions,
        voters=voters,
        statuses=statuses,
        restoring=restoring,
        groups=samples,
        watched_ms=watch_ms,
        lags=lags,
        queues=queues,
        log_dirs=log_dirs,
        storage=tuple(filter(None, storage)),
        clocks=clocks,
        why_not_compiled={node_id: why for node_id, why in zip(running, cores) if why is not None},
        security=tuple(chain(refusals, *security)),
        unknown=tuple(unknown),
    )


async def _dial_all(cluster: Cluster) -> tuple[DialedListener, ...]:
    dialed = [_dial(node.node_id, listener) for node in cluster.nodes for listener in node.listeners]
    return tuple(await asyncio.gather(*dialed))


async def _dial(node_id: int, listener: Listener) -> DialedListener:
    failure = await dial(listener.host, listener.port)
    return DialedListener(node_id, listener.name, listener.host, listener.port, failure)


async def dial(host: str, port: int) -> str | None:
    """Connect to an address, and return the reason of a failure, or None."""
    import socket

    try:
        async with asyncio.timeout(DIAL_TIMEOUT_S):
            _, writer = await asyncio.open_connection(host.strip("[]"), port)
    except TimeoutError:
        return "timeout"
    except socket.gaierror:
        return "unresolved"
    except ConnectionRefusedError:
        return "refused"
    except OSError as error:
        return error.strerror or str(error)
    writer.close()
    return None


async def _clocks(admin: Admin, cluster: Cluster, refusals: list[DoctorFinding]) -> tuple[ClockFact, ...]:
    """Measure the clock offset of each live node. Nodes with which TLS fails are appended to `refusals`."""
    from odradek.client.errors import OdradekError

    found = []
    for node in cluster.nodes:
        address = next((f"{one.host}:{one.port}" for one in node.listeners if one.name == "GRPC"), None)
        if address is None or not node.alive:
            continue
        try:
            async with asyncio.timeout(DIAL_TIMEOUT_S):
                # The first call also opens the connection, so only the second one is timed.
                await admin.get_cluster(address)
                before = time.time() * 1000
                answer = await admin.get_cluster(address)
                after = time.time() * 1000
        except (OdradekError, TimeoutError) as error:
            if isinstance(error, OdradekError) and error.reason == "TLS_FAILED":
                refusals.append(tls_failure(f"node {node.node_id} GRPC", error.message))
            # `_dial_all` reports a node that cannot be reached.
            continue
        if answer.time_ms:
            found.append(ClockFact(node.node_id, answer.time_ms - (before + after) / 2, (after - before) / 2))
    return tuple(found)


async def _security(admin: Admin, node_id: int) -> list[DoctorFinding]:
    """Fetch a node's own security findings. Only the node knows all its listeners and certificates."""
    from odradek.client.descriptions import ConfigResource

    return [
        DoctorFinding(
            one["severity"],
            one["check"],
            f"node {node_id} {one['subject']}",
            one["problem"],
            one["advice"],
            CERTIFICATE_ALERT if one["check"] == "certificate" else "",
        )
        async for config in admin.list_configs(ConfigResource.node(node_id), [_SECURITY_FINDINGS])
        for one in json.loads(config.value or "[]")
    ]


async def _report(admin: Admin, node_id: int, name: str) -> str | None:
    """Read what a node reports as a setting. None if its release has no such report, or it does not answer."""
    from odradek.client.descriptions import ConfigResource
    from odradek.client.errors import OdradekError

    with suppress(OdradekError):  # `_security` has met the same error, and the user is told of it
        async for config in admin.list_configs(ConfigResource.node(node_id), [name]):
            return config.value or ""
    return None


async def _storage(admin: Admin, node_id: int) -> StorageFact | None:
    found = json.loads(await _report(admin, node_id, _STORAGE_PROBLEMS) or "{}")
    return StorageFact(node_id, found["unwritable"], found["uncompacted"]) if found else None


async def _lags(admin: Admin, samples: Iterable[GroupSample]) -> tuple[LagFact, ...]:
    """Look up how far behind the watched groups are in each of their topics."""

    async def look_up(name: str) -> list[LagFact]:
        topics = defaultdict(list)
        async for one in admin.list_group_offsets(name, include_lag_ms=True):
            topics[one.topic].append(one)
        return [
            LagFact(name, topic, sum(one.lag or 0 for one in some), max(one.lag_ms or 0 for one in some))
            for topic, some in topics.items()
        ]

    names = sorted({one.group_id for one in samples if one.type != "share"})
    return tuple(chain(*await _for_each(names, look_up)))


async def _queues(admin: Admin) -> tuple[Queue, ...]:
    return tuple(await _for_each([name async for name in admin.list_queues()], admin.describe_queue))


async def _for_each(names: Sequence[str], look_up: Callable[[str], Awaitable[T]]) -> list[T]:
    """Look up groups or topics, a few at a time, and leave out those that were deleted meanwhile."""
    from odradek.client.errors import UnknownGroupError, UnknownTopicError

    found = []
    for first in range(0, len(names), _CALLS_AT_ONCE):
        some = map(look_up, names[first : first + _CALLS_AT_ONCE])
        for one in await asyncio.gather(*some, return_exceptions=True):
            if not isinstance(one, BaseException):
                found.append(one)
            elif not isinstance(one, UnknownGroupError | UnknownTopicError):
                raise one
    return found


async def _voters(admin: Admin) -> tuple[VoterFact, ...] | None:
    from odradek.client.errors import CallTimeoutError, NodeUnavailableError

    try:
        quorum = await admin.get_quorum()
    except (NodeUnavailableError, CallTimeoutError):
        return None
    return tuple(VoterFact(one.node_id, one.last_heard_ms, one.current) for one in quorum.voters)


async def _statuses(admin: Admin) -> tuple[NodeStatus, ...]:
    return tuple(await admin.list_nodes())


async def _restoring(admin: Admin, names: set[str]) -> tuple[str, ...]:
    from odradek.client.backup.settings import RESTORE_ID

    topics = await _for_each(sorted(names), admin.get_topic)
    return tuple(sorted(one.name for one in topics if RESTORE_ID in one.configs))


async def _log_dirs(admin: Admin, cluster: Cluster, unknown: list[str]) -> tuple[LogDirFact, ...]:
    from odradek.client.errors import OdradekError

    found = []
    for node in cluster.nodes:
        if not node.alive:
            continue
        try:
            async for one in admin.list_log_dirs(node.node_id):
                error = "" if one.error is None else str(one.error)
                found.append(LogDirFact(node.node_id, one.path, one.total_bytes, one.usable_bytes, error))
        except OdradekError as failed:
            unknown.append(
                f"Could not look at the disks of node {node.node_id}: {failed.message or failed.reason}."
            )
    return tuple(found)


async def _watch_groups(admin: Admin, watch_ms: int, only: list[str]) -> tuple[GroupSample, ...]:
    """Sample the state and members of groups repeatedly for `watch_ms`."""
    from odradek.client.errors import OdradekError

    loop = asyncio.get_running_loop()
    deadline = loop.time() + watch_ms / 1000
    names = only or [
        group.group_id
        async for group in admin.list_groups()
        if group.protocol_type in ("consumer", "share", "streams", "")
    ]
    samples: list[GroupSample] = []
    while names:
        for name in names[:_MAX_GROUPS]:
            try:
                group = await admin.get_group(name)
            except OdradekError as error:
                # A group that is not classic is hidden from those who may not describe all of its topics.
                if only or error.reason not in ("GROUP_ID_NOT_FOUND", "TOPIC_AUTHORIZATION_FAILED"):
                    raise
                continue
            members = frozenset(member.member_id for member in group.members)
            sample = GroupSample(name, group.state, members, group.generation, group.type)
            if group.rebalances and (last := group.rebalances[-1]).is_in_progress and last.waited_for:
                waited_for = f"{last.waited_for} ({last.waited_client})"
                sample = replace(sample, waited_for=waited_for, waited_ms=last.waited_ms)
            samples.append(sample)
        if loop.time() + SAMPLE_PERIOD_S >= deadline:
            break
        await asyncio.sleep(SAMPLE_PERIOD_S)
    return tuple(samples)


def probe_fsync(directory: str) -> list[float]:
    """Time some small writes with fsync in a directory, in ms. Raises OSError."""
    path = os.path.join(directory, f".odradek-doctor-{os.getpid()}")
    took = []
    descriptor = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
    try:
        for _ in range(_FSYNCS):
            before = time.perf_counter()
            os.write(descriptor, bytes(_FSYNC_BYTES))
            os.fsync(descriptor)
            took.append((time.perf_counter() - before) * 1000)
            if sum(took) > 5000:
                break
    finally:
        os.close(descriptor)
        os.unlink(path)
    return took
