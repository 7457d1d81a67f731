"""Tells the group coordinator whether a partition's log still reaches back to a committed offset.

The coordinator cannot wait for a leader. So it gets the answer from the log start that was looked up last, and its
question causes the next look-up. A log start only rises, so an old one errs towards keeping the offset.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from odradek.node.calls.call import CallPorts
from odradek.node.calls.partition_requests import list_offsets
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.proto.kafka.timestamps import EARLIEST

_GATHER_S: Final = 1.0
"""How long questions are collected, so that the checks of many groups share one look-up."""
_LEADERS_TIMEOUT_S: Final = 5.0


class LogStarts:
    """The log start offsets of the partitions in which idle groups have offsets."""

    def __init__(self, ports: CallPorts, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        self._ports = ports
        self._spawn = spawn
        self._starts: dict[tuple[str, bytes], dict[int, int]] = {}
        """The offsets by name and id of the topic, and by partition."""
        self._wanted: dict[tuple[str, int], bytes] = {}
        """The partitions of the next look-up, each with its topic id."""

    def may_resume(self, topic: str, topic_id: bytes, index: int, offset: int) -> bool:
        """Whether a consumer may still be able to go on at an offset. `topic_id` is zero if the commit had none."""
        topic_image = self._ports.image().topic(topic)
        if topic_image is None or topic_id not in (ZERO_UUID, topic_image.topic_id):
            return False
        if offset < self._starts.get((topic, topic_image.topic_id), {}).get(index, 0):
            return False
        if not self._wanted:
            self._spawn(self._look_up())
        self._wanted[topic, index] = topic_image.topic_id
        return True

    async def _look_up(self) -> None:
        await asyncio.sleep(_GATHER_S)
        wanted = self._wanted
        self._wanted = {}
        router = self._ports.router

        def ask(leader: int, request: ListOffsetsRequest) -> Awaitable[ListOffsetsResponse]:
            return router.attempt(router.own, request, after(_LEADERS_TIMEOUT_S), to=leader)

        listed = await list_offsets(ask, self._ports.image(), ((key, EARLIEST) for key in wanted))
        for (topic, index), found in listed.items():
            if not found.error_code:
                self._starts.setdefault((topic, wanted[topic, index]), {})[index] = found.offset
        self._starts = {topic: its for topic, its in self._starts.items() if self._exists(*topic)}

    def _exists(self, topic: str, topic_id: bytes) -> bool:
        topic_image = self._ports.image().topic(topic)
        return topic_image is not None and topic_image.topic_id == topic_id
