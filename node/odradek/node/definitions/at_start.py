"""Loads the definitions of the setting `odradek.definitions` while a node starts.

Every node loads them for itself, after it has been unfenced and before it serves clients. It waits for no other node
to be ready, only for them to join, so nodes that start together cannot block each other. They make the same changes,
each of which may be repeated.

A new cluster starts with the whole file or not at all. Once it is in use, a start stops only for an invalid file, and
for a user whose password would not be the one that admits clients.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from typing import Any, Final

from odradek.common import slices
from odradek.node.config import ConfigError
from odradek.node.definitions.importing import import_definitions
from odradek.node.definitions.once import note_loaded
from odradek.node.definitions.plan import EntryOutcome, ImportOptions, ObstacleCause, Report
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.node.definitions.reading.files import DefinitionsFile, files_at, parse_files
from odradek.node.definitions.sections import Contents, contents_of
from odradek.node.metadata.image import MetadataImage
from odradek.node.node import Node
from odradek.node.requests.api import Route, settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.request_error import RequestError
from odradek.proto.kafka.schema import Message

_JOINING_S: Final = 30.0
_UNFENCING_S: Final = 5.0
_PATIENCE_S: Final = 10.0
_LOOK_S: Final = 0.1
_RETRY_S: Final = 1.0
_USUAL_HOSTS: Final = 3
_NOTES_LOGGED_MAX: Final = 100
_ADVICE: Final = "Change or remove these entries, or start without the definitions"

log = logging.getLogger(__name__)


class StartDefinitions:
    """The definitions that a starting node has yet to load. The constructor and `load` raise ConfigError."""

    def __init__(self, path: str, content: bytes | None = None) -> None:
        """Read the file or folder `path`, unless `content` stands in for it."""
        self._source = f"odradek.definitions={path}" if content is None else "definitions"
        self._is_loaded = asyncio.Event()
        try:
            files = files_at(path) if content is None else [DefinitionsFile(content)]
            self._contents = slices.finish(contents_of(parse_files(files)))
        except UnreadableError as error:
            raise ConfigError(f"{self._source}: {error}") from None

    def held(self, route: Route) -> Route:
        """Return a route whose requests wait for the load.

        Kafka's listeners must be open earlier, for other nodes. But only clients ask for Metadata, and do so first."""

        async def call_later(context: RequestContext, request: Message, version: int) -> Any:
            await self._is_loaded.wait()
            return await settled(route.call(context, request, version))

        def call(context: RequestContext, request: Message, version: int) -> Any:
            return (route.call if self._is_loaded.is_set() else call_later)(context, request, version)

        return route._replace(call=call)

    async def load(self, node: Node) -> None:
        if _is_in_use(node.image):
            report = await self._load_into_used_cluster(node)
        else:
            report = await self._load_into_new_cluster(node)
        self._log(report)
        if report.is_applied or not report.obstacles:
            await self._note_loaded(node, report)
        self._contents = Contents()  # they have passwords, and may be large
        self._is_loaded.set()

    async def _load_into_new_cluster(self, node: Node) -> Report:
        """Load all entries, or raise."""
        report = await self._import(node, ImportOptions(is_at_start=True, is_dry_run=True))
        if not any(item.is_obstacle or item.verdict.change for item in report.items):
            return report
        await _wait_for_brokers(node)
        report = await self._import(node, ImportOptions(is_at_start=True))
        if report.obstacles:
            raise self._refusal(report)
        return report

    async def _load_into_used_cluster(self, node: Node) -> Report:
        """Raise only for a fault of the file. Clients depend on this node, whatever has become of the cluster."""
        options = ImportOptions(is_at_start=True, skips_conflicts=True)
        report = await self._import(node, options, give_up_s=after(_PATIENCE_S))
        if not report.is_applied and not _awaits_cluster(report):
            raise self._refusal(report)
        return report

    async def _import(self, node: Node, options: ImportOptions, give_up_s: float = math.inf) -> Report:
        """Repeat an import for as long as only the silence of the cluster is in its way."""
        while True:
            report = await import_definitions(node, node.router.own, self._contents, options)
            if not _awaits_cluster(report) or after(0) >= give_up_s:
                return report
            log.warning("%s: this node waits for the cluster: %s", self._source, report.obstacles[0])
            await asyncio.sleep(_RETRY_S)

    async def _note_loaded(self, node: Node, report: Report) -> None:
        try:
            await note_loaded(node, report)
        except RequestError as failure:
            text = (
                "%s: the next start would bring back users, ACLs and policies that are removed until then: %s"
            )
            log.warning(text, self._source, failure)

    def _refusal(self, report: Report) -> ConfigError:
        state = "are loaded only in part" if report.is_applied else "are not loaded"
        listed = "".join(f"\n  {item}" for item in report.obstacles)
        return ConfigError(
            f"{self._source}: the definitions {state}, because of these entries:{listed}\n{_ADVICE}"
        )

    def _log(self, report: Report) -> None:
        unmet = [item for item in report.items if item.verdict.is_unmet]
        for item in unmet[:_NOTES_LOGGED_MAX]:
            log.error("%s", item)
        noted = [item for item in report.items if item.verdict.note and not item.verdict.is_unmet]
        for item in noted[:_NOTES_LOGGED_MAX]:
            is_left_out = item.is_obstacle or item.verdict.outcome is EntryOutcome.SKIPPED
            log.log(logging.WARNING if is_left_out else logging.INFO, "%s", item)
        if len(noted) > _NOTES_LOGGED_MAX:
            log.warning("%d entries have notes: `odradek definitions import --dry-run` lists all", len(noted))
        if report.obstacles or unmet:
            text = "%s is not loaded as a whole: %s. Run `odradek definitions import`"
            log.error(text, self._source, report.summary())
        else:
            log.info("%s is loaded: %s", self._source, report.summary())


def _is_in_use(image: MetadataImage) -> bool:
    """A file that blocks leaves a new cluster empty, so it blocks each further start too."""
    of_amqp = image.amqp_exchanges, image.amqp_bindings, image.amqp_policies
    return any((image.topics_by_name, image.sns_topics, *of_amqp))


def _awaits_cluster(report: Report) -> bool:
    return {item.verdict.cause for item in report.obstacles} == {ObstacleCause.UNAVAILABLE}


async def _wait_for_brokers(node: Node) -> None:
    """Give the brokers that start together with this one time to join. Otherwise it would get all new partitions."""
    config = node.config
    voters = max(len((node.remote_quorum or node.quorum).voters), len(config.quorum_bootstrap_servers))
    hosts = voters if config.is_controller else min(voters, _USUAL_HOSTS)

    def have_joined() -> bool:
        brokers = node.image.brokers
        has_hosts = len({one.host_id for one in brokers.values()}) >= hosts
        has_processes = all(one in brokers for one in config.process_ids)
        return has_hosts and has_processes and len(brokers) >= config.default_replication_factor

    def are_unfenced() -> bool:
        return not any(one.fenced for one in node.image.brokers.values())

    if not have_joined():
        log.info("the definitions wait up to %d s for more brokers to join", _JOINING_S)
    await _wait_until(have_joined, _JOINING_S)
    await _wait_until(are_unfenced, _UNFENCING_S)


async def _wait_until(condition: Callable[[], bool], timeout_s: float) -> None:
    for _ in range(round(timeout_s / _LOOK_S)):
        if condition():
            return
        await asyncio.sleep(_LOOK_S)
