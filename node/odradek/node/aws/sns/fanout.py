"""Stores the copies of the notifications of one request in the subscribed queues.

A copy that its queue can never take goes to the subscription's dead-letter queue, or else is dropped. Either is counted
and logged, and the publisher is not told, as at AWS. Any other failure is the publisher's to repeat, after the other
queues have got their copies. A fan-out that has begun goes on when its publisher disconnects.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import UNPAUSED_STEPS, Steps, run_if_long
from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import QUEUE_DOES_NOT_EXIST, REQUEST_THROTTLED, SERVICE_UNAVAILABLE, AwsError
from odradek.node.aws.messages.attributes import attributes_size
from odradek.node.aws.messages.message import AwsMessage
from odradek.node.aws.permissions import why_no_copies
from odradek.node.aws.sns.copies import NotificationCopier
from odradek.node.aws.sns.errors import THROTTLED
from odradek.node.aws.sns.message_ids import original_id
from odradek.node.aws.sns.routes import SnsRoute, TopicRoutes
from odradek.node.aws.sqs.attributes import attributes_of
from odradek.node.aws.sqs.lookup import find_queue
from odradek.node.aws.sqs.sending import Outgoing, Sent, fits_log, store_messages

_ROUND_COPIES: Final = 200
_ROUND_BYTES: Final = 2 * 1024 * 1024
"""A round ends with the subscription that fills it, so that the copies for one queue are stored together."""
_UNATTENDED_MAX: Final = 32
"""The most fan-outs that go on without their publishers. Each holds a round, which no connection's limits cover."""
_NO_QUEUE: Final = "The queue does not exist."

_warnings: Final = RateLimitedLog(logging.getLogger(__name__))


class _PlacedCopy(NamedTuple):
    """A copy with the queue that it goes to."""

    number: int
    """That of its notification in the request."""
    route: SnsRoute
    outgoing: Outgoing
    is_dead_letter: bool


class _Round(NamedTuple):
    """The copies for the first `routes` of those that are unserved."""

    copies: list[_PlacedCopy]
    routes: int


class Fanout:
    """Makes and stores copies in rounds, so that a request holds only a few of them at a time."""

    def __init__(self, call: AwsCall, routes: TopicRoutes, copiers: Sequence[NotificationCopier]) -> None:
        self._call = call
        self._counts = call.sns.counts
        self._routes = routes
        self._unserved = list(routes.by_id.values())
        """The routes whose copies no round has yet."""
        self._copiers = copiers
        self._ids = [copier.message.id for copier in copiers]
        self._failure: AwsError | None = None

    async def run(self) -> list[str]:
        """Return the id of each notification, which for a duplicate is that of its original. Raises AwsError."""
        access = self._call.ports.access
        if access.is_enabled and not access.authorizer.is_current:  # no subscriber would seem to have Read
            raise AwsError(SERVICE_UNAVAILABLE, "This node has not loaded the ACLs yet.")
        try:
            await self._store_rounds()
        except asyncio.CancelledError:
            if 0 < len(self._unserved) < len(self._routes.by_id):
                self._go_on_unattended()
            raise
        if self._failure is not None:
            # The stored error would form a cycle with its traceback.
            raise AwsError(self._failure.type, self._failure.message)
        self._counts.published += len(self._ids)
        return self._ids

    def _go_on_unattended(self) -> None:
        tasks = self._call.sns.unattended
        if len(tasks) < _UNATTENDED_MAX:
            task = self._call.queues.spawn(self._store_rounds())
            tasks.add(task)
            task.add_done_callback(tasks.discard)

    async def _store_rounds(self) -> None:
        while self._unserved:
            copies, routes = await run_if_long(self._next_round(), UNPAUSED_STEPS)
            del self._unserved[:routes]
            while copies:
                copies = await self._store(copies)

    def _next_round(self) -> Steps[_Round]:
        copies: list[_PlacedCopy] = []
        size = 0
        for count, route in enumerate(self._unserved, start=1):
            for number, copier in enumerate(self._copiers):
                if not (yield from copier.passes(route, self._routes.keys)):
                    self._counts.filtered += 1
                elif copy := self._place(number, route):
                    copies.append(copy)
                    size += _size(copy.outgoing.message)
                yield
            if len(copies) >= _ROUND_COPIES or size >= _ROUND_BYTES:
                return _Round(copies, count)
        return _Round(copies, len(self._unserved))

    def _place(self, number: int, route: SnsRoute) -> _PlacedCopy | None:
        copier = self._copiers[number]
        message = copier.copy_for(route)
        if route.is_raw and copier.raw_problem:
            return self._dead_letter(number, route, message, copier.raw_problem)
        placed = self._address(route, route.row.queue, message)
        if isinstance(placed, str):
            return self._dead_letter(number, route, message, placed)
        return _PlacedCopy(number, route, placed, is_dead_letter=False)

    def _dead_letter(
        self, number: int, route: SnsRoute, message: AwsMessage, reason: str
    ) -> _PlacedCopy | None:
        if route.dead_letter_queue:
            placed = self._address(route, route.dead_letter_queue, message)
            if not isinstance(placed, str):
                _warn(route, f"goes to the queue {route.dead_letter_queue}", reason)
                return _PlacedCopy(number, route, placed, is_dead_letter=True)
            reason += f" Nor can the queue {route.dead_letter_queue} take it: {placed}"
        self._drop(route, reason)
        return None

    def _drop(self, route: SnsRoute, reason: str) -> None:
        self._counts.dropped += 1
        queue = find_queue(self._call.ports.image(), route.row.queue)
        if queue is None:
            _warn(route, "is dropped", reason)
        else:
            cause = f"one of the SNS topic {route.row.topic} is dropped: {reason}"
            self._call.queues.refusals.count(queue.key, cause)

    def _address(self, route: SnsRoute, name: str, message: AwsMessage) -> Outgoing | str:
        """Return the message for a queue, or the reason why that cannot get it."""
        queue = find_queue(self._call.ports.image(), name)
        if queue is None:
            return _NO_QUEUE
        if refusal := why_no_copies(self._call.ports, route.row, name):
            return refusal
        most = attributes_of(queue).message_bytes_max
        if _size(message) > most:
            return f"It is larger than the queue's MaximumMessageSize of {most} bytes."
        outgoing = Outgoing(queue, message)
        if not fits_log(self._call, outgoing):
            return "It is larger than max.message.bytes of the queue's topic."
        return outgoing

    async def _store(self, copies: list[_PlacedCopy]) -> list[_PlacedCopy]:
        """Store copies, and return the dead letters of those whose queue was deleted meanwhile."""
        dead_letters = []
        answers = await store_messages(self._call, [copy.outgoing for copy in copies])
        for copy, answer in zip(copies, answers, strict=True):
            if isinstance(answer, Sent):
                self._on_stored(copy, answer)
            elif answer.type is not QUEUE_DOES_NOT_EXIST:
                error_type = THROTTLED if answer.type is REQUEST_THROTTLED else answer.type
                self._failure = AwsError(error_type, answer.message)
            elif copy.is_dead_letter:
                self._drop(copy.route, "Its dead-letter queue was deleted.")
            elif dead_letter := self._dead_letter(copy.number, copy.route, copy.outgoing.message, _NO_QUEUE):
                dead_letters.append(dead_letter)
        return dead_letters

    def _on_stored(self, copy: _PlacedCopy, sent: Sent) -> None:
        if sent.message_id != copy.outgoing.message.id:
            original = original_id(sent.message_id, copy.route.row.subscription_id)
            if original is not None:
                # Ids begin with their time, so this is the earliest.
                self._ids[copy.number] = min(self._ids[copy.number], original)
        elif copy.is_dead_letter:
            self._counts.dead_lettered += 1
        else:
            self._counts.delivered += 1


def _size(message: AwsMessage) -> int:
    return len(message.body) + attributes_size(message.attributes)


def _warn(route: SnsRoute, fate: str, reason: str) -> None:
    row = route.row
    text = "a message of the SNS topic %s for the queue %s %s: %s"
    _warnings.warn(row.subscription_id + fate, text, row.topic, row.queue, fate, reason)
