"""Asks a cluster for the facts that `diagnosis` judges, for `odradek doctor` and for the console.

The checks are independent: one that fails becomes a note, and the others continue. They run at the same time, because
each call to a node that hangs lasts until its timeout. The console runs them on a node's event loop, so nothing here
works for long without a pause.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Final, TypeVar

from odradek.client.admin import Admin
from odradek.client.admin.queue_listing import listed_queues
from odradek.client.descriptions import (
    Cluster,
    ConfigResource,
    Group,
    LogDir,
    NodeCondition,
    QuorumProbe,
    QuorumVoter,
    Topic,
)
from odradek.client.doctor.diagnosis import CERTIFICATE_ALERT, RECENT_MS, VOTER_SILENT_MS
from odradek.client.doctor.facts import DoctorFinding, Facts, GroupSample, LagFact, PartitionFact, StorageFact
from odradek.client.doctor.placement import all_of, partition_facts
from odradek.client.doctor.queue_rules import NEWS_MS
from odradek.client.doctor.survey import NodeSurvey, all_conditions
from odradek.client.errors import (
    CallTimeoutError,
    NodeUnavailableError,
    OdradekError,
    UnknownGroupError,
    UnknownTopicError,
)
from odradek.client.filling.restore_id import RESTORE_ID, Follower, followed_topic, is_migrating
from odradek.client.queue_descriptions import Queue
from odradek.client.records import Position
from odradek.common.slices import Steps, collect, run
from odradek.proto.progress_notes import REPORT, ProgressReport
from odradek.proto.standby import STAGING_TOPIC
from odradek.v1.log_service_pb2 import ListOffsetsRequest
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED

T = TypeVar("T")

SAMPLE_PERIOD_S: Final = 0.5
MAX_GROUPS: Final = 200
_SECURITY_FINDINGS: Final = "odradek.security.findings"
_WHY_NOT_COMPILED: Final = "odradek.why.not.compiled"
_STORAGE_PROBLEMS: Final = "odradek.storage.problems"
_HTTP_ACCESS: Final = "odradek.http.access"
_CALLS_AT_ONCE: Final = 16
_PROBES: Final = 3
"""The quorum is probed several times, because a coordinator shard is briefly leaderless when its leader changes."""
_PROBE_PAUSE_S: Final = 0.25
_LETTER_SUFFIX: Final = ".dlq"
"""That of `patterns/worker/dead_letters`."""
_UNFINISHED: Final = ("ongoing", "prepare_commit", "prepare_abort")


async def find_facts(seen: NodeSurvey, watch_ms: int = 0, groups: Sequence[str] = ()) -> Facts:
    """Collect all that the cluster tells of itself. `groups`, or else all groups, are watched for `watch_ms`."""
    finder = _FactFinder(seen)
    await asyncio.gather(
        *(finder.of_broker(node.node_id) for node in seen.cluster.nodes if node.alive),
        finder.of_voters(),
        finder.of_shards(),
        finder.of_roles(),
        finder.of_topics(),
        finder.of_tiers(),
        finder.of_default_replicas(),
        finder.of_groups(watch_ms, groups),
        finder.of_queues(),
        finder.of_transactions(),
        finder.of_progress(),
    )
    return finder.facts()


def cluster_facts(cluster: Cluster, conditions: tuple[NodeCondition, ...]) -> Facts:
    return Facts(
        now_ms=cluster.time_ms,
        answered_by=cluster.answered_by,
        controller_id=cluster.controller_id,
        nodes=cluster.nodes,
        conditions=conditions,
    )


async def find_disk_facts(admin: Admin, node_id: int, *, is_broker: bool) -> Facts:
    """Collect the state of one node's disks, which needs Describe on the cluster. Raises OdradekError."""
    storage = _storage_in(node_id, await _read_report(admin, node_id, _STORAGE_PROBLEMS))
    log_dirs = await all_of(admin.list_log_dirs(node_id, omit_partitions=True)) if is_broker else []
    return Facts(
        log_dirs=tuple((node_id, one) for one in log_dirs),
        storage=() if storage is None else (storage,),
    )


async def find_security_facts(admin: Admin, node_id: int) -> Facts:
    """Collect one node's security findings, which needs DescribeConfigs on the cluster. Raises OdradekError."""
    return Facts(security=tuple(await _security(admin, node_id)))


async def probe_quorum(admin: Admin) -> QuorumProbe:
    """Probe the voters, and again while all of them answer but a Raft group lacks its leader or has a voter behind."""
    probe = await admin.probe_quorum()
    for _ in range(_PROBES - 1):
        if probe.unreachable_voters or _is_settled(probe):
            break
        await asyncio.sleep(_PROBE_PAUSE_S)
        probe = await admin.probe_quorum()
    return probe


def _is_settled(probe: QuorumProbe) -> bool:
    shards = (one.leader_id >= 0 and set(one.current_voters) == set(one.voters) for one in probe.shards)
    return all(one.current for one in probe.quorum.voters) and all(shards)


class _FactFinder:
    """The facts of one run, which each `of_` method adds to."""

    def __init__(self, seen: NodeSurvey) -> None:
        self._admin = seen.admin
        self._cluster = seen.cluster
        self._facts = cluster_facts(seen.cluster, seen.conditions)
        self._log_dirs: list[tuple[int, LogDir]] = []
        self._storage: list[StorageFact] = []
        self._security: dict[int, list[DoctorFinding]] = {}
        self._why_not_compiled: dict[int, str] = {}
        self._http_access: dict[int, str] = {}
        self._unknown: list[str] = []

    def facts(self) -> Facts:
        """Return the facts in an order that does not depend on which node answered first."""
        return replace(
            self._facts,
            log_dirs=tuple(sorted(self._log_dirs, key=lambda pair: pair[0])),
            storage=tuple(sorted(self._storage, key=lambda one: one.node_id)),
            security=tuple(chain(*(self._security[one] for one in sorted(self._security)))),
            why_not_compiled=self._why_not_compiled,
            http_access=dict(sorted(self._http_access.items())),
            unknown=tuple(sorted(self._unknown)),
        )

    async def _asked(self, what: str, question: Awaitable[T], otherwise: T) -> T:
        try:
            return await question
        except OdradekError as error:
            self._unknown.append(f"Could not look at {what}: {error.message or error.reason}.")
            return otherwise

    async def of_broker(self, node_id: int) -> None:
        listing = all_of(self._admin.list_log_dirs(node_id, omit_partitions=True))
        log_dirs, _ = await asyncio.gather(
            self._asked(f"the disks of node {node_id}", listing, []), self._of_node(node_id)
        )
        self._log_dirs += [(node_id, log_dir) for log_dir in log_dirs]

    async def _of_node(self, node_id: int) -> None:
        self._security[node_id], why, of_storage, http_access = await asyncio.gather(
            self._asked(f"the security of node {node_id}", _security(self._admin, node_id), []),
            _report(self._admin, node_id, _WHY_NOT_COMPILED),
            _report(self._admin, node_id, _STORAGE_PROBLEMS),
            _report(self._admin, node_id, _HTTP_ACCESS),
        )
        if http_access:
            self._http_access[node_id] = http_access
        if why is not None:
            self._why_not_compiled[node_id] = why
        if (storage := _storage_in(node_id, of_storage)) is not None:
            self._storage.append(storage)

    async def of_voters(self) -> None:
        voters = await self._asked("the quorum", _voters(self._admin), ())
        self._facts = replace(self._facts, voters=voters)
        brokers = {node.node_id for node in self._cluster.nodes if node.alive}
        # A voter whose disk takes no writes is not current, but the leader hears it.
        heard = (one.node_id for one in voters or () if 0 <= one.last_heard_ms <= VOTER_SILENT_MS)
        await asyncio.gather(*(self._of_node(one) for one in heard if one not in brokers))

    async def of_shards(self) -> None:
        with suppress(OdradekError):  # `of_voters` meets the same error, and the user is told of it
            probe = await probe_quorum(self._admin)
            if probe.quorum.leader_id >= 0:
                leaderless = tuple(one.shard for one in probe.shards if one.leader_id < 0)
                self._facts = replace(self._facts, leaderless_shards=leaderless)

    async def of_roles(self) -> None:
        statuses = await self._asked("the settings and links of the nodes", self._admin.list_nodes(), [])
        conditions = all_conditions(self._facts.conditions, statuses)
        self._facts = replace(self._facts, statuses=tuple(statuses), conditions=conditions)

    async def of_topics(self) -> None:
        partitions, hidden = await self._asked("the partitions", _partitions(self._admin), ((), []))
        migrating = tuple(one.name for one in hidden if is_migrating(one.configs))
        copies = (one for one in hidden if one.name != STAGING_TOPIC)
        promoting = tuple(one.name for one in copies if followed_topic(one.configs, Follower.PROMOTION))
        restoring = tuple(one.name for one in hidden if _is_restoring(one))
        search = _with_new_letters(self._admin, partitions, self._cluster.time_ms - NEWS_MS)
        growing = await self._asked("the dead-letter topics", search, ())
        self._facts = replace(
            self._facts,
            partitions=partitions,
            restoring=restoring,
            migrating=migrating,
            promoting=promoting,
            growing_letter_topics=growing,
        )

    async def of_tiers(self) -> None:
        tiers = await self._asked("the tiered storage", all_of(self._admin.list_tiers()), [])
        self._facts = replace(self._facts, tiers=tuple(tiers))

    async def of_default_replicas(self) -> None:
        if self._cluster.controller_id < 0:
            return
        controller = ConfigResource.node(self._cluster.controller_id)
        with suppress(OdradekError):  # `_security` meets the same error, and the user is told of it
            async for config in self._admin.list_configs(controller, ["default.replication.factor"]):
                is_one = config.source == "default" and config.value == "1"
                self._facts = replace(self._facts, defaults_to_one_replica=is_one)

    async def of_groups(self, watch_ms: int, only: Sequence[str]) -> None:
        names = only or await self._asked("the groups", _group_names(self._admin), [])
        watching = _watch(
            self._admin, names[:MAX_GROUPS], watch_ms, self._cluster.time_ms, must_exist=bool(only)
        )
        samples = await self._asked("the groups", watching, ())
        lags = await self._asked("the lag of the groups", _lags(self._admin, samples), ())
        skipped = tuple(names[MAX_GROUPS:])
        self._facts = replace(
            self._facts, groups=samples, watched_ms=watch_ms, skipped_groups=skipped, lags=lags
        )

    async def of_queues(self) -> None:
        queues = await self._asked("the queues", _queues(self._admin), ())
        self._facts = replace(self._facts, queues=queues)

    async def of_transactions(self) -> None:
        listing = all_of(self._admin.list_transactions(_UNFINISHED))
        transactions = await self._asked("the transactions", listing, [])
        self._facts = replace(self._facts, transactions=tuple(transactions))

    async def of_progress(self) -> None:
        progress = await self._asked("the backups", _progress(self._admin), None)
        self._facts = replace(self._facts, progress=progress)


async def _progress(admin: Admin) -> ProgressReport:
    """Read how far backups, a standby and copies are. Raises OdradekError."""
    (config,) = await all_of(admin.list_configs(ConfigResource.cluster(), [REPORT]))
    return ProgressReport.decode(config.value or "")


async def _security(admin: Admin, node_id: int) -> list[DoctorFinding]:
    """Fetch a node's own security findings. Only the node knows all its listeners and certificates."""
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


async def _read_report(admin: Admin, node_id: int, name: str) -> str | None:
    """Read what a node reports as a setting. None if it lists no such setting. Raises OdradekError."""
    async for config in admin.list_configs(ConfigResource.node(node_id), [name]):
        return config.value or ""
    return None


async def _report(admin: Admin, node_id: int, name: str) -> str | None:
    with suppress(OdradekError):  # `_security` has met the same error, and the user is told of it
        return await _read_report(admin, node_id, name)
    return None


def _storage_in(node_id: int, report: str | None) -> StorageFact | None:
    found = json.loads(report or "{}")
    if not found:
        return None
    return StorageFact(
        node_id,
        found["unwritable"],
        found["uncompacted"],
        has_slow_crc=found.get("crc") == "python",
        unwritable_raft=found.get("unwritable_raft", {}),
        slow_ms=found.get("slow", {}),
        left_isrs=found.get("left_isrs", ()),
        temporary=found.get("temporary", ()),
        deletion_error=found.get("deletion_error", ""),
        read_error=found.get("read_error", ""),
    )


async def _lags(admin: Admin, samples: Iterable[GroupSample]) -> tuple[LagFact, ...]:
    """Look up how far behind the watched groups are in each of their topics."""
    names = sorted({one.group_id for one in samples if one.type != "share"})
    groups = []
    for first in range(0, len(names), _CALLS_AT_ONCE):  # each call has a limited time to find the ages
        groups += await all_of(
            admin.list_group_lags(*names[first : first + _CALLS_AT_ONCE], include_ages=True)
        )
    lags = (
        (group.group_id, one.topic, one.lag)
        for group in groups
        for one in group.topics
        if not one.is_abandoned
    )
    facts = (
        LagFact(name, topic, lag.records, lag.certain_age_ms or 0, lag.uncertain_records, lag.age_ms or 0)
        for name, topic, lag in lags
    )
    return tuple(await run(collect(facts)))


async def _queues(admin: Admin) -> tuple[Queue, ...]:
    listed = await all_of(listed_queues(admin))
    queues = [queue for _, queue in listed if queue is not None]
    queues += await _for_each([name for name, queue in listed if queue is None], admin.describe_queue)
    return tuple(sorted(queues, key=lambda queue: queue.name))


async def _for_each(
    names: Sequence[str],
    look_up: Callable[[str], Awaitable[T]],
    gone: tuple[type[OdradekError], ...] = (UnknownGroupError, UnknownTopicError),
) -> list[T]:
    """Look up groups or topics, a few at a time, and leave out those that fail with one of the errors `gone`."""
    found = []
    for first in range(0, len(names), _CALLS_AT_ONCE):
        some = map(look_up, names[first : first + _CALLS_AT_ONCE])
        for one in await asyncio.gather(*some, return_exceptions=True):
            if not isinstance(one, BaseException):
                found.append(one)
            elif not isinstance(one, gone):
                raise one
    return found


async def _voters(admin: Admin) -> tuple[QuorumVoter, ...] | None:
    try:
        return (await admin.get_quorum()).voters
    except (NodeUnavailableError, CallTimeoutError):
        return None


async def _partitions(admin: Admin) -> tuple[tuple[PartitionFact, ...], list[Topic]]:
    """Return all partitions, and the topics that are hidden while they are filled."""
    partitions, topics = await partition_facts(admin)
    return partitions, [one for one in topics if RESTORE_ID in one.configs]


def _is_restoring(hidden: Topic) -> bool:
    is_followed = any(followed_topic(hidden.configs, one) for one in Follower)
    return not is_followed and not is_migrating(hidden.configs)


async def _with_new_letters(
    admin: Admin, partitions: Iterable[PartitionFact], since_ms: int
) -> tuple[str, ...]:
    """Return the dead-letter topics of consumer groups that have a record from `since_ms` on."""
    request = ListOffsetsRequest(isolation_level=ISOLATION_LEVEL_READ_UNCOMMITTED, ask_leaders=True)
    position = Position.at_time(max(since_ms, 0)).to_proto()

    def add_partitions() -> Steps[None]:
        for one in partitions:
            if one.topic.endswith(_LETTER_SUFFIX) and one.leader_id >= 0:
                request.partitions.add(topic=one.topic, partition=one.partition, position=position)
            yield

    await run(add_partitions())
    if not request.partitions:
        return ()
    # `Admin.list_offsets` dials the leaders, which the console cannot do, and retries for a leader that is down.
    answer = await admin._call(request)
    return tuple(
        sorted({one.topic for one in answer.partitions if not one.HasField("error") and one.offset >= 0})
    )


async def _group_names(admin: Admin) -> list[str]:
    """List the groups that read records: those in a rebalance, those with members, and the rest, each by lag."""
    groups = await all_of(admin.list_groups())
    lags, ranks = {}, {"stable": 1, "empty": 2, "dead": 2}
    if len(groups) > MAX_GROUPS:
        with suppress(OdradekError):  # the lags only decide the order
            lags = {one.group_id: one.lag.records async for one in admin.list_group_lags()}
    groups.sort(key=lambda one: (ranks.get(one.state, 0), -lags.get(one.group_id, 0)))
    return [one.group_id for one in groups if one.protocol_type in ("consumer", "share", "streams", "")]


async def _watch(
    admin: Admin, names: Sequence[str], watch_ms: int, now_ms: int, *, must_exist: bool
) -> tuple[GroupSample, ...]:
    """Sample the state and members of groups repeatedly for `watch_ms`, and at least once."""

    async def sample(name: str) -> list[GroupSample]:
        try:
            return [_sample_of(await admin.get_group(name), now_ms)]
        except OdradekError as error:
            # A group that is not classic is hidden from those who may not describe all of its topics.
            if must_exist or error.reason not in ("GROUP_ID_NOT_FOUND", "TOPIC_AUTHORIZATION_FAILED"):
                raise
            return []

    loop = asyncio.get_running_loop()
    deadline = loop.time() + watch_ms / 1000
    samples: list[GroupSample] = []
    while names:
        samples += chain(*await _for_each(names, sample, gone=()))
        if loop.time() + SAMPLE_PERIOD_S >= deadline:
            break
        await asyncio.sleep(SAMPLE_PERIOD_S)
    return tuple(samples)


def _sample_of(group: Group, now_ms: int) -> GroupSample:
    members = frozenset(member.member_id for member in group.members)
    causes = tuple(one.cause for one in group.rebalances if one.start_time_ms >= now_ms - RECENT_MS)
    sample = GroupSample(
        group.group_id, group.state, members, group.generation, group.type, recent_causes=causes
    )
    if group.rebalances and (last := group.rebalances[-1]).is_in_progress:
        sample = replace(sample, rebalancing_ms=last.duration_ms)
        if last.waited_for:
            waited_for = f"{last.waited_for} ({last.waited_client})"
            sample = replace(sample, waited_for=waited_for, waited_ms=last.waited_ms)
    return sample
