"""Spreads the leaders of the coordinator shards over the voters, and moves them off a fenced or stopping node.

The preferred leader of shard i is voter i modulo their number. A shard moves there only when that voter is caught up
and has been reachable for a while, because each move makes clients look for their coordinator again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence

from odradek.raft.group import RaftGroup

log = logging.getLogger(__name__)


def balance(node_id: int, shards: Sequence[RaftGroup], is_settled: Callable[[int], bool]) -> None:
    """Start to move each coordinator shard that this node leads to its preferred leader, if that is caught up."""
    moves: list[str] = []
    for number, group in enumerate(shards):
        voters = sorted(group.membership.incoming)
        preferred = voters[number % len(voters)]
        if group.is_leader and preferred != node_id and is_settled(preferred) and _is_ready(group, preferred):
            moves.append(f"{number} to node {preferred}")
            group.transfer_leadership(preferred).add_done_callback(_log_failed_transfer)
    if moves:
        log.info("moving coordinators of consumer groups: shard %s", ", ".join(moves))


def give_up(node_id: int, shards: Sequence[RaftGroup], may_take_over: Callable[[int], bool]) -> None:
    """Start to move each coordinator shard that this node leads, but may not, to another voter that answers.

    The successor need not be caught up, because Raft completes its log during the transfer."""
    moves: list[str] = []
    for number, group in enumerate(shards):
        if not group.is_leader:
            continue
        others = group.membership.incoming - {node_id}
        answering = [one.node_id for one in group.status().members if one.node_id in others and one.answers]
        successors = sorted(filter(may_take_over, answering))
        if successors:
            successor = successors[number % len(successors)]
            moves.append(f"{number} to node {successor}")
            group.transfer_leadership(successor).add_done_callback(_log_failed_transfer)
    if moves:
        log.info("this node is fenced or cut off, and gives up its coordinators: shard %s", ", ".join(moves))


async def hand_over(node_id: int, groups: Sequence[RaftGroup]) -> None:
    """Transfer the leadership of every Raft group that this node leads to a caught-up voter, if there is one."""
    transfers = [
        group.transfer_leadership(to)
        for group in groups
        if group.leader_id == node_id and (to := _successor(node_id, group)) is not None
    ]
    for outcome in await asyncio.gather(*transfers, return_exceptions=True):
        if isinstance(outcome, BaseException):
            log.info("no other node takes over the leadership of a Raft group: %s", outcome)


def _successor(node_id: int, group: RaftGroup) -> int | None:
    others = sorted(group.membership.incoming - {node_id})
    return next((voter for voter in others if _is_ready(group, voter)), None)


def _is_ready(group: RaftGroup, node_id: int) -> bool:
    """Whether a follower has the leader's whole log, and has responded lately."""
    status = group.status()
    return any(
        member.node_id == node_id and member.answers and member.match_index >= status.last_index
        for member in status.members
    )


def _log_failed_transfer(transfer: asyncio.Future[None]) -> None:
    if not transfer.cancelled() and (error := transfer.exception()) is not None:
        log.debug("a coordinator was not moved: %s", error)
