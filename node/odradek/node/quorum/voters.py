"""Changes the voters of a running cluster: first in the metadata group, then in every coordinator shard.

A new voter gets the log as a learner (an observer) first, because a voter that is behind is as bad as one that is down.
A former voter stays a learner, because it may be a broker and needs the metadata. A change begins only when a majority
of the new voters responds: otherwise nothing could be committed afterwards, not even a reversal. Each shard's leader
then copies the members of the metadata group. A change is complete when all shards have done so, and a removed voter
can be switched off. Source: KIP-853 for the responses to administrators; Ongaro's thesis 4.2.1, 4.3.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.controller.operations import ControllerError
from odradek.node.requests.router import after
from odradek.node.runtime.shielding import shielded
from odradek.proto.kafka.errors import ErrorCode
from odradek.raft.core.status import MemberStatus
from odradek.raft.group import RaftGroup
from odradek.raft.ports import MembershipChangeError, RaftError

CATCH_UP_MS: Final = 10_000
"""How long a new voter may take to get the log."""
ANSWER_MS: Final = 2_000
"""How long the leader waits for a majority of the future voters to respond, before it refuses the change."""
_POLL_MS: Final = 20

log = logging.getLogger(__name__)


class VoterChanges:
    """Adds and removes the voters and learners (observers) of the metadata Raft group, on the active controller. The
    `known` nodes, those in `controller.quorum.voters`, stay members even if they do not vote."""

    def __init__(self, metadata: RaftGroup, known: frozenset[int], shards: Sequence[RaftGroup] = ()) -> None:
        self._metadata = metadata
        self._known = known
        self._shards = shards
        self._work: asyncio.Task[None] | None = None
        self._refusals = RateLimitedLog(log)

    @property
    def is_busy(self) -> bool:
        return self._work is not None and not self._work.done()

    async def change(self, voters: frozenset[int], *, until_committed: bool) -> None:
        """Change the quorum to exactly these voters. Without `until_committed`, only start the change.

        Raises ControllerError: NOT_CONTROLLER if this node is not, or no longer, the active controller;
        REQUEST_TIMED_OUT during another change, or if a new voter does not catch up in time.
        """
        if self.is_busy:
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, "another change of the voters is in progress")
        work = self.begin(voters)
        if until_committed:
            await shielded(work)

    def begin(self, voters: frozenset[int]) -> asyncio.Task[None]:
        """Start a change of the voters and return its task. No other change may be running."""
        self._work = asyncio.get_running_loop().create_task(self._carry_out(voters))
        self._work.add_done_callback(self._log_failure)  # also when its client is gone
        return self._work

    def stop(self) -> None:
        """Stop driving a change of the voters. One that is already in the Raft log may still complete."""
        if self._work is not None:
            self._work.cancel()

    def add_learners(self, nodes: frozenset[int]) -> None:
        """Add these nodes as learners, unless a change is in progress. This node must lead the metadata group."""
        membership = self._metadata.membership
        if not nodes <= membership.members and not membership.is_joint and not self.is_busy:
            learners = membership.learners | (nodes - membership.incoming)
            self._metadata.change_membership(membership.incoming, learners).add_done_callback(
                _log_failed_step
            )

    def remove_former_learners(self, kept: frozenset[int]) -> None:
        """If this is the only configured controller, remove the learners outside `kept`, which it cannot reach."""
        membership = self._metadata.membership
        if membership.learners - kept and membership.incoming == self._known and len(self._known) == 1:
            learners = membership.learners & kept
            self._metadata.change_membership(membership.incoming, learners).add_done_callback(
                _log_failed_step
            )

    async def remove_learner(self, node_id: int) -> None:
        """Remove a learner (an observer) from the metadata group, and wait for the commit. Raises ControllerError."""

        def is_forgotten() -> bool:
            membership = self._metadata.membership
            if node_id in membership.learners and not membership.is_joint:
                learners = membership.learners - {node_id}
                self._metadata.change_membership(membership.incoming, learners).add_done_callback(
                    _log_failed_step
                )
            return node_id not in membership.learners and self._metadata.is_membership_committed

        if not await _until(is_forgotten, CATCH_UP_MS):
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, f"node {node_id} is still an observer")

    def _log_failure(self, work: asyncio.Future[None]) -> None:
        if not work.cancelled() and (error := work.exception()) is not None:
            if isinstance(error, ControllerError):
                text = "the change of the voters is not complete: %s"
                self._refusals.warn(str(error), text, error)
            else:
                log.error("the change of the voters failed", exc_info=error)

    async def _carry_out(self, voters: frozenset[int]) -> None:
        group = self._metadata
        before = group.membership
        members = before.members | voters | self._known
        fresh = voters - before.incoming
        try:
            if not fresh <= before.learners:
                await group.change_membership(before.incoming, members - before.incoming)
            if fresh:
                await self._caught_up(fresh)
            await self._answered(voters)
            await group.change_membership(voters, members - voters)
        except MembershipChangeError as error:
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, str(error)) from None
        except RaftError as error:
            raise ControllerError(ErrorCode.NOT_CONTROLLER, str(error), is_undecided=True) from None
        await self._followed()
        log.info("the voters of the controller quorum are %s", listed(voters))

    async def _followed(self) -> None:
        """Wait until all coordinator shards have the metadata group's voters. Raises ControllerError on a timeout."""
        if not await _until(
            lambda: all(has_followed(self._metadata, one) for one in self._shards), CATCH_UP_MS
        ):
            message = (
                "the metadata has the new voters, but not every coordinator shard: keep all nodes running"
            )
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, message)

    async def _caught_up(self, fresh: frozenset[int]) -> None:
        """Wait until the new voters have replicated the log up to its current end, or raise ControllerError."""
        end = self._metadata.status().last_index
        if not await _until(lambda: fresh <= self._having(end), CATCH_UP_MS):
            message = f"node {listed(fresh - self._having(end))} did not receive the metadata in time: is it running?"
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, message)

    async def _answered(self, voters: frozenset[int]) -> None:
        """Wait until a majority of these voters responds to the leader again. Raises ControllerError on a timeout."""
        began_ms = max(member.last_contact_ms or 0 for member in self._members())
        if not await _until(lambda: 2 * len(voters & self._heard_since(began_ms)) > len(voters), ANSWER_MS):
            silent = voters - self._heard_since(began_ms)
            message = (
                f"the voters {listed(voters)} would have no majority, because node {listed(silent)} does not answer:"
                " start it first, or remove it instead"
            )
            raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, message)

    def _heard_since(self, time_ms: int) -> frozenset[int]:
        """Return the members that have responded since `time_ms`. The leader is always one of them."""
        return frozenset(
            member.node_id
            for member in self._members()
            if member.last_contact_ms is not None and member.last_contact_ms >= time_ms
        )

    def _having(self, index: int) -> frozenset[int]:
        return frozenset(member.node_id for member in self._members() if member.match_index >= index)

    def _members(self) -> Sequence[MemberStatus]:
        if not self._metadata.is_leader:
            raise ControllerError(ErrorCode.NOT_CONTROLLER, "this node is no longer the active controller")
        return self._metadata.status().members


def has_followed(metadata: RaftGroup, group: RaftGroup) -> bool:
    """Whether a Raft group, such as a coordinator shard, has committed the same voters as the metadata group."""
    present = group.membership
    return (
        not present.is_joint
        and group.is_membership_committed
        and present.incoming == metadata.membership.incoming
    )


def follow(metadata: RaftGroup, group: RaftGroup) -> None:
    """If this node leads the coordinator shard `group`, change its members to those of the metadata Raft group."""
    wanted, present = metadata.membership, group.membership
    if not group.is_leader or wanted.is_joint or present.is_joint or wanted == present:
        return
    group.change_membership(wanted.incoming, wanted.learners).add_done_callback(_log_failed_step)


async def _until(is_so: Callable[[], bool], timeout_ms: int) -> bool:
    """Poll a condition until it holds or times out. A member's progress changes without a notification."""
    deadline = after(timeout_ms / 1000)
    while not is_so():
        if after(0) >= deadline:
            return False
        await asyncio.sleep(_POLL_MS / 1000)
    return True


def listed(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(nodes)))


def _log_failed_step(step: asyncio.Future[None]) -> None:
    if not step.cancelled() and (error := step.exception()) is not None:
        log.debug("a Raft group does not have the new voters yet: %s", error)
