"""Lets a subscription or a worker sleep until a leader may have a message for it.

A *watch* wakes once: when one of its partitions has a message for its member, is not loaded, fails or gets another
leader, or when the member loses its share session. It locks nothing, and may wake in vain. So its owner acquires, and
sets a new watch if that finds nothing. The leader checks for a message when it gets a watch, so one that came in
between is not missed.

A watch has no timer, task or request of its own. All watches at one remote leader share a watch session, with one
long poll for those that have woken, and beside it one request at a time that sets and cancels watches. No request is
repeated. If one fails in any way, this node opens a new session and sets all its watches again. So neither a lost
response nor a leader that has forgotten the session can lose a wake-up.

If the node repeated each consumer's fetches as a Kafka client does, a few thousand idle queues would need a whole core.
The cost of watches is one more round trip for the first message of a quiet queue that another node leads.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from typing import Final

from odradek.common.slices import UNPAUSED_STEPS, Limiter, Steps, begin
from odradek.node.calls.consuming import REQUEST_TIMEOUT_S
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.queues.consuming.share_member import ShareMember
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.watch import POLL_MS, PartitionsWatch
from odradek.node.queues.state.poison import ANY_RISK
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import WatchQueuesRequest, WatchQueuesResponse

_BATCH_MAX: Final = 500
"""A request cancels at most so many watches, and takes no further new one once it names so many partitions."""
_PAUSE_S: Final = 0.1
"""The time between the end of a session and the next one."""
_WAKES_PER_TURN: Final = 32


class Watch:
    """One wait of a member for a message from one leader. `Watches.watch` sets it."""

    __slots__ = (
        "_on_wake",
        "_watches",
        "leader",
        "member",
        "partitions",
        "risk_filter",
        "watch_id",
        "withdraw",
    )

    def __init__(
        self,
        watches: Watches,
        member: ShareMember,
        leader: int,
        partitions: Sequence[PartitionId],
        risk_filter: int,
        on_wake: Callable[[ErrorCode], None],
    ) -> None:
        self.watch_id = next(watches.ids)
        self.member = member
        self.leader = leader
        self.partitions = partitions
        self.risk_filter = risk_filter
        self.withdraw: Callable[[], object] | None = None
        """Cancels the watch at its leader."""
        self._watches = watches
        self._on_wake: Callable[[ErrorCode], None] | None = on_wake

    def wake(self, error: ErrorCode) -> None:
        """Call the owner in a later turn of the event loop, unless it cancels the watch before."""
        self._watches.waking.call_soon(partial(self._call_owner, error))

    def _call_owner(self, error: ErrorCode) -> None:
        on_wake = self._on_wake
        self.cancel()
        if on_wake is not None:
            on_wake(error)

    def cancel(self) -> None:
        """End the watch without a call. It does nothing to a watch that is over."""
        if self._on_wake is None:
            return
        self._on_wake = None
        self._watches.forget(self)
        if self.withdraw is not None:
            self.withdraw()
            self.withdraw = None


class Watches:
    """The watches of this node's subscriptions and workers."""

    def __init__(self, node_id: int, shares: ShareService) -> None:
        self.ids = count(1)
        self.waking = Limiter(_WAKES_PER_TURN)
        """Spreads the calls of the owners over time, because a failover wakes thousands."""
        self._node_id = node_id
        self._shares = shares
        self._remotes: dict[int, RemoteWatches] = {}
        self._by_topic: dict[bytes, dict[Watch, None]] = {}

    def watch(
        self,
        member: ShareMember,
        leader: int,
        partitions: Sequence[PartitionId],
        on_wake: Callable[[ErrorCode], None],
        risk_filter: int = ANY_RISK,
    ) -> Watch:
        """Have `on_wake` called once, in a later turn, when `leader` may have a message in these partitions.

        It gets NONE, or an error to treat like that of an acquisition."""
        assert partitions, "a watch without partitions would never wake"
        watch = Watch(self, member, leader, partitions, risk_filter, on_wake)
        for topic_id, _ in partitions:
            self._by_topic.setdefault(topic_id, {})[watch] = None
        if self._has_lost_leader(watch):
            watch.wake(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        elif leader == self._node_id:
            self._set_locally(watch)
        else:
            self._set_remotely(watch)
        return watch

    def _set_locally(self, watch: Watch) -> None:
        local = PartitionsWatch(self._shares, watch.member.member_id, watch.risk_filter, watch.wake)
        watch.withdraw = local.cancel
        begin(local.start(watch.member.group_id, watch.partitions), UNPAUSED_STEPS)

    def _set_remotely(self, watch: Watch) -> None:
        remote = self._remotes.get(watch.leader)
        if remote is None:
            remote = RemoteWatches(self._shares.ports, self._node_id, watch.leader)
            self._remotes[watch.leader] = remote
        watch.withdraw = partial(remote.remove, watch.watch_id)
        remote.add(watch)

    def forget(self, watch: Watch) -> None:
        topic_ids = dict(watch.partitions).keys()  # each topic once
        for topic_id in topic_ids:
            of_topic = self._by_topic[topic_id]
            del of_topic[watch]
            if not of_topic:
                del self._by_topic[topic_id]

    def on_image(self, delta: MetadataDelta) -> None:
        """Wake the watches whose leader was replaced. That leader may be dead or frozen, and never say so."""
        for node_id, remote in self._remotes.items():
            if node_id in delta.changed_brokers:
                remote.start_anew()  # the poll may wait for a process that has lost its power
        if self._by_topic:
            begin(self._follow_leaders([*delta.changed_topics, *delta.deleted_topics]), UNPAUSED_STEPS)

    def _follow_leaders(self, topic_ids: list[bytes]) -> Steps[None]:
        for topic_id in topic_ids:
            for watch in list(self._by_topic.get(topic_id, ())):
                if self._has_lost_leader(watch):
                    watch.wake(ErrorCode.NOT_LEADER_OR_FOLLOWER)
                yield
            yield

    def _has_lost_leader(self, watch: Watch) -> bool:
        topics = self._shares.ports.image().topics_by_id
        for topic_id, index in watch.partitions:
            topic = topics.get(topic_id)
            if topic is None or topic.partitions[index].leader != watch.leader:
                return True
        return False

    def stop(self) -> None:
        for remote in self._remotes.values():
            remote.stop()


class RemoteWatches:
    """The watches at one other node. It keeps a session there as long as it has any."""

    def __init__(self, ports: SharePorts, node_id: int, leader: int) -> None:
        self._ports = ports
        self._node_id = node_id
        self._leader = leader
        self._watches: dict[int, Watch] = {}
        self._session_id = 0
        self._unsent: dict[int, Watch] = {}
        """Those of `_watches` that no request of this session has carried."""
        self._cancelled: list[int] = []
        """The watches that the leader has got in this session, and is yet to drop."""
        self._has_changes = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def add(self, watch: Watch) -> None:
        self._watches[watch.watch_id] = watch
        self._unsent[watch.watch_id] = watch
        self._has_changes.set()
        if self._task is None:
            self.start_anew()

    def remove(self, watch_id: int) -> None:
        if self._watches.pop(watch_id, None) is None:  # the leader has reported it
            return
        if self._unsent.pop(watch_id, None) is None:
            self._cancelled.append(watch_id)
            self._has_changes.set()

    def start_anew(self) -> None:
        """Give up the session, and set all watches in a new one."""
        self.stop()
        self._task = asyncio.create_task(self._run())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        while self._watches:
            await self._run_session()
            await asyncio.sleep(_PAUSE_S)
        self._task = None

    async def _run_session(self) -> None:
        """Set all watches in a new session, and keep it until a request fails or no watch is left."""
        self._session_id = self._ports.random.getrandbits(63)
        self._unsent = dict(self._watches)
        self._cancelled.clear()
        opening = self._take_changes()
        opening.opens_session = True
        if await self._ask(opening) is None:
            return
        tasks = [asyncio.create_task(self._send_changes()), asyncio.create_task(self._poll())]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()

    async def _send_changes(self) -> None:
        while True:
            while not (self._unsent or self._cancelled):
                self._has_changes.clear()
                await self._has_changes.wait()
            if await self._ask(self._take_changes()) is None:
                return

    def _take_changes(self) -> WatchQueuesRequest:
        request = WatchQueuesRequest(cancelled=self._cancelled[:_BATCH_MAX])
        del self._cancelled[:_BATCH_MAX]
        room = _BATCH_MAX
        for watch in self._unsent.values():
            request.added.append(_as_added(watch))
            room -= len(watch.partitions)
            if room <= 0:
                break
        for added in request.added:
            del self._unsent[added.watch_id]
        return request

    async def _poll(self) -> None:
        while True:
            response = await self._ask(WatchQueuesRequest(is_poll=True), POLL_MS / 1000)
            if response is None or not (response.woken or self._watches):
                return
            for woken in response.woken:
                watch = self._watches.pop(woken.watch_id, None)
                if watch is not None:
                    watch.wake(ErrorCode(woken.error_code))

    async def _ask(self, request: WatchQueuesRequest, wait_s: float = 0.0) -> WatchQueuesResponse | None:
        """Send a request of the session once. None if it has failed."""
        request.node_id = self._node_id
        request.session_id = self._session_id
        router = self._ports.router
        deadline = after(wait_s + REQUEST_TIMEOUT_S)
        try:
            response: WatchQueuesResponse = await router.attempt(
                router.own, request, deadline, to=self._leader
            )
        except NoAnswerError:
            return None
        return None if response.error_code else response


def _as_added(watch: Watch) -> WatchQueuesRequest.AddedWatch:
    return WatchQueuesRequest.AddedWatch(
        watch_id=watch.watch_id,
        group_id=watch.member.group_id,
        member_id=watch.member.member_id,
        risk_filter=watch.risk_filter,
        partitions=[
            WatchQueuesRequest.WatchedPartition(topic_id=topic_id, index=index)
            for topic_id, index in watch.partitions
        ],
    )
