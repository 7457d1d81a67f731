"""Decides which host is *set aside*: fenced although it sends heartbeats, because its network is at fault.

A partition, a group or a queue needs the links between all nodes. So of two nodes that cannot talk, one has to go
(`broken_links`). The controller sets aside one host at most, only while most hosts remain, and never the last holder of
a replicated partition. When that no longer holds, the host is admitted again at once. Of two hosts that would
do, it prefers one without which the partitions still have `min.insync.replicas`.

Otherwise it is admitted after its links have worked for a while. That time grows with each relapse, so that a link
that comes and goes stops the cluster only a few times. A broker that is fenced for its silence again and again waits in
the same way. A restart ends the wait.

A broker that is set aside may still hold a lease. The controller renews none from then on, and fences the broker when
that has ended: when the broker echoes the decision's id, which it does after it has dropped the lease, or else a whole
lease later. Nothing of this is stored. A new active controller learns of it from the echo.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.controller.brokers.broken_links import BrokenLinks
from odradek.node.controller.brokers.brokers import BrokerHeartbeat
from odradek.node.controller.partitions.elections import RulesOf
from odradek.node.metadata.image import PARTITIONS_PER_STEP, MetadataImage

WAITS_MS: Final = (0, 10_000, 30_000, 60_000)
"""How long a host's network must have worked before it is admitted, by its level. Each relapse raises the level, and a
broken link begins at level 1."""
RELAPSE_MS: Final = 600_000
"""A fault is a relapse if the last one of that host was within this time."""
_SAME_FAULT_MS: Final = 1_500

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Faults:
    """The recent faults of one run of a host, which the broker epochs of its processes identify."""

    epochs: frozenset[int]
    level: int
    last_fault_ms: int

    @property
    def admission_ms(self) -> int:
        return self.last_fault_ms + WAITS_MS[self.level]

    @property
    def early_admission_ms(self) -> int:
        """When the host is admitted if a partition takes no writes without it: at once, unless its link flaps."""
        return self.last_fault_ms + (WAITS_MS[1] if self.level > 1 else 0)


@dataclass(frozen=True, slots=True)
class SetAside:
    """The decision to set a host aside. No lease of its brokers was renewed after `since_ms`."""

    host_id: int
    decision_id: int
    since_ms: int
    reason: str

    def has_lease_ended(self, heartbeat: BrokerHeartbeat, lease_ms: int, now_ms: int) -> bool:
        return heartbeat.set_aside_id == self.decision_id or now_ms >= self.since_ms + lease_ms


class HostNeed(NamedTuple):
    """What the replicated partitions would lack without a host."""

    for_leader: bool
    """One of them has no other replica that may lead."""
    for_min_isr: bool
    """One of them has fewer than `min.insync.replicas` others in sync."""


class SickHosts:
    """Tracks on the active controller the faults of hosts' networks, and the one host that is set aside.

    `heard_ms` says when the controller has last heard a node, or -1. `is_silent` says if that was a lease ago."""

    def __init__(
        self,
        controller_id: int,
        heard_ms: Callable[[int], int],
        is_silent: Callable[[int], bool],
        random: Random,
    ) -> None:
        self._heard_ms = heard_ms
        self._is_silent = is_silent
        self._random = random
        self._links = BrokenLinks(controller_id)
        self._faults: dict[int, _Faults] = {}
        self._fenced_epochs: dict[int, int] = {}
        """The brokers that were fenced for their silence, and have not been heard since."""
        self._needs: dict[int, tuple[int, HostNeed]] = {}
        """By host: a log index, and how the partitions needed the host then."""
        self.aside: SetAside | None = None

    @property
    def wants_review(self) -> bool:
        return self.aside is not None or bool(self._links)

    def decision_for(self, image: MetadataImage, broker_id: int) -> SetAside | None:
        aside = self.aside
        return aside if aside is not None and aside.host_id == image.host_of(broker_id) else None

    def on_fenced_for_silence(self, broker_id: int, epoch: int) -> None:
        self._fenced_epochs[broker_id] = epoch

    def on_heartbeat(
        self, image: MetadataImage, heartbeat: BrokerHeartbeat, previous_ms: int, now_ms: int
    ) -> None:
        """Note a heartbeat. `previous_ms` is when this controller has last heard the broker, or -1."""
        if self.aside is not None:
            self._admit_if_outdated(image, self.aside.host_id)
        if self._links or heartbeat.unreachable_nodes:
            self._links.on_heard(heartbeat.broker_id, previous_ms, now_ms)
            self._links.on_heartbeat(heartbeat, self._counter(image), now_ms)
        host_id = image.host_of(heartbeat.broker_id)
        if self._fenced_epochs.pop(heartbeat.broker_id, None) == heartbeat.broker_epoch:
            self._on_return(image, host_id, 0, "it has lost the controller again and again", now_ms)
        elif previous_ms < 0 and heartbeat.set_aside_id:
            self._on_return(image, host_id, 1, "the previous controller has found its links broken", now_ms)

    def _admit_if_outdated(self, image: MetadataImage, host_id: int) -> None:
        if self._faults[host_id].epochs != _epochs(image, host_id):
            self._admit("it has restarted")
        elif not _most_remain(image, host_id):
            self._admit("another node is out")

    def review(self, image: MetadataImage, rules_of: RulesOf, clock: Callable[[], int]) -> Steps[None]:
        """Admit the host that is set aside, or set one aside, as the reports and the partitions now say."""
        counts = self._counter(image)
        broken = self._links.broken(counts, self._heard_ms)
        suspects = self._links.suspects(image, counts) if broken else []
        if self.aside is not None:
            yield from self._review_aside(self.aside, image, rules_of, suspects, clock())
            return
        needs = {}
        for host_id in suspects:
            if _may_set_aside(image, host_id):
                needs[host_id] = yield from self._need(image, host_id, rules_of)
        candidates = [host_id for host_id, need in needs.items() if not need.for_leader]
        if candidates and self.aside is None:
            host_id = min(candidates, key=lambda one: needs[one].for_min_isr)
            now_ms = clock()
            self._note_fault(image, host_id, 1, now_ms)
            self._set_aside(host_id, ", ".join(map(str, broken)), now_ms)

    def _review_aside(
        self, aside: SetAside, image: MetadataImage, rules_of: RulesOf, suspects: list[int], now_ms: int
    ) -> Steps[None]:
        host_id = aside.host_id
        ends = {image.host_of(end) for link in self._links.reported(self._counter(image)) for end in link}
        need = yield from self._need(image, host_id, rules_of)
        if self.aside is not aside:
            return
        faults = self._faults[host_id]
        if self._is_silent(host_id):
            # It may be down for long, and another host may have to be set aside. Its return counts as a relapse.
            self.on_fenced_for_silence(host_id, image.brokers[host_id].epoch)
            self.aside = None
        elif need.for_leader:
            self._admit("a partition has no other replica that may lead")
        elif suspects and host_id not in suspects:
            self._admit(f"the broken links are those of node {suspects[0]}")
        elif host_id in ends:
            faults.last_fault_ms = max(faults.last_fault_ms, now_ms)
        elif need.for_min_isr and now_ms >= faults.early_admission_ms:
            self._admit("its links work, and a partition needs its replica")
        elif self._heard_ms(host_id) >= faults.admission_ms:
            self._admit(f"its links have worked for {WAITS_MS[faults.level] // 1000} s")

    def _on_return(
        self, image: MetadataImage, host_id: int, lowest_level: int, reason: str, now_ms: int
    ) -> None:
        """Count the fault of a host that is heard again, and let it wait if its level says so."""
        faults = self._note_fault(image, host_id, lowest_level, now_ms)
        if faults.level and self.aside is None and _may_set_aside(image, host_id):
            self._set_aside(host_id, reason, now_ms)

    def _note_fault(self, image: MetadataImage, host_id: int, lowest_level: int, now_ms: int) -> _Faults:
        epochs = _epochs(image, host_id)
        before = self._faults.get(host_id)
        level = 0
        if before is not None and before.epochs == epochs and now_ms < before.last_fault_ms + RELAPSE_MS:
            # The processes of one host return one after the other, from the same fault.
            is_relapse = now_ms >= before.last_fault_ms + _SAME_FAULT_MS
            level = min(before.level + is_relapse, len(WAITS_MS) - 1)
        faults = _Faults(epochs, max(level, lowest_level), now_ms)
        self._faults[host_id] = faults
        return faults

    def _set_aside(self, host_id: int, reason: str, now_ms: int) -> None:
        self.aside = SetAside(host_id, self._random.randrange(1, 1 << 63), now_ms, reason)
        log.warning("node %d is set aside: %s", host_id, reason)

    def _admit(self, reason: str) -> None:
        assert self.aside is not None, "no host is set aside"
        log.info("node %d is admitted again: %s", self.aside.host_id, reason)
        self.aside = None

    def _counter(self, image: MetadataImage) -> Callable[[int], bool]:
        """Return a function that says whether reports by or about a node count. A controller has no registration."""

        def counts(node_id: int) -> bool:
            broker = image.brokers.get(node_id)
            if broker is None:
                return self._heard_ms(node_id) >= 0
            return broker.is_active or self.decision_for(image, node_id) is not None

        return counts

    def _need(self, image: MetadataImage, host_id: int, rules_of: RulesOf) -> Steps[HostNeed]:
        index, need = self._needs.get(host_id, (-1, HostNeed(False, False)))
        if index != image.applied_index:
            need = yield from need_of(image, host_id, rules_of)
            self._needs[host_id] = image.applied_index, need
        return need


def need_of(image: MetadataImage, host_id: int, rules_of: RulesOf) -> Steps[HostNeed]:
    """Find what the partitions that a host shares with others would lack without it."""
    own = {one.broker_id for one in image.brokers.values() if one.host_id == host_id}
    others = {one.broker_id for one in image.brokers.values() if one.is_active} - own
    for_min_isr = False
    for topic in image.topics_by_id.values():
        min_isr = rules_of(topic.name).min_insync_replicas
        for number, partition in enumerate(topic.partitions):
            if number % PARTITIONS_PER_STEP == 0:
                yield
            if own.isdisjoint(partition.replicas) or own.issuperset(partition.replicas):
                continue
            electable = (*partition.isr, *partition.eligible_leader_replicas)
            if others.isdisjoint(electable) and not own.isdisjoint(electable):
                return HostNeed(for_leader=True, for_min_isr=True)
            if len(others.intersection(partition.isr)) < partition.needed_in_sync(min_isr):
                for_min_isr = True
    return HostNeed(for_leader=False, for_min_isr=for_min_isr)


def _may_set_aside(image: MetadataImage, host_id: int) -> bool:
    """Whether the cluster could gain by it. Without replicas, a fence stops more partitions than a link does."""
    has_replicas = image.partition_counts.replicated > 0
    return has_replicas and host_id in image.brokers and _most_remain(image, host_id)


def _most_remain(image: MetadataImage, host_id: int) -> bool:
    """Whether more than half of the hosts are in service without this one."""
    hosts = {one.host_id for one in image.brokers.values()}
    out = {one.host_id for one in image.brokers.values() if not one.is_active}
    return 2 * len(hosts - out - {host_id}) > len(hosts)


def _epochs(image: MetadataImage, host_id: int) -> frozenset[int]:
    return frozenset(one.epoch for one in image.brokers.values() if one.host_id == host_id)
