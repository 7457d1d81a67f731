"""Asks the cluster which records of tiered storage cannot be read, so that a reader can say why it has stopped."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from odradek.client.errors import OdradekError
from odradek.v1 import topic_service_pb2 as pb

NO_ANSWER: Final = "its leader gets no records from tiered storage: see `odradek doctor`"
_PAGE_SIZE: Final = 1000

_Send = Callable[[pb.ListPartitionsRequest], Awaitable[pb.ListPartitionsResponse]]


class UnreadableRanges:
    """What the nodes know of one topic."""

    def __init__(self) -> None:
        self.by_partition: dict[int, list[pb.UnreadableRange]] = {}

    @classmethod
    async def look_up(cls, send: _Send, topic: str) -> UnreadableRanges:
        """The result is empty if the cluster does not tell."""
        found = cls()
        request = pb.ListPartitionsRequest(topic=topic, only_tiered=True, page_size=_PAGE_SIZE)
        with suppress(OdradekError):
            while True:
                page = await send(request)
                for one in page.partitions:
                    if one.tiers.unreadable:
                        found.by_partition[one.partition] = list(one.tiers.unreadable)
                if not page.next_page_token:
                    break
                request.page_token = page.next_page_token
        return found

    def cause(self, partition: int, offset: int) -> str:
        """Return why an offset cannot be read, or "" if nothing is known."""
        for one in self.by_partition.get(partition, ()):
            if one.start_offset <= offset < one.end_offset:
                offsets = f"offsets {one.start_offset} to {one.end_offset - 1}"
                if not one.object_name:
                    return f"{offsets} are in neither tier"
                return f"{offsets} cannot be read (object {one.object_name}: {one.reason})"
        return ""
