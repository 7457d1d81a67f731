"""A queue's takeover of the work of a consumer group, for a `WorkQueue` with `queue`, `topic` and `group_id`.

The queue is created at the group's committed offsets when the group has no members. The worker also finishes the
records in the group's retry topic, and logs when none is left. It refuses a queue that began at the end of the topic.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from odradek.client.errors import OdradekError, UnknownGroupError
from odradek.client.patterns.log_access import Cluster
from odradek.client.patterns.worker.dead_letters import retry_topic
from odradek.client.patterns.worker.refusal import WrongQueueError

if TYPE_CHECKING:
    from odradek.client.admin import Admin

_OLD_GROUP_POLL_S: Final = 1.0
_OLD_RETRIES_POLL_S: Final = 30.0

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class GroupTakeover:
    """The steps by which `queue` takes over the work of the group `group_id` on `topic`."""

    cluster: Cluster
    queue: str
    topic: str
    group_id: str

    async def wait_until_empty(self, admin: Admin, stopping: asyncio.Event) -> None:
        """Wait until the old workers have stopped: the queue would repeat what they handle after its creation."""
        has_told = False
        with suppress(UnknownGroupError):
            while not stopping.is_set() and (await admin.get_group(self.group_id)).members:
                if not has_told:
                    text = "queue %s begins when the workers of group %s have stopped"
                    log.warning(text, self.queue, self.group_id)
                has_told = True
                with suppress(TimeoutError):
                    await asyncio.wait_for(stopping.wait(), _OLD_GROUP_POLL_S)

    async def start_offsets(self, admin: Admin) -> dict[int, int]:
        """Return the group's committed offset for each partition that has one."""
        return {
            one.partition: one.offset
            async for one in admin.list_group_offsets(self.group_id)
            if one.topic == self.topic and one.offset >= 0
        }

    async def check_start(self) -> None:
        """Refuse a queue that began at the end, and so lacks the group's backlog."""
        async with self.cluster.admin() as admin:
            queue = await admin.describe_queue(self.queue)
        if not queue.max_deliveries:
            raise WrongQueueError(
                f"to take over from group {self.group_id}, this user needs DescribeConfigs on group {self.queue}"
            )
        # CreateQueue sets this only for a new queue that begins at the start, or at `start_offsets`.
        if queue.configs.get("share.auto.offset.reset") != "earliest":
            raise WrongQueueError(
                f"queue {self.queue} did not begin at the offsets of group {self.group_id}, and would repeat its "
                f"work or would skip its backlog: run `odradek queue delete {self.queue}`, "
                "and this worker creates it there"
            )

    async def tell_when_drained(self) -> None:
        retries = retry_topic(self.topic, self.group_id)
        while True:
            with suppress(OdradekError):  # the advice must not end the work
                if await self._is_drained(retries):
                    break
            await asyncio.sleep(_OLD_RETRIES_POLL_S)
        log.warning("topic %s is drained: the WorkQueue no longer needs group %s", retries, self.group_id)

    async def _is_drained(self, retries: str) -> bool:
        # In this order: a retry is written before the record that it comes from is committed.
        async with self.cluster.admin() as admin:
            with suppress(UnknownGroupError):
                if (await admin.get_group(self.group_id)).members:
                    return False
            committed = admin.list_group_offsets(f"{self.group_id}.retry")
            done = {(one.topic, one.partition): one.offset async for one in committed}
        bounds = await self.cluster.bounds(retries)
        return all(max(done.get(tp, 0), start) >= end for tp, (start, end) in bounds.items())
