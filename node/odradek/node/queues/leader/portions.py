"""Divides a declared queue's messages among the subscriptions of several nodes, so that each consumer gets as many.

A subscription names in each fetch how many of its consumers have credit. It *competes* while it waits here, and between
two fetches if it has credit left. Otherwise the one that happens to wait would get a whole burst, and the workers of
the others would stay idle.

The waiting messages are divided in proportion to the consumers, and so is each one that arrives later. A subscription
acquires no more than its portion, rounded up. The portions add up to the waiting messages, so one can always acquire.

A subscription whose consumers are quick names none of them, and its fetch `is_undivided`: its portion is its credit.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import Final

from odradek.node.queues.leader import acquiring
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.priorities import RETURN_MS
from odradek.node.queues.leader.sessions import ShareSession, ShareSessions

_ROUNDING: Final = 1e-6


def portion_of(
    share: SharePartition, session: ShareSession, sessions: ShareSessions, now_ms: int
) -> int | None:
    """Return how many records a subscription may acquire now, or None if no other one competes with it."""
    competing = _competing(sessions.node_bound.get(share.group_id, ()), session.priority, now_ms)
    if share.queue is None or len(competing) < 2 or not session.has_portion:
        return None
    waiting = share.queue.fair_share(share.partition.log.high_watermark, members=1)
    undivided = waiting - sum([one.portion for one in competing])
    if undivided < -_ROUNDING:  # messages also expire, or go to other members
        _forget_portions(competing)
        undivided = waiting
    for_each_consumer = undivided / sum([one.consumers for one in competing])
    for one in competing:
        one.portion += for_each_consumer * one.consumers
    return max(ceil(session.portion - _ROUNDING), 0)


def _competing(subscriptions: Sequence[ShareSession], priority: int, now_ms: int) -> list[ShareSession]:
    """Return the subscriptions that compete. If they are not those of the last time, all is divided anew."""
    competing = []
    has_changed = False
    for one in subscriptions:
        has_credit = one.consumers > 0 and (now_ms < one.asked_ms + RETURN_MS or one.is_waiting)
        competes = has_credit and one.priority == priority
        has_changed |= competes != one.has_portion
        one.has_portion = competes
        if competes:
            competing.append(one)
    if has_changed:
        _forget_portions(competing)
    return competing


def _forget_portions(competing: list[ShareSession]) -> None:
    for one in competing:
        one.portion = 0.0


def hold_back(share: SharePartition, session: ShareSession, now_ms: int) -> None:
    """Leave the records to the others, and wake the waiters when one may have failed to come. Raises ShareError."""
    share.has_portions = True
    if acquiring.has_records(share, session.member_id, now_ms):
        acquiring.pass_turn(share, session.member_id)
        share.timer.schedule(now_ms + RETURN_MS)
