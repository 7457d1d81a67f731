"""Serves the metadata log from a controller to the nodes that are only brokers. `remote_quorum` is the brokers' side.

Such a broker is in no Raft group. It keeps one long poll open on each controller. The response says which Raft groups
that controller leads, and the active controller adds the committed metadata entries, or a snapshot if those are no
longer in memory. A controller has no credentials for the brokers' listeners, so its own requests to a broker, such as
WriteTxnMarkers, travel in that response too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.controller.controller import Controller
from odradek.node.controller.state import snapshot_of
from odradek.node.net.peer import PeerUnavailableError
from odradek.proto.kafka.messages.between_nodes import PollControllerRequest, PollControllerResponse
from odradek.raft.group import RaftGroup

RECENT_BYTES_MAX: Final = 4 * 1024 * 1024
_ENTRY_OBJECT_BYTES: Final = 200
_ENTRIES_PER_RESPONSE: Final = 256
_WAIT_MS_MAX: Final = 5_000
_GONE_AFTER_MS: Final = 10_000
_FORGOTTEN_AFTER_MS: Final = 5 * 60_000


@dataclass(slots=True)
class _Observer:
    """A broker-only node that polls this controller: its applied metadata index, and the requests queued for it."""

    applied_index: int = 0
    polled_ms: int = 0
    news: asyncio.Event = field(default_factory=asyncio.Event)
    unsent: dict[int, bytes] = field(default_factory=dict)
    answers: dict[int, asyncio.Future[bytes]] = field(default_factory=dict)
    """The futures for the broker's responses, by the id of the relayed request."""


class MetadataFeed:
    """Answers the long polls of broker-only nodes with new metadata, the Raft leaders, and requests for the broker."""

    def __init__(self, controller: Controller, wall_ms: Callable[[], int]) -> None:
        self._controller = controller
        self._wall_ms = wall_ms
        self._observers: dict[int, _Observer] = {}
        self._recent: dict[int, PollControllerResponse.Entry] = {}
        """The latest metadata entries, oldest first, keyed by the index of the preceding entry."""
        self._recent_bytes = 0
        self._request_ids = count(wall_ms() << 20)  # a response to the previous process may still arrive

    def observers(self) -> dict[int, tuple[int, int]]:
        """Return the last applied index and the time of the last poll of each broker."""
        for broker_id, one in list(self._observers.items()):
            if self._wall_ms() - one.polled_ms > _FORGOTTEN_AFTER_MS:
                del self._observers[broker_id]
        return {broker_id: (one.applied_index, one.polled_ms) for broker_id, one in self._observers.items()}

    def on_entry(self, previous_index: int, index: int, data: bytes) -> None:
        entry = PollControllerResponse.Entry(previous_index=previous_index, index=index, data=bytes(data))
        self._recent[previous_index] = entry
        self._recent_bytes += len(data) + _ENTRY_OBJECT_BYTES
        while self._recent_bytes > RECENT_BYTES_MAX and len(self._recent) > 1:
            self._recent_bytes -= len(self._recent.pop(next(iter(self._recent))).data) + _ENTRY_OBJECT_BYTES
        if self._controller.is_active:
            self.wake()

    def wake(self) -> None:
        """Answer all waiting polls, because the metadata or the leader of a Raft group has changed."""
        for observer in self._observers.values():
            observer.news.set()

    async def poll(
        self, request: PollControllerRequest, groups: Sequence[RaftGroup]
    ) -> PollControllerResponse:
        observer = self._observers.setdefault(request.broker_id, _Observer())
        observer.applied_index, observer.polled_ms = request.applied_index, self._wall_ms()
        for lost in observer.answers.keys() - observer.unsent.keys() - set(request.working_on):
            observer.answers.pop(lost).set_exception(PeerUnavailableError("the broker has lost the request"))
        observer.news.set()  # ends a poll that the broker has given up
        news = observer.news = asyncio.Event()
        is_behind = (
            self._controller.is_active and request.applied_index < self._controller.image.applied_index
        )
        if not (is_behind or observer.unsent) and request.groups == [
            one.group_id for one in groups if one.is_leader
        ]:
            with suppress(TimeoutError):
                async with asyncio.timeout(min(request.max_wait_ms, _WAIT_MS_MAX) / 1000):
                    await news.wait()
        response = PollControllerResponse(node_id=self._controller.node_id)
        if self._controller.is_active:
            await run(self._add_metadata(request, response))
        response.leads = [
            response.Leadership(group=one.group_id, term=one.term) for one in groups if one.is_leader
        ]
        if observer.news is news:
            unsent, observer.unsent = observer.unsent, {}
            response.relayed = [response.Relayed(request_id=key, frame=one) for key, one in unsent.items()]
        return response

    def _add_metadata(self, request: PollControllerRequest, response: PollControllerResponse) -> Steps[None]:
        image, index = self._controller.image, request.applied_index
        if index < image.applied_index and index not in self._recent:
            response.needs_snapshot = not request.wants_snapshot
            if request.wants_snapshot:
                pieces = []
                for piece in snapshot_of(image):
                    pieces.append(piece)
                    yield
                response.snapshot_index, response.snapshot = image.applied_index, b"".join(pieces)
            return
        while index in self._recent and len(response.entries) < _ENTRIES_PER_RESPONSE:
            response.entries.append(self._recent[index])
            index = self._recent[index].index

    def is_observed_by(self, broker_id: int) -> bool:
        observer = self._observers.get(broker_id)
        return observer is not None and self._wall_ms() - observer.polled_ms < _GONE_AFTER_MS

    async def ask(self, broker_id: int, frame: bytes, timeout_ms: int) -> bytes:
        """Send a request to a broker inside its poll, and return the response. Raises PeerUnavailableError or
        TimeoutError if the broker does not answer."""
        observer = self._observers[broker_id]
        request_id, answer = next(self._request_ids), asyncio.get_running_loop().create_future()
        observer.unsent[request_id], observer.answers[request_id] = frame, answer
        observer.news.set()
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                response: bytes = await asyncio.shield(answer)
                return response
        finally:
            observer.unsent.pop(request_id, None)
            observer.answers.pop(request_id, None)

    def on_answer(self, broker_id: int, request_id: int, frame: bytes) -> None:
        observer = self._observers.get(broker_id)
        if observer is not None and request_id in observer.answers:
            observer.answers.pop(request_id).set_result(frame)
