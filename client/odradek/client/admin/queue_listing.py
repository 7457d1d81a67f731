"""Lists all queues with their descriptions in few calls, for `odradek queue list` and `odradek doctor`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from odradek.client.errors import from_proto
from odradek.client.queue_descriptions import Queue, queue_of
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.error_pb2 import Error

if TYPE_CHECKING:
    from odradek.client.admin import Admin


async def listed_queues(admin: Admin) -> AsyncIterator[tuple[str, Queue | None]]:
    """Yield the names in order, as `Admin.list_queues` does, each with its description.

    That is None if `Admin.describe_queue` must be asked: the queue has an error, or the page had no room for it."""
    failed: list[Error] = []
    async for page in admin._pages(pb.ListQueuesRequest(include_details=True)):
        details = {one.name: one for one in page.details}
        for name in page.queues:
            yield name, queue_of(details[name]) if name in details else None
        failed += page.errors
    if failed:
        raise from_proto(failed[0])
