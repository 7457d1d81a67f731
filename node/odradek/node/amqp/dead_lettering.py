"""Publishes the dead messages of a queue to its dead-letter exchange, with their history in the header `x-death`.

`queues/dead_letters/to_exchange` finishes a message only after that. `permissions` decides which queues may get a
dead letter.

A dead letter skips the queues that would close a cycle. If that leaves none, it is dropped, or with
`x-dead-letter-strategy=at-least-once` waits for another route. No other dead letter ends without being in a queue.

A full queue takes a dead letter beyond its limit, except as `_exceeds_limit` says. A dead letter waits for any other
queue that refuses it, while the rest get their copies. If an alias or a subscriber's queue refuses one dead letter for
its publisher or its content, later ones pass it.

A dead letter has no publisher to refuse, and needs the same disk space in either queue. Dropping it would apply one
queue's limit to another's messages, and waiting in the queue where it died costs memory and retries.

Source: RabbitMQ's "Dead Letter Exchanges", and RabbitMQ 4.2, observed.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import Final, NamedTuple

from odradek.node.amqp.copies import MessageCopier
from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.messages import PUBLISHER_HEADER, AmqpMessage, Destination, changed, message_of
from odradek.node.amqp.permissions import DeadLetterPermissions, RefusedQueue
from odradek.node.amqp.publishing import destinations_of_dead_letter
from odradek.node.amqp.replies.addresses import ReplyAddresses, addresses_among
from odradek.node.amqp.routing import ExchangeRouter, ReachedQueue, find_exchange
from odradek.node.calls.call import CallPorts
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.dead_letters.dead_messages import (
    DeadLetterRound,
    DeadLetterState,
    DeadMessage,
    IfFull,
)
from odradek.node.queues.limits.rule import EXCEEDING_HEADER, Amount, declared_limit
from odradek.node.queues.options import options_of
from odradek.node.queues.publishing.batch import QueueFull, RecordCopy, SubscriberRefusal
from odradek.node.queues.publishing.writer import MessageWriter
from odradek.node.queues.state.queue import EXCEEDED, EXPIRED, OVERFLOWED
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import (
    Table,
    array_field,
    field_of,
    read_array,
    read_table,
    table_field,
    value_of,
)
from odradek.proto.kafka.record_batch import Header, Record

_REASONS: Final = {EXPIRED: "expired", EXCEEDED: "delivery_limit", OVERFLOWED: "maxlen"}
_REJECTED: Final = "rejected"
_PASSED_HEADER: Final = "amqp.passed"
_SLOW_WRITE_S: Final = 2.0
"""How long the dead letters for other queues wait for a write."""

_Destinations = tuple[dict[str, Destination], list[RefusedQueue]]


class _DeadLetter(NamedTuple):
    """The copy of a dead letter for one queue."""

    state: DeadLetterState
    queue_key: str
    copy: RecordCopy


async def publish_dead(
    ports: CallPorts,
    router: ExchangeRouter,
    replies: ReplyAddresses,
    writer: MessageWriter,
    queue: DeclaredQueueRecord,
    dead: list[DeadMessage],
    this_round: DeadLetterRound,
) -> None:
    """Write dead letters in their order, and note in the state of each where it is, and why it must wait."""
    batch = _DeadLetterBatch(ports, router, replies, writer, queue, this_round)
    for one in dead:
        batch.add(one)
    await batch.write()


class _DeadLetterBatch:
    """Some dead letters of one queue, sorted by the partitions that they go to."""

    def __init__(
        self,
        ports: CallPorts,
        router: ExchangeRouter,
        replies: ReplyAddresses,
        writer: MessageWriter,
        queue: DeclaredQueueRecord,
        this_round: DeadLetterRound,
    ) -> None:
        options = options_of(queue)
        self._ports = ports
        self._router = router
        self._replies = replies
        self._copier = MessageCopier(ports)
        self._writer = writer
        self._queue = queue
        self._round = this_round
        self._must_arrive = options.keeps_unrouted
        self._exchange_name = options.dead_letter_exchange or ""
        self._exchange = find_exchange(this_round.image, queue.vhost, self._exchange_name)
        self._by_partition: dict[tuple[str, int], list[_DeadLetter]] = defaultdict(list)
        self._checked: dict[object, _Destinations] = {}

    def add(self, dead: DeadMessage) -> None:
        record, state = dead
        reason = _REASONS.get(state.reason, _REJECTED)
        message = message_of(record, self._queue.name)
        dead_letter, keys = dead_letter_of(message, self._queue, reason, self._ports.wall_ms())
        passed = [] if reason == _REJECTED else _passed(record, self._queue)
        if not self._exchange_name:
            self._send_as_reply(dead_letter, keys, state)
        reached = self._route(dead_letter, keys)
        onward = [found for found in reached if found.queue.key.encode() not in passed]
        if not onward:
            if self._must_arrive and not state.written_to:
                state.problem = self._why_unrouted(reached)
            return
        onward = self._without_deleted(onward, state)
        has_expired = state.reason == EXPIRED
        destinations, refused = self._destinations(record, onward, dead_letter.routing_key, has_expired)
        for found, why in refused:
            if found.queue.key in state.written_to:
                continue
            if found.queue.target_topic:  # later dead letters may have other publishers, so they go on
                state.problem = why
            else:
                self._fail(state, found.queue.key, why)
        for key, to in destinations.items():
            if key not in state.written_to:
                self._add_copy(dead_letter, state, key, to, passed)

    def _is_deleted(self, topic: str) -> bool:
        """Whether a topic was deleted during the round. Another one may have its name by now."""
        routed_to = self._round.image.topics_by_name[topic]
        return routed_to.topic_id not in self._ports.image().topics_by_id

    def _without_deleted(self, reached: list[ReachedQueue], state: DeadLetterState) -> list[ReachedQueue]:
        """Return the queues that still exist. If one does not, the next round routes the dead letter again."""
        existing = []
        for found in reached:
            if self._is_deleted(found.queue.topic):
                self._fail(state, found.queue.key, _was_deleted(found.queue.topic))
            else:
                existing.append(found)
        return existing

    def _send_as_reply(self, dead_letter: AmqpMessage, keys: list[str], state: DeadLetterState) -> None:
        """Pass a dead letter of the default exchange to the consumers of direct replies that it names, once."""
        assert self._exchange is not None
        vhost = self._queue.vhost
        for address in addresses_among(keys):
            key = resource_name(vhost, address)
            if key in state.written_to:
                continue
            permissions = DeadLetterPermissions(self._ports, self._queue, self._exchange)
            if permissions.allows_name(DeclaredQueueRecord(key=key, vhost=vhost, name=address)):
                self._replies.publish_dead(vhost, address, dead_letter)
                state.written_to.add(key)

    def _route(self, dead_letter: AmqpMessage, keys: list[str]) -> list[ReachedQueue]:
        if self._exchange is None:
            return []
        content = dead_letter.content
        routed = self._router.route(
            self._round.image, self._exchange, keys, content.headers, content.properties
        )
        return list(routed.queues.values())

    def _destinations(
        self, record: Record, onward: list[ReachedQueue], routing_key: bytes, has_expired: bool
    ) -> _Destinations:
        """Check the permissions once for dead letters that have the same publisher and the same route."""
        assert self._exchange is not None
        publisher = dict(record.headers).get(PUBLISHER_HEADER)
        way = tuple((one.queue.key, one.is_delayed, one.is_optional) for one in onward)
        key = publisher, routing_key, way, has_expired
        if key not in self._checked:
            self._checked[key] = destinations_of_dead_letter(
                self._ports, self._queue, record, self._exchange, onward, routing_key, has_expired
            )
        return self._checked[key]

    def _why_unrouted(self, reached: list[ReachedQueue]) -> str:
        if not reached:
            return f"the dead-letter exchange '{self._exchange_name}' leads to no queue"
        return (
            f"a dead letter would cycle: its route leads back to the queue '{reached[0].queue.name}',"
            " and no consumer has rejected it since it died there"
        )

    def _add_copy(
        self, dead_letter: AmqpMessage, state: DeadLetterState, key: str, to: Destination, passed: list[bytes]
    ) -> None:
        if key in self._round.failed:
            self._fail(state, key, self._round.failed[key])
            return
        try:
            copies, refusals = self._copier.copies_of(dead_letter, [to])
        except AmqpError as refusal:  # of this dead letter alone, so later ones go on
            state.problem = str(refusal)
            return
        if refusals:
            state.problem = refusals[key]
            return
        (copy,) = copies
        if passed and not copy.to.is_alias:
            copy = _with_header(copy, (_PASSED_HEADER, b" ".join(passed)))
        if self._exceeds_limit(dead_letter, to):
            copy = _with_header(copy, EXCEEDING_HEADER)
        self._by_partition[copy.to.topic, copy.to.partition].append(_DeadLetter(state, key, copy))

    def _exceeds_limit(self, dead_letter: AmqpMessage, to: Destination) -> bool:
        """Whether a dead letter needs the header with which a full queue takes it.

        It waits for room only if its source keeps unrouted dead letters, or its destination is an alias. Even then it
        does not if too many dead letters wait in the source, or if the wait would never end or would lose it."""
        limit = declared_limit(to.queue.topic, to.options)
        if limit is None and not to.queue.is_alias:
            return False  # it is never full; the limit of an alias is in the native queue, and unknown here
        if self._round.if_full is not IfFull.MAY_WAIT:
            return self._round.if_full is IfFull.EXCEED
        may_wait = self._must_arrive or to.queue.is_alias
        never_fits = limit is not None and Amount(1, len(dead_letter.body)).exceeds(limit.most)
        source_goes_with_client = bool(self._queue.owner) or self._queue.is_auto_delete
        return not may_wait or never_fits or source_goes_with_client

    def _fail(self, state: DeadLetterState, queue_key: str, problem: str) -> None:
        state.problem = self._round.failed[queue_key] = problem
        state.waits_for.add(queue_key)

    async def write(self) -> None:
        """Write to all partitions at once. A slow write is left running, so that no dead letter is written twice."""
        if not self._by_partition:
            return
        writes = {
            self._begin_write(dead_letters): dead_letters for dead_letters in self._by_partition.values()
        }
        done, _ = await asyncio.wait(writes, timeout=_SLOW_WRITE_S)
        for write, dead_letters in writes.items():
            if write in done:
                write.result()
            else:
                for one in dead_letters:
                    self._fail(one.state, one.queue_key, _no_answer(one))

    def _begin_write(self, dead_letters: list[_DeadLetter]) -> asyncio.Task[None]:
        write = asyncio.create_task(self._write_to_partition(dead_letters))
        self._round.writes[write] = {one.queue_key: _no_answer(one) for one in dead_letters}
        write.add_done_callback(self._round.writes.pop)
        return write

    async def _write_to_partition(self, dead_letters: list[_DeadLetter]) -> None:
        topic = dead_letters[0].copy.to.topic
        failures = await self._writer.write_dead_letters([one.copy for one in dead_letters])
        if self._is_deleted(topic):  # the writer counts a message for a deleted queue as stored
            failures = dict.fromkeys(range(len(dead_letters)), _was_deleted(topic))
        overflowed = []
        for position, (state, queue_key, copy) in enumerate(dead_letters):
            failure = failures.get(position)
            if failure is None:
                state.written_to.add(queue_key)
            elif isinstance(failure, SubscriberRefusal):
                state.problem = failure
            elif isinstance(failure, QueueFull) and self._round.if_full is IfFull.REFUSE:
                state.problem = failure
                overflowed.append(copy.entry)
            else:
                self._fail(state, queue_key, failure)
        self._writer.write_refused(topic, overflowed)


def _with_header(copy: RecordCopy, header: Header) -> RecordCopy:
    now_ms, record_key, body, headers = copy.entry
    _, value = header
    return RecordCopy(copy.to, (now_ms, record_key, body, [*headers, header]), copy.size + len(value or b""))


def _was_deleted(topic: str) -> str:
    return f"the topic '{topic}' was deleted"


def _no_answer(dead_letter: _DeadLetter) -> str:
    return f"the topic '{dead_letter.copy.to.topic}' has not answered yet"


def _passed(record: Record, queue: DeclaredQueueRecord) -> list[bytes]:
    """Return the queues in which a message has died since a client published or rejected it.

    It would circle by itself if it came to one again. `x-death` cannot tell, because clients publish it too."""
    return [*(dict(record.headers).get(_PASSED_HEADER) or b"").split(), queue.key.encode()]


def dead_letter_of(
    message: AmqpMessage, queue: DeclaredQueueRecord, reason: str, now_ms: int
) -> tuple[AmqpMessage, list[str]]:
    """Return a dead letter, and its routing keys."""
    options, content = options_of(queue), message.content
    properties, headers = dict(content.properties), dict(content.headers)
    copies = value_of(headers.get("CC"))
    keys = [message.routing_key.decode(errors="surrogateescape")]
    keys += (key for key in copies if isinstance(key, str)) if isinstance(copies, list) else ()
    death = {
        "count": field_of(1),
        "reason": field_of(reason),
        "queue": field_of(queue.name),
        "time": b"T" + (now_ms // 1000).to_bytes(8),
        "exchange": field_of(message.exchange),
        "routing-keys": array_field(map(field_of, keys)),
    }
    if (expiration := properties.pop("expiration", None)) is not None:
        death["original-expiration"] = field_of(expiration)
    deaths = _with_death(headers.get("x-death", b"V"), death)
    headers["x-death"] = array_field(map(table_field, deaths))
    for name in ("reason", "queue", "exchange"):
        headers.setdefault(f"x-first-death-{name}", death[name])
        headers[f"x-last-death-{name}"] = death[name]
    routing_key = message.routing_key
    if options.dead_letter_routing_key is not None:
        keys = [options.dead_letter_routing_key]
        routing_key = keys[0].encode(errors="surrogateescape")
        headers.pop("CC", None)
    exchange = (options.dead_letter_exchange or "").encode(errors="surrogateescape")
    return AmqpMessage(exchange, routing_key, changed(content, properties, headers), message.body), keys


def _with_death(field: bytes, death: Table) -> list[Table]:
    """Return the deaths of a message, the latest first. One in the same queue for the same reason is counted up."""
    earlier = read_array(field[5:]) if field.startswith(b"A") else []
    deaths = [death]
    for one in (read_table(one[5:]) for one in earlier if one.startswith(b"F")):
        count = value_of(one.get("count"))
        if (one.get("queue"), one.get("reason")) != (death["queue"], death["reason"]):
            deaths.append(one)
        elif type(count) is int and 0 < count < 2**62:
            deaths[0] = one | {"count": field_of(count + 1)}
    return deaths
