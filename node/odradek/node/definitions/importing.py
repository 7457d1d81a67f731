"""Imports definitions: checks every entry, and then makes the changes, unless an entry blocks.

An import is no transaction. One that ends early has made some of its changes, and a repetition makes the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.errors import AmqpError, ReplyCode
from odradek.node.amqp.json_forms import FormError, checked_name
from odradek.node.definitions import unserved
from odradek.node.definitions.native import NativeChecker
from odradek.node.definitions.plan import (
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportOptions,
    ImportScope,
    ObstacleCause,
    Report,
    ReportItem,
    blocking,
    reason_of,
    skipped,
)
from odradek.node.definitions.policies import PolicyChecker
from odradek.node.definitions.reading.child_process import parse_sent
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.node.definitions.sections import AWS_SECTIONS, Contents, Section, contents_of, item_of
from odradek.node.definitions.security.checker import SecurityChecker
from odradek.node.definitions.topology import TopologyChecker
from odradek.node.definitions.vhosts import VhostChecker
from odradek.node.node import Node
from odradek.node.queues.errors import ErrorKind, QueueError
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.names import DEFAULT_VHOST
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.request_error import RequestError

_CHECKS_PER_TURN: Final = 16
_CHANGES_AT_ONCE: Final = 64
"""The controller writes the changes that wait together as one entry of its log."""
_REFUSALS: Final = (FormError, AmqpError, QueueError, RequestError)
_INVALID_ANYWHERE: Final = (ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_TOPIC_EXCEPTION)
_VHOST_SECTIONS: Final = (Section.POLICIES, Section.EXCHANGES, Section.QUEUES, Section.BINDINGS)

_Check = Callable[[FileEntry], Awaitable[EntryVerdict]]


async def import_file(node: Node, context: RequestContext, content: bytes, options: ImportOptions) -> Report:
    """Import a file that a client has sent. Raises UnreadableError."""
    contents = await slices.run(contents_of({"": await parse_sent(content)}))
    if options.vhost is not None:
        source = await slices.run(_only_vhost(contents, options.vhost))
        await slices.run(_move_vhost_entries(contents, source, options.vhost))
    return await import_definitions(node, context, contents, options)


async def import_definitions(
    node: Node, context: RequestContext, contents: Contents, options: ImportOptions
) -> Report:
    """Import with the permissions of `context`."""
    await node.router.catch_up()
    run = _ImportRun(ImportScope(node, context, options, node.image), contents)
    await run.check()
    if not options.is_dry_run and (options.is_partial or not run.report.obstacles):
        await run.apply()
    return run.report


def _only_vhost(contents: Contents, vhost: str) -> Steps[object]:
    """Return the virtual host that the entries name, if any. Refuse to merge several, whose messages would mix."""
    try:
        checked_name(vhost, "the virtual host")
    except FormError as error:
        raise UnreadableError(str(error)) from None
    first = None
    for section in _VHOST_SECTIONS:
        for entry in contents.entries[section]:
            named = entry.fields.get("vhost")
            first = first or named
            if named and named != first:
                raise UnreadableError(
                    f"{entry.place}: the file has several virtual hosts, so import it as a whole"
                )
            yield
    return first


def _move_vhost_entries(contents: Contents, source: object, target: str) -> Steps[None]:
    """Give `target` the metadata of the virtual host whose queues it gets, and leave all others alone."""
    entries = contents.entries[Section.VHOSTS]
    names = yield from slices.collect(entry.fields.get("name") for entry in entries)
    source = source or (target if target in names else DEFAULT_VHOST)
    moved = []
    for entry in entries:
        if entry.fields.get("name") == source:
            moved.append(FileEntry({**entry.fields, "name": target}, entry.place))
        yield
    contents.entries[Section.VHOSTS] = moved


class _ImportRun:
    """One import of a file's contents."""

    def __init__(self, scope: ImportScope, contents: Contents) -> None:
        self._scope = scope
        self._contents = contents
        self._changing: dict[Section, list[ReportItem]] = {section: [] for section in Section}
        self._is_cluster_silent = False
        self.report = Report()

    def _checks(self) -> Mapping[Section, _Check]:
        scope = self._scope
        vhosts = VhostChecker(scope)
        native = NativeChecker(scope)
        topology = TopologyChecker(scope, vhosts, native)
        security = SecurityChecker(scope, self._contents, topology)
        return {
            Section.VHOSTS: vhosts.check,
            Section.GLOBAL_PARAMETERS: unserved.check_global_parameter,
            Section.PARAMETERS: unserved.check_parameter,
            Section.TOPICS: native.check_topic,
            Section.NATIVE_QUEUES: native.check_queue,
            Section.POLICIES: PolicyChecker(scope, self._contents, vhosts).check,
            Section.EXCHANGES: topology.check_exchange,
            Section.QUEUES: topology.check_queue,
            Section.BINDINGS: topology.check_binding,
            Section.USERS: security.check_user,
            Section.TOPIC_PERMISSIONS: security.check_topic_permission,
            Section.PERMISSIONS: security.check_permission,
            **self._aws_checks(),
        }

    def _aws_checks(self) -> Mapping[Section, _Check]:
        if not any(self._contents.entries[section] for section in AWS_SECTIONS):
            return {}
        # A node loads `aws` only when it is used.
        from odradek.node.definitions.aws.queues import SqsChecker
        from odradek.node.definitions.aws.topics import SnsChecker

        queues = SqsChecker(self._scope, self._contents.entries[Section.SQS_QUEUES])
        topics = SnsChecker(self._scope, queues)
        return {Section.SQS_QUEUES: queues.check, Section.SNS_TOPICS: topics.check}

    async def check(self) -> None:
        await slices.run(self._add_strays())
        checks = self._checks()
        for section in Section:
            for index, entry in enumerate(self._contents.entries[section], 1):
                verdict = await self._verdict_on(entry, checks[section])
                item = item_of(section, entry, self._scope.options.vhost, verdict)
                self.report.add(item)
                if verdict.change is not None:
                    self._changing[section].append(item)
                if index % _CHECKS_PER_TURN == 0:
                    await asyncio.sleep(0)

    def _add_strays(self) -> Steps[None]:
        for item in self._contents.strays:
            self.report.add(item)
            yield

    async def _verdict_on(self, entry: FileEntry, check: _Check) -> EntryVerdict:
        if self._is_cluster_silent:  # each further entry would wait as long
            return blocking("not checked, because the cluster does not answer", ObstacleCause.UNAVAILABLE)
        try:
            return await check(entry)
        except _REFUSALS as refusal:
            if self._scope.options.skips_conflicts and _is_conflict(refusal):
                return skipped(reason_of(refusal))
            return blocking(reason_of(refusal), self._note_cause(refusal))

    async def apply(self) -> None:
        self.report.is_applied = True
        for items in filter(None, self._changing.values()):
            waiting = iter(items)
            async with asyncio.TaskGroup() as workers:
                for _ in range(min(len(items), _CHANGES_AT_ONCE)):
                    workers.create_task(self._make_changes(waiting))
            await self._scope.node.router.catch_up()  # the next section may need these changes
        # A restart that changes nothing must not wait for a broker that has just died.
        if any(self._changing.values()) or not self._scope.options.is_at_start:
            await self._spread()

    async def _make_changes(self, waiting: Iterator[ReportItem]) -> None:
        for item in waiting:
            assert item.verdict.change is not None, item
            if self._is_cluster_silent:
                self.report.fail(
                    item, "not tried, because the cluster does not answer", ObstacleCause.UNAVAILABLE
                )
                await asyncio.sleep(0)
                continue
            try:
                await item.verdict.change()
            except _REFUSALS as refusal:
                self.report.fail(item, reason_of(refusal), self._note_cause(refusal))

    async def _spread(self) -> None:
        """Wait until all nodes know the changes, so that the caller may use them at any node."""
        try:
            await self._scope.node.queues.catalog.spread()
        except QueueError as failure:
            self.report.add(
                ReportItem("import", "", "", "at its end", blocking(str(failure), ObstacleCause.UNAVAILABLE))
            )

    def _note_cause(self, refusal: Exception) -> ObstacleCause:
        cause = _cause_of(refusal)
        self._is_cluster_silent |= cause is ObstacleCause.UNAVAILABLE
        return cause


def _is_conflict(refusal: Exception) -> bool:
    """Whether another cluster, or this one at another time, could take the entry."""
    if _cause_of(refusal) is not ObstacleCause.CONTENT:
        return False
    if isinstance(refusal, RequestError):
        return refusal.error not in _INVALID_ANYWHERE
    return isinstance(refusal, ClusterConflictError | QueueError)


def _cause_of(refusal: Exception) -> ObstacleCause:
    if isinstance(refusal, AmqpError):
        causes = {
            ReplyCode.ACCESS_REFUSED: ObstacleCause.PERMISSION,
            ReplyCode.CONNECTION_FORCED: ObstacleCause.UNAVAILABLE,
        }
        return causes.get(refusal.code, ObstacleCause.CONTENT)
    if isinstance(refusal, QueueError) and refusal.kind is ErrorKind.UNAVAILABLE:
        return ObstacleCause.UNAVAILABLE
    if isinstance(refusal, RequestError):
        if refusal.error.name.endswith("AUTHORIZATION_FAILED"):
            return ObstacleCause.PERMISSION
        if refusal.error.retriable and refusal.error is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return ObstacleCause.UNAVAILABLE
    return ObstacleCause.CONTENT
