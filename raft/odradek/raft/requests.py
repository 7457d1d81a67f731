"""The futures that callers of a Raft group wait on: proposals, reads, a membership change, a leadership transfer."""

import asyncio
from collections import deque
from collections.abc import Sequence
from heapq import heappop, heappush
from typing import TypeVar

from odradek.raft.core.quorum import Configuration
from odradek.raft.core.raft import Raft
from odradek.raft.core.read_index import ReadResult
from odradek.raft.core.types import NO_NODE
from odradek.raft.ports import NotLeaderError, RaftStoppedError, TransferError

_T = TypeVar("_T")


class PendingRequests:
    """Completes or fails the pending futures of one Raft group, at the latest when the group stops. A proposal succeeds
    only once it is applied, and a read only once its index is."""

    def __init__(self, group_id: int) -> None:
        self._group_id = group_id
        self._proposals: deque[tuple[int, asyncio.Future[int]]] = deque()
        # Reads without an index yet, by id; and with one, waiting for it to be applied.
        self._reads: dict[int, list[asyncio.Future[int]]] = {}
        self._reads_at: list[tuple[int, int, list[asyncio.Future[int]]]] = []
        self._confirmations: set[asyncio.Future[int]] = set()  # reads that are done before they are applied
        self.change: tuple[Configuration, asyncio.Future[None]] | None = None
        # A leadership transfer: the successor, the term that ends, and the caller's future.
        self.transfer: tuple[int, int, asyncio.Future[None]] | None = None
        self._leader_waiters: list[asyncio.Future[None]] = []

    # -- new requests

    def add_proposal(self, index: int, future: asyncio.Future[int]) -> None:
        """Register the future of a proposal. Indexes must come in ascending order."""
        self._proposals.append((index, future))

    def add_read(self, read_id: int, future: asyncio.Future[int], *, applied: bool = True) -> None:
        self._reads.setdefault(read_id, []).append(future)
        if not applied:
            self._confirmations.add(future)
            future.add_done_callback(self._confirmations.discard)

    def set_change(self, target: Configuration, future: asyncio.Future[None]) -> None:
        assert self.change is None, self.change
        self.change = (target, future)

    def set_transfer(self, to: int, term: int, future: asyncio.Future[None]) -> bool:
        """Register the future of a leadership transfer. Return False if one is pending already."""
        if self.transfer is None:
            self.transfer = (to, term, future)
            return True
        return False

    def leadership(self) -> asyncio.Future[None]:
        """Return a future that is done when this node becomes the leader, or the group stops."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._leader_waiters.append(future)
        return future

    # -- events

    def on_applied(self, applied: int) -> None:
        """Complete the proposals and reads up to the index `applied`."""
        proposals, reads = self._proposals, self._reads_at
        while proposals and proposals[0][0] <= applied:
            index, future = proposals.popleft()
            _complete(future, index)
        while reads and reads[0][0] <= applied:
            index, _, futures = heappop(reads)
            for future in futures:
                _complete(future, index)

    def on_reads(self, results: Sequence[ReadResult], applied: int, leader_id: int | None) -> None:
        """Fail the reads that the core rejected, and let the others wait until their index is applied."""
        for result in results:
            futures = self._reads.pop(result.read_id, [])
            if result.index is None:
                for future in futures:
                    _fail(future, NotLeaderError(leader_id))
            elif futures:
                for future in futures:
                    if future in self._confirmations:
                        _complete(future, result.index)
                heappush(self._reads_at, (result.index, result.read_id, futures))
        self.on_applied(applied)

    def settle(self, raft: Raft) -> None:
        """Complete the membership change or the leadership transfer, if it has ended."""
        if self.change is not None and raft.is_membership_committed and not raft.configuration.is_joint:
            target, future = self.change
            if target == raft.configuration:
                self.change = None
                _complete(future, None)
        if self.transfer is not None:
            to, term, future = self.transfer
            if raft.replication is None or raft.term != term:
                self.transfer = None
                _complete(future, None)
            elif raft.transfer_to == NO_NODE:
                self.transfer = None
                _fail(future, TransferError(f"node {to} did not take over the leadership in time"))

    def on_leadership_lost(self, leader_id: int | None) -> None:
        """Fail the pending proposals and the membership change. They may still be committed under the next leader."""
        proposals, self._proposals = self._proposals, deque()
        for _, future in proposals:
            _fail(future, NotLeaderError(leader_id))
        if self.change is not None:
            _fail(self.change[1], NotLeaderError(leader_id))
            self.change = None

    def wake_leader_waiters(self) -> None:
        waiters, self._leader_waiters = self._leader_waiters, []
        for waiter in waiters:
            _complete(waiter, None)

    def on_stopped(self, failure: BaseException) -> None:
        """Fail all pending requests, because the group has stopped."""
        futures: list[asyncio.Future[int] | asyncio.Future[None]] = [future for _, future in self._proposals]
        futures += [future for waiting in self._reads.values() for future in waiting]
        futures += [future for _, _, waiting in self._reads_at for future in waiting]
        if self.change is not None:
            futures.append(self.change[1])
        if self.transfer is not None:
            futures.append(self.transfer[2])
        self._proposals.clear()
        self._reads.clear()
        self._reads_at.clear()
        self.change = self.transfer = None
        for future in futures:
            _fail(future, stopped(self._group_id, failure))
        self.wake_leader_waiters()


def stopped(group_id: int, failure: BaseException) -> RaftStoppedError:
    error = RaftStoppedError(f"group {group_id} has stopped")
    error.__cause__ = failure
    return error


def _complete(future: asyncio.Future[_T], value: _T) -> None:
    if not future.done():
        future.set_result(value)


def _fail(future: asyncio.Future[int] | asyncio.Future[None], error: Exception) -> None:
    if not future.done():
        future.set_exception(error)
