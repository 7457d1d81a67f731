"""Mends a damaged follower: with the leader's copy of one batch if that suffices, or else by a truncation.

A truncation drops all later records too. The leader may be damaged among those, and they would then be lost for good.
For the same reason, the follower keeps its log while the leader cannot deliver the batch.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from odradek.common.slices import Steps, Wait
from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.follower.catch_up import ApplyResult
from odradek.node.replication.follower.follower import FollowerPorts
from odradek.node.replication.follower.replica_fetch import BY_NAME_VERSION, batch_request
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Buffer
from odradek.storage.partition.overwriting import overwrite, wrong_batch

log = logging.getLogger(__name__)

_RETRY_S: Final = 1.0


def mend(ports: FollowerPorts, partition: LocalPartition) -> Steps[ApplyResult]:
    """Repair the log's first damage. The fetcher closes this generator when the leader changes."""
    store = partition.log
    # The leader of a topic that is being restored serves only followers.
    if not partition.replica.is_electable and not store.config.restore_id and wrong_batch(store) is not None:
        offset = store.damaged_offset
        has_answer = Wait()
        fetching = asyncio.get_running_loop().create_task(_leaders_batch(ports, partition, offset))
        fetching.add_done_callback(lambda _: has_answer.end())
        try:
            yield has_answer
        finally:
            fetching.cancel()
        if (yield from overwrite(store, fetching.result())):
            log.warning("%s: the damaged batch at offset %d is replaced by the leader's", partition, offset)
            return ApplyResult.MOVED
    return (yield from ports.catch_up.repair(partition))


async def _leaders_batch(ports: FollowerPorts, partition: LocalPartition, offset: int) -> Buffer:
    """Ask the leader until it sends the batch with this offset. Returns no bytes if it never will."""
    request = batch_request(partition, offset)
    while True:
        try:
            response = await ports.peers.request(
                partition.replica.leader, request, BY_NAME_VERSION, ports.config.request_timeout_ms
            )
        except (ConnectionError, TimeoutError):
            pass
        else:
            answer = response.responses[0].partitions[0]
            error = ErrorCode(answer.error_code)
            if not error.retriable and error is not ErrorCode.CORRUPT_MESSAGE:
                return answer.records or b""
        await asyncio.sleep(_RETRY_S)
