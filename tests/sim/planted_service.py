"""Planted faults of partitions, the controller and groups; see `mutants`."""

from __future__ import annotations

import asyncio
from typing import Any

from tests.sim.cluster import Patches, everywhere

from odradek.node.cluster.lease import Lease
from odradek.node.controller import producer_ids
from odradek.node.controller.partitions import elections
from odradek.node.dataplane.fetch_reader import FetchReader
from odradek.node.groups.commands import NO_MEMBER_ID, CommitOffsets
from odradek.node.groups.offsets import GroupOffsets
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata import partition_changes
from odradek.node.metadata.image import PartitionImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.net.peer import Peers
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replica import Replica
from odradek.node.replication.follower import truncation
from odradek.node.replication.follower.follower import ReplicaFetcher
from odradek.node.replication.follower.session_handler import FetchSessionHandler
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.producer_snapshots import StoredProducers
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.producers.producer_state import ProducerState

# -- partitions


def acknowledged_before_fsync(patch: Patches) -> None:
    original = LocalLog.append

    def durable_at_once(self: LocalLog, *arguments: Any) -> None:
        original(self, *arguments)
        asyncio.get_running_loop().call_soon(self.on_flushed, self._submitted, self.segments.generation)

    patch.setattr(LocalLog, "append", durable_at_once)


def unloaded_log_reports_its_former_end(patch: Patches) -> None:
    patch.setattr(PartitionLog, "log_end_offset", property(lambda log: log.offsets.log_end))


def follower_fetches_on_before_fsync(patch: Patches) -> None:
    def hasty(self: ReplicaFetcher, partition: LocalPartition, followed: Any) -> None:
        self._report(partition, followed)

    patch.setattr(ReplicaFetcher, "_report_when_durable", hasty)


def connection_reused_with_a_fetch_in_flight(patch: Patches) -> None:
    original = Peers.give_back

    def careless(self: Peers, node_id: int, connection: Any) -> None:
        connection.on_answer = None
        original(self, node_id, connection)

    patch.setattr(Peers, "give_back", careless)


def follower_truncates_below_the_high_watermark(patch: Patches) -> None:
    original = truncation.truncation_offset

    def deeper(diverging: Any, own: Any, log_end_offset: int) -> int:
        return max(0, original(diverging, own, log_end_offset) - 3)

    everywhere(patch, "truncation_offset", original, deeper)


def truncation_skipped(patch: Patches) -> None:
    original = FetchSessionHandler.set_position

    def moved(
        self: FetchSessionHandler, followed: Any, leader_epoch: int, end: int, _: int, start: int
    ) -> None:
        original(self, followed, leader_epoch, end, -1, start)

    patch.setattr(FetchSessionHandler, "set_position", moved)


def isr_expands_one_record_early(patch: Patches) -> None:
    original = Replica.propose_join

    def generous(self: Replica, broker_id: int, *arguments: Any, **options: Any) -> Any:
        follower = self.followers.get(broker_id)
        if follower is None:
            return None
        follower.log_end_offset += 1
        try:
            return original(self, broker_id, *arguments, **options)
        finally:
            follower.log_end_offset -= 1

    patch.setattr(Replica, "propose_join", generous)


def high_watermark_over_the_isr_instead_of_the_maximal_isr(patch: Patches) -> None:
    def count(self: Replica) -> None:
        self._counted = [self.followers[one] for one in self.isr if one in self.followers]
        wanted = min(self.min_insync_replicas, len(self.followers) + 1)
        self.has_enough_replicas = len(self.isr) >= wanted

    patch.setattr(Replica, "_recompute_in_sync", count)


def high_watermark_does_not_wait_for_one_follower(patch: Patches) -> None:
    original = Replica._recompute_in_sync

    def count(self: Replica) -> None:
        original(self)
        if len(self._counted) > 1:
            self._counted.pop()

    patch.setattr(Replica, "_recompute_in_sync", count)


def min_insync_replicas_ignored(patch: Patches) -> None:
    original = Replica._recompute_in_sync

    def count(self: Replica) -> None:
        original(self)
        self.has_enough_replicas = True

    patch.setattr(Replica, "_recompute_in_sync", count)


def lease_ignored(patch: Patches) -> None:
    patch.setattr(Lease, "is_held", lambda self: True)


def leader_epoch_not_fenced(patch: Patches) -> None:
    patch.setattr(Replica, "check_epoch", lambda self, epoch: ErrorCode.NONE)


def consumers_read_above_the_high_watermark(patch: Patches) -> None:
    original = FetchReader.read

    def read(self: FetchReader, fetch: Any, asked: Any, *rest: Any) -> Any:
        if fetch.replica_id >= 0 or asked.partition is None:
            return original(self, fetch, asked, *rest)
        offsets = asked.partition.replica.offsets
        committed, offsets.high_watermark = offsets.high_watermark, offsets.log_end
        try:
            return original(self, fetch, asked, *rest)
        finally:
            offsets.high_watermark = committed

    patch.setattr(FetchReader, "read", read)


def producers_forgotten_at_failover(patch: Patches) -> None:
    patch.setattr(StoredProducers, "take_in", lambda self, records, headers, now_ms: None)


def duplicates_not_recognised(patch: Patches) -> None:
    patch.setattr(ProducerState, "check", lambda self, header, **options: None)


# -- the controller


def leader_elected_outside_the_isr(patch: Patches) -> None:
    original = elections._elect

    def careless(current: int, candidates: Any, eligible_brokers: Any, election: Any) -> int:
        return original(current, candidates, eligible_brokers, elections.ElectionType.UNCLEAN)

    patch.setattr(elections, "_elect", careless)


def leader_epoch_not_raised(patch: Patches) -> None:
    original = partition_changes.apply_change

    def lazy(before: PartitionImage, change: Any) -> PartitionImage:
        return original(before, change)._replace(leader_epoch=before.leader_epoch)

    everywhere(patch, "apply_change", original, lazy)


def producer_ids_given_twice(patch: Patches) -> None:
    original = producer_ids.allocate_block

    def again(image: Any, broker_id: int, count: int) -> ControllerResult[int]:
        given = original(image, broker_id, count)
        return ControllerResult(given.records, max(0, given.response - count))

    everywhere(patch, "allocate_block", original, again)


# -- groups


def committed_offsets_lost_with_their_coordinator(patch: Patches) -> None:
    original = GroupShard.lead

    def forgetful(self: GroupShard, now: Any) -> Any:
        for group in self.stored.groups.values():
            group.offsets.clear()
        return original(self, now)

    patch.setattr(GroupShard, "lead", forgetful)


def commits_of_an_old_generation_taken(patch: Patches) -> None:
    original = GroupOffsets.commit

    def lenient(self: GroupOffsets, command: CommitOffsets, *rest: Any) -> None:
        original(self, command._replace(member_id=NO_MEMBER_ID, instance_id=None), *rest)

    patch.setattr(GroupOffsets, "commit", lenient)
    patch.setattr(GroupOffsets, "_check_commit", lambda self, group, command, now: ErrorCode.NONE)
