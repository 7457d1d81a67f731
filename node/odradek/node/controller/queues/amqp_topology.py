"""Turns changes of AMQP's queues, exchanges and bindings into metadata records, as pure functions.

A queue's row, its topic and its group's configs come and go in one entry, and no binding outlives either of its ends.
So if a deletion has too many bindings for one entry, they go first (`first_part`).
Each change may be repeated. One that finds a row in its way changes nothing, and the caller then compares the two.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from copy import copy
from typing import Final

from odradek.common.slices import Steps
from odradek.node.config.node_config import LARGE_HOST_PROCESSES
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.topics.topics import NewTopic, TopicOutcome, load_of
from odradek.node.metadata.amqp_tables import (
    FROM_EXCHANGE,
    TO_EXCHANGE,
    TO_QUEUE,
    AmqpBindingRecord,
    AmqpExchangeRecord,
    BindingKey,
    DeclaredQueueRecord,
    bindings_at,
)
from odradek.node.metadata.amqp_vhosts import VHOSTS_MAX, AmqpVhostRecord
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.move_tasks import MoveTasksRecord
from odradek.node.metadata.node_bound import node_of
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record, RemoveTopicRecord
from odradek.node.metadata.sqs_queues import is_next_revision
from odradek.proto.amqp.tables import read_table
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode

CreateTopics = Callable[[Sequence[NewTopic]], Steps[ControllerResult[list[TopicOutcome]]]]

EXTRA_LEADERSHIPS_MAX: Final = 100
"""A broker that leads so many partitions more than the average has no claim to the queues that are declared at it."""
UNBOUND_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most bytes of bindings that one entry removes, which leaves as much room for their exchanges."""


def create_queue(
    image: MetadataImage,
    queue: DeclaredQueueRecord,
    topic_configs: dict[str, str],
    group_configs: dict[str, str],
    create_topics: CreateTopics,
    leader: int | None,
) -> Steps[list[Record]]:
    """Raises ItemError, above all if a topic or a group that is no declared queue's has the name."""
    if queue.key in image.declared_queues:
        return []
    if queue.target_topic:
        return [queue]
    if image.topic(queue.key) or image.config(ResourceType.GROUP, queue.key):
        message = f"a topic or a group that is no {queue.protocol} queue has the name '{queue.key}'"
        raise ItemError(ErrorCode.TOPIC_ALREADY_EXISTS, message)
    topic = NewTopic(
        queue.key,
        num_partitions=1,
        configs=topic_configs,
        is_temporary=_is_temporary(queue),
        preferred_leader=leader,
    )
    created = yield from create_topics([topic])
    if (outcome := created.response[0]).error:
        raise ItemError(outcome.error, outcome.message or outcome.error.name)
    return [*created.records, ConfigRecord.of(ResourceType.GROUP, queue.key, group_configs), queue]


def choose_leader(
    image: MetadataImage,
    queue: DeclaredQueueRecord,
    declarer_id: int,
    voters: Collection[int],
    *,
    on_host: bool,
) -> int | None:
    """Return the broker that should lead a new queue, or None to place it like any topic.

    That is the broker at which it is declared, or with `on_host` the process of that host that leads the fewest
    partitions. Otherwise all queues that one connection declares would share a core. Without a declarer, any broker
    will do. With `on_host`, the voter of a large host is spared in both cases."""
    if queue.owner:
        return node_of(queue.owner)  # only that node consumes an exclusive queue
    declarer = image.brokers.get(declarer_id)
    spared = _voters_of_large_hosts(image, voters) if on_host else set()
    if declarer is None:
        near = [*image.brokers.values()] if spared else []
    elif on_host:
        near = [one for one in image.brokers.values() if one.host_id == declarer.host_id]
    else:
        near = [declarer]
    able = [one.broker_id for one in near if one.is_active and not one.unwritable]
    candidates = [one for one in able if not image.is_cordoned(one)]
    if not candidates:
        return None
    led = load_of(image).preferred
    average = sum(led.values()) / len(image.brokers)
    chosen = min(candidates, key=lambda one: (one in spared, led[one], one != declarer_id, one))
    return chosen if led[chosen] < average + EXTRA_LEADERSHIPS_MAX else None


def _voters_of_large_hosts(image: MetadataImage, voters: Collection[int]) -> set[int]:
    processes = Counter(one.host_id for one in image.brokers.values())
    return {voter for voter in voters if processes[voter] >= LARGE_HOST_PROCESSES}


def _is_temporary(queue: DeclaredQueueRecord) -> bool:
    """A durable queue is not. Even if it expires or is auto-delete, it may hold work for weeks."""
    if queue.is_durable:
        return False
    return bool(queue.owner) or queue.is_auto_delete or "x-expires" in read_table(queue.arguments)


def change_vhost(image: MetadataImage, changed: AmqpVhostRecord) -> list[Record]:
    is_new = changed.key not in image.amqp_vhosts
    if is_new and changed.is_removed:
        return []
    if is_new and len(image.amqp_vhosts) >= VHOSTS_MAX:
        message = f"the cluster has metadata for {VHOSTS_MAX} virtual hosts, which is the limit"
        raise ItemError(ErrorCode.POLICY_VIOLATION, message)
    return [changed]


def mark_consumed(image: MetadataImage, key: str) -> list[Record]:
    if (queue := copy(image.declared_queues.get(key))) is None or queue.was_consumed:
        return []
    queue.was_consumed = True
    return [queue]


def set_declarer(image: MetadataImage, asked: DeclaredQueueRecord) -> list[Record]:
    if (queue := copy(image.declared_queues.get(asked.key))) is None or queue.arguments != asked.arguments:
        return []
    queue.principal, queue.client_host = asked.principal, asked.client_host
    queue.declarer_allowed = asked.declarer_allowed
    queue.declarer_denied = asked.declarer_denied
    return [queue]


def update_queue(image: MetadataImage, asked: DeclaredQueueRecord, topic_id: bytes) -> list[Record]:
    """Replace the row of an SQS queue with its next revision. Raises ItemError if the one before is gone."""
    queue = image.declared_queues.get(asked.key)
    if queue == asked:
        return []
    is_next = queue is not None and is_next_revision(asked, queue)
    if not is_next or image.topics_by_name[asked.key].topic_id != topic_id:
        raise ItemError(ErrorCode.RESOURCE_NOT_FOUND, f"another client has changed or deleted '{asked.key}'")
    return [asked]


def delete_queue(image: MetadataImage, asked: DeclaredQueueRecord, topic_id: bytes) -> Steps[list[Record]]:
    """Delete a queue, unless it is a later one of that name: one with another owner or topic."""
    queue, topic = image.declared_queues.get(asked.key), image.topic(asked.key)
    if queue is None or queue.owner != asked.owner:
        return []
    if queue.target_topic:
        return (yield from removals(image, [queue]))
    if topic is None or (topic.topic_id != topic_id and not queue.owner):
        return []
    return [RemoveTopicRecord(topic_id=topic.topic_id), *(yield from removals(image, [queue]))]


def change_exchange(image: MetadataImage, exchange: AmqpExchangeRecord) -> Steps[list[Record]]:
    if (exchange.key in image.amqp_exchanges) != exchange.is_removed:
        return []
    return (yield from removals(image, [exchange])) if exchange.is_removed else [exchange]


def change_binding(image: MetadataImage, binding: AmqpBindingRecord) -> Steps[list[Record]]:
    """Raises ItemError for a new binding if one of its ends has just been deleted."""
    current = image.amqp_bindings.get(binding.key)
    if binding.is_removed:
        return (yield from removals(image, [current])) if current else []
    if current and current.is_of_subscriber == binding.is_of_subscriber:
        return []
    for key, is_exchange in (binding.source, True), (binding.destination, binding.is_to_exchange):
        is_predeclared = is_exchange and key.partition(".")[2].startswith("amq.")
        if not is_predeclared and key not in (image.amqp_exchanges if is_exchange else image.declared_queues):
            raise ItemError(ErrorCode.RESOURCE_NOT_FOUND, f"'{key}' was deleted")
    return [binding]


def removals(
    image: MetadataImage, rows: Iterable[DeclaredQueueRecord | AmqpExchangeRecord | AmqpBindingRecord]
) -> Steps[list[Record]]:
    """Remove rows with their bindings, and each auto-delete exchange that so loses its last. Topics stay."""
    index, left = image.amqp_binding_index, list(rows)
    records: list[Record] = []
    unbound: dict[str, set[BindingKey]] = {}
    exchanges: set[str] = set()
    while left:
        row = left.pop()
        if isinstance(row, DeclaredQueueRecord):
            records.append(DeclaredQueueRecord(key=row.key, is_removed=True))
            if not row.target_topic:
                configs = dict.fromkeys(image.config(ResourceType.GROUP, row.key))
                records.append(ConfigRecord.of(ResourceType.GROUP, row.key, configs))
            if row.key in image.move_tasks:
                records.append(MoveTasksRecord(key=row.key, is_removed=True))
            left += bindings_at(index, TO_QUEUE, row.key)
        elif isinstance(row, AmqpExchangeRecord):
            if row.key not in exchanges:
                exchanges.add(row.key)
                records.append(AmqpExchangeRecord(key=row.key, is_removed=True))
                left += (
                    *bindings_at(index, FROM_EXCHANGE, row.key),
                    *bindings_at(index, TO_EXCHANGE, row.key),
                )
        elif row.key not in (gone := unbound.setdefault(row.source, set())):
            gone.add(row.key)
            records.append(removed := copy(row))
            removed.is_removed = True
            source = image.amqp_exchanges.get(row.source)
            if source and source.is_auto_delete and len(gone) == len(index[FROM_EXCHANGE + row.source]):
                left.append(source)
        yield
    return records


def first_part(image: MetadataImage, records: Sequence[Record]) -> Steps[list[Record]]:
    """If a change removes too many bindings for one entry, return a part of it. The change must then be repeated.

    The part has the bindings that `removals` has found last, so that the repetition still finds all the others. An
    exchange that the change removes goes with the last of its bindings."""
    bindings: dict[BindingKey, AmqpBindingRecord] = {}
    size = 0
    for record in reversed(records):
        if isinstance(record, AmqpBindingRecord) and record.is_removed:
            size += len(encode_to_bytes(record, 0))
            if bindings and size > UNBOUND_BYTES_MAX:
                exchanges = yield from _exchanges_bound_only_by(image, records, bindings)
                return [*bindings.values(), *exchanges]
            bindings[record.key] = record
        yield
    return []


def _exchanges_bound_only_by(
    image: MetadataImage, records: Iterable[Record], bindings: Collection[BindingKey]
) -> Steps[list[Record]]:
    """Return the exchanges among the records that have no other bindings than these."""
    found: list[Record] = []
    for record in records:
        if isinstance(record, AmqpExchangeRecord):
            ends = (
                bindings_at(image.amqp_binding_index, end, record.key) for end in (FROM_EXCHANGE, TO_EXCHANGE)
            )
            if all(one.key in bindings for end in ends for one in end):
                found.append(record)
        yield
    return found
