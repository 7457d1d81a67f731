"""Keeps a declared queue's messages for the node whose consumers have the highest priority and credit.

A subscription fetches for the highest priority whose consumers have credit, and names that priority. It outranks the
subscriptions with a lower one while it waits here, and between two fetches if it has credit left. The leader knows
of credit only by these requests, so a message may go to a lower priority while new credit is still on its way.

A partition checks priorities only once a fetch has named one.
"""

from __future__ import annotations

from typing import Final

from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.sessions import ShareSession, ShareSessions

RETURN_MS: Final = 250
"""How long a subscription with credit is expected to fetch again after a response. Its node may be dead."""


def on_fetch(share: SharePartition, session: ShareSession, priority: int) -> None:
    """Note the priority for which a subscription asks."""
    share.has_priorities = True
    session.has_credit = True
    if priority < session.priority:
        share.serve_soon()
    session.priority = priority


def on_wait_over(
    share: SharePartition, session: ShareSession | None, now_ms: int, has_more_credit: bool = False
) -> None:
    """Note that a fetch or a watch has ended. `session` is None if another request has displaced it."""
    if session is not None:
        is_expected = session.has_credit or has_more_credit
        session.expected_until_ms = now_ms + RETURN_MS if is_expected else 0
    share.serve_soon()


def is_outranked(share: SharePartition, session: ShareSession, sessions: ShareSessions, now_ms: int) -> bool:
    """Whether the records are for another member. If so, the waiters are woken when that ends."""
    if not share.is_led:  # the member must learn of that
        return False
    for other in sessions.node_bound.get(share.group_id, ()):
        if other.priority <= session.priority:
            continue
        if other.is_waiting:
            return True
        if now_ms < other.expected_until_ms:
            share.timer.schedule(other.expected_until_ms)
            return True
    return False
