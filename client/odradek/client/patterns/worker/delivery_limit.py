"""Fits a queue's limit of deliveries to the `RetryPolicy` of its worker."""

from __future__ import annotations

import logging
from typing import Final

from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.client.errors import OdradekError
from odradek.client.patterns.log_access import Cluster
from odradek.client.patterns.retry_policy import RetryPolicy

_DELIVERIES_MAX: Final = 32_767
_SPARE_DELIVERIES: Final = 5
"""A queue allows so many deliveries beyond `max_attempts`, for messages that kill their workers."""
_LIMIT: Final = "odradek.share.max.deliveries"
_KAFKAS_LIMIT: Final = "share.delivery.count.limit"

log = logging.getLogger(__name__)


def limit_for(retry: RetryPolicy) -> int:
    return min(retry.max_attempts + _SPARE_DELIVERIES, _DELIVERIES_MAX)


async def raise_default_limit(cluster: Cluster, queue: str, retry: RetryPolicy) -> bool:
    """Raise a queue's limit to what `retry` needs, unless the queue or its cluster sets one. Returns whether it did."""
    group = ConfigResource.group(queue)
    limit = limit_for(retry)
    try:
        async with cluster.admin() as admin:
            sources = {one.source async for one in admin.list_configs(group, (_LIMIT, _KAFKAS_LIMIT))}
            if sources != {"default"}:
                return False
            await admin.update_configs(group, [ConfigChange(_LIMIT, limit)])
    except OdradekError as error:  # a worker that may only read must start too
        log.info("the limit of deliveries of queue %s cannot be raised: %s", queue, error)
        return False
    log.info(
        "queue %s now delivers a message up to %d times, for max_attempts=%d",
        queue,
        limit,
        retry.max_attempts,
    )
    return True
