"""Planted faults of tiered storage. See `tests/sim/mutants.py`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from tests.sim.cluster import Patches, everywhere

from odradek.node.api.kafka.handlers import partitions
from odradek.node.controller import tiers as controller
from odradek.node.metadata import tiers as rows
from odradek.node.metadata.remote_objects import ObjectList
from odradek.node.partition.tier_fit import continues_tier
from odradek.node.replication.follower.catch_up import CatchUp
from odradek.node.tiers import retention
from odradek.node.tiers.deletion import ObjectDeletion
from odradek.node.tiers.marked_store import MarkedStore
from odradek.node.tiers.object_format import ObjectWriter
from odradek.node.tiers.room import Room
from odradek.node.tiers.search import TierSearch
from odradek.node.tiers.uploads import Uploads
from odradek.proto.tier_changes import TierChange
from odradek.storage.partition import upkeep


def tiers_free_the_disk_before_the_row_is_stored(patch: Patches) -> None:
    original = retention.freed_end

    def freed_end(local: Any, config: Any, tier: rows.TierImage, now_ms: int) -> Any:
        if tier.begun is not None:
            tier = replace(tier, stored=tier.stored.appended(tier.begun))
        return original(local, config, tier, now_ms)

    everywhere(patch, "freed_end", original, freed_end)


def tiers_miss_a_late_abort(patch: Patches) -> None:
    """A block lists only the aborted transactions whose markers it has."""
    original = ObjectWriter.add_block

    def add_block(self: ObjectWriter, batches: bytes, aborted: Any, end_offset: int, timestamp: int) -> None:
        original(self, batches, [one for one in aborted if one[2] < end_offset], end_offset, timestamp)

    patch.setattr(ObjectWriter, "add_block", add_block)


def tiers_tell_a_client_the_local_start(patch: Patches) -> None:
    """ListOffsets gives it as the earliest offset."""
    original = partitions._at_offset

    def at_offset(partition: Any, offset: int) -> Any:
        return original(partition, max(offset, partition.log.log_start_offset))

    patch.setattr(partitions, "_at_offset", at_offset)


def tiers_delete_an_object_with_retained_records(patch: Patches) -> None:
    """DeleteRecords drops the whole object that holds its offset."""
    original = ObjectList.split

    def split(self: ObjectList, offset: int) -> Any:
        holder = next(self.following(offset), None)
        is_inside = holder is not None and holder.base_offset < offset
        return original(self, holder.end_offset if is_inside else offset)

    patch.setattr(ObjectList, "split", split)


def tiers_delete_objects_without_the_delay(patch: Patches) -> None:
    def due_objects(self: ObjectDeletion, key: rows.TierKey) -> ObjectList | None:
        dropped = self._ports.image().tiers.get(key, rows.NO_TIER).dropped
        return dropped[0].objects if dropped else None

    patch.setattr(ObjectDeletion, "_due_objects", due_objects)


def tiers_give_a_new_replica_no_producers(patch: Patches) -> None:
    original = CatchUp.start_at
    patch.setattr(
        CatchUp, "start_at", lambda self, partition, offset, _=b"": original(self, partition, offset)
    )


def tiers_let_a_stale_leader_lead(patch: Patches) -> None:
    everywhere(patch, "continues_tier", continues_tier, lambda log, tier: True)


def tiers_take_a_failed_write_for_stored(patch: Patches) -> None:
    original = Uploads._upload

    async def upload(self: Uploads, partition: Any, segment: Any) -> bool:
        epoch = partition.replica.leader_epoch
        try:
            return await original(self, partition, segment)
        except OSError:
            begun = self._replicas.tier_of(partition).begun
            key = partition.topic_id, partition.index
            await self._rows.make(key, TierChange.STORE, leader_epoch=epoch, remote=begun)
            return True

    patch.setattr(Uploads, "_upload", upload)


def tiers_forget_an_abandoned_upload(patch: Patches) -> None:
    """A begun object leaves its row without being dropped, so nothing deletes it."""
    patch.setattr(rows, "_without_begun", lambda tier, now_ms: replace(tier, begun=None))


def tiers_keep_the_objects_of_a_deleted_topic(patch: Patches) -> None:
    def clear(*_: object) -> Any:
        yield
        return []

    patch.setattr(controller, "_clear", clear)


def tiers_search_only_the_local_log(patch: Patches) -> None:
    patch.setattr(TierSearch, "_objects", lambda self, start, end: iter(()))


def tiers_close_no_quiet_segment(patch: Patches) -> None:
    patch.setattr(upkeep, "is_due_for_upload", lambda *_: False)


def tiers_make_no_room(patch: Patches) -> None:
    patch.setattr(Room, "on_short", lambda *_: None)


def tiers_expire_only_what_is_stored(patch: Patches) -> None:
    """During an outage of the bucket, the disks grow beyond total retention."""
    original = retention.expired_end

    def expired_end(local: Any, config: Any, tier: rows.TierImage, now_ms: int) -> Any:
        end = yield from original(local, config, tier, now_ms)
        return min(end, tier.end_offset)

    everywhere(patch, "expired_end", original, expired_end)


def tiers_write_to_any_store(patch: Patches) -> None:
    patch.setattr(MarkedStore, "write", lambda self, name, data: self._store.write(name, data))
