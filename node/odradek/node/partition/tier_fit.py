"""Decides whether a replica's log continues the records that tiered storage has, so that the replica may lead."""

from __future__ import annotations

from odradek.common.slices import finish
from odradek.node.metadata.tiers import TierImage
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.timestamps import TimestampOffset, search_batch


def continues_tier(log: PartitionLog, tier: TierImage) -> bool:
    """False if the log ends below the tier's end, or has another leader's records there."""
    end = tier.end_offset
    if not end or log.is_offline:  # an offline log serves nothing
        return True
    if log.log_end_offset < end:
        return False
    if not tier.stored or log.log_start_offset >= end:
        return True
    last_epoch = tier.stored.last.last_epoch
    if last_epoch < 0 or log.epoch_at(end - 1) == last_epoch:
        return True
    # A log that does not fit is emptied, so the batch itself must confirm what the checkpoint of the epochs says.
    found = finish(search_batch(log, end - 1, is_largest=True))
    return not isinstance(found, TimestampOffset) or found.leader_epoch == last_epoch
