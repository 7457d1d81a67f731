"""`odradek doctor`: adds what this machine sees to `fact_finding`'s facts, and prints what `diagnosis` finds."""

from __future__ import annotations

import argparse
import asyncio
import os
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting import target
from odradek.client.cli.connecting.target import open_admin, target_of
from odradek.client.cli.output.printing import say, show
from odradek.client.cli.parsing import CommandParser, argument, completes, leaf
from odradek.client.doctor.diagnosis import diagnose, tls_failure
from odradek.client.doctor.facts import ClockFact, DialedListener, DoctorFinding, Facts
from odradek.client.text.quantities import parse_duration_with_unit_ms
from odradek.common.fsync import sync_descriptor

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.descriptions import Cluster, Listener

DIAL_TIMEOUT_S: Final = 3.0
CALL_TIMEOUT_MS: Final = 6_000
"""Shorter than for other commands, because a call that waits for a disk that hangs never ends."""
_FSYNCS: Final = 50
_FSYNC_BYTES: Final = 4096

_EXAMPLES = """\
  odradek doctor
  odradek doctor --watch 30s -g billing                  watch one group for longer
  odradek doctor --data /var/lib/odradek -o json         also measure a disk of this machine

The command checks nodes and the links between them, controllers, advertised addresses, partitions,
groups, queues, transactions, disks, clocks and security settings. It detects the same problems as
the alert rules that Odradek supplies for the monitoring system Prometheus, and warns about topics
that cannot survive the loss of a node.

At most 200 groups are examined, starting with groups that are rebalancing or have the most lag. Use
--group to choose others.

The exit code is 1 if a finding is critical, 5 if the worst finding is a warning, and otherwise 0."""


def fill(parser: CommandParser) -> None:
    leaf(parser, _doctor, output=True, examples=_EXAMPLES)
    parser.add_argument(
        "--watch", metavar="DURATION", type=argument(parse_duration_with_unit_ms), default=4000,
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
    parser.add_argument("--data", metavar="DIR", help="also measure fsync latency in this local directory")


async def _doctor(options: argparse.Namespace) -> int:
    servers = target_of(options).servers
    from odradek.client.errors import AuthenticationError

    try:
        async with open_admin(options, CALL_TIMEOUT_MS - target.CALL_TIMEOUT_MS) as admin:
            facts = await _collect(admin, servers, options.watch, options.group)
    except AuthenticationError as error:
        if error.reason != "TLS_FAILED":
            raise
        facts = Facts(security=(tls_failure("cluster", error.message),))
    if options.data:
        facts = replace(
            facts, fsync_path=options.data, fsync_ms=tuple(await asyncio.to_thread(probe_fsync, options.data))
        )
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
            "http": [{"node_id": node_id, "access": text} for node_id, text in facts.http_access.items()],
            "looked_at": _looked_at(facts),
        }
        show(options, data, [])
        return
    for one in findings:
        see = one.manual and f"     See {one.manual}\n"
        say(f"{one.severity.upper()}  {one.subject}\n  {one.problem}\n  -> {one.advice}\n{see}")
    for node_id, text in facts.http_access.items():
        say(f"Node {node_id} has {text}.")
    looked_at = [f"{what.replace('_', ' ')} {count}" for what, count in _looked_at(facts).items() if count]
    if facts.fsync_ms:
        looked_at[-1] += f" (median {sorted(facts.fsync_ms)[len(facts.fsync_ms) // 2]:.2f} ms)"
    say(f"{_verdict(findings)}. Looked at: {', '.join(looked_at) or 'TLS'}.")


def _verdict(findings: list[DoctorFinding]) -> str:
    if bad := sum(one.severity != "note" for one in findings):
        return f"Problems: {bad}"
    if any(one.check == "unknown" for one in findings):
        return "Not everything could be checked"
    return "No problems"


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


async def _collect(admin: Admin, servers: str, watch_ms: int, groups: list[str]) -> Facts:
    """Collect the facts about the cluster, and how it looks from here. Raises OdradekError if even GetCluster fails."""
    from odradek.client.doctor.fact_finding import find_facts
    from odradek.client.doctor.survey import survey

    seen = await survey(admin)
    cluster = seen.cluster
    refusals: list[DoctorFinding] = []
    misleading: set[int] = set()
    facts, dialed, clocks = await asyncio.gather(
        find_facts(seen, watch_ms, groups),
        _dial_all(cluster),
        _clocks(admin, cluster, refusals, misleading),
    )
    listeners = tuple(
        replace(one, failure="other cluster") if one.name == "GRPC" and one.node_id in misleading else one
        for one in dialed
    )
    security = (*refusals, *facts.security)
    return replace(
        facts, server=servers.partition(",")[0], listeners=listeners, clocks=clocks, security=security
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
            _, writer = await asyncio.open_connection(host, port)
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


async def _clocks(
    admin: Admin, cluster: Cluster, refusals: list[DoctorFinding], misleading: set[int]
) -> tuple[ClockFact, ...]:
    """Measure the clock offset of each live node. Nodes with which TLS fails are appended to `refusals`, and
    those whose address leads to another cluster are added to `misleading`."""
    from odradek.client.doctor.survey import grpc_address
    from odradek.client.errors import OdradekError

    found = []
    for node in cluster.nodes:
        address = grpc_address(node)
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
            if isinstance(error, OdradekError) and error.reason == "INCONSISTENT_CLUSTER_ID":
                misleading.add(node.node_id)
            # `_dial_all` reports a node that cannot be reached.
            continue
        if answer.time_ms:
            found.append(ClockFact(node.node_id, answer.time_ms - (before + after) / 2, (after - before) / 2))
    return tuple(found)


def probe_fsync(directory: str) -> list[float]:
    """Time some small writes with fsync in a directory, in ms. Raises OSError."""
    path = os.path.join(directory, f".odradek-doctor-{os.getpid()}")
    took = []
    descriptor = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
    try:
        for _ in range(_FSYNCS):
            before = time.perf_counter()
            os.write(descriptor, bytes(_FSYNC_BYTES))
            sync_descriptor(descriptor, data_only=False)
            took.append((time.perf_counter() - before) * 1000)
            if sum(took) > 5000:
                break
    finally:
        os.close(descriptor)
        os.unlink(path)
    return took
