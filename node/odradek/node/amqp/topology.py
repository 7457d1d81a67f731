"""Serves one connection's declarations, bindings and deletions, with RabbitMQ's checks and the cluster's ACLs.

An ACL names a queue or an exchange by its key, as a topic.
"""

from __future__ import annotations

import asyncio
from base64 import urlsafe_b64encode
from collections.abc import Awaitable
from copy import copy
from typing import Final

from odradek.common import slices
from odradek.node.amqp import arguments
from odradek.node.amqp.errors import (
    AmqpError,
    ReplyCode,
    named,
    not_found,
    precondition_failed,
    translated,
    unavailable,
)
from odradek.node.amqp.host_clients import REPEATS_MAX, count_repeat
from odradek.node.amqp.json_forms import as_from_json
from odradek.node.amqp.routing import find_exchange, routing_type
from odradek.node.amqp.service import AmqpService
from odradek.node.amqp.vhosts import with_default_type
from odradek.node.metadata.amqp_tables import (
    FROM_EXCHANGE,
    AmqpBindingRecord,
    AmqpExchangeRecord,
    DeclaredQueueRecord,
)
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.metadata.tables import AmqpRow
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.errors import ErrorKind, QueueError
from odradek.node.queues.options import DeclaredOptions, queue_options
from odradek.node.quotas.rules import QuotaType
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import Table
from odradek.proto.kafka.messages.between_nodes import TopologyChange

_RESERVED: Final = "amq."
_DECLARATIONS_MAX: Final = 3
_QUEUE_FLAGS: Final = {"durable": "is_durable", "auto_delete": "is_auto_delete"}
_EXCHANGE_FLAGS: Final = {"type": "kind", **_QUEUE_FLAGS, "internal": "is_internal"}


class ClientTopology:
    """The queues, exchanges and bindings of one virtual host, as one connection may see and change them.

    All methods raise AmqpError. `catalog` replaces the node's."""

    def __init__(
        self,
        service: AmqpService,
        context: RequestContext,
        vhost: str,
        owner: str,
        catalog: QueueCatalog | None = None,
    ) -> None:
        self.service = service
        self.context = context
        self.vhost = vhost
        self.owner = owner
        self._ports = service.ports
        self._catalog = catalog or service.queues.catalog
        self._owned: dict[str, bool] = {}
        """The keys of its exclusive queues, each with whether the outcome of its creation is known."""
        self._owned_max = 0
        """Above this size, `_owned` is cleared of the queues that are gone."""
        self._redeclarations: dict[str, int] = {}
        """By key, how often it has declared a queue that existed."""

    # -- finding

    def require(
        self,
        method: str,
        operation: Operation,
        name: str,
        resource: Resource = Resource.TOPIC,
        *,
        only_acls: bool = True,
    ) -> None:
        """Check an ACL. A connection needs none for its own queue with a generated name, which no other can have.

        With `only_acls`, the name is an exchange's, or the caller goes on to `_check_owner`."""
        if name in self._owned and name.partition(".")[2].startswith(_RESERVED):
            return
        access = self._ports.access
        if denial := access.refusal(self.context, method, operation, resource, name, only_acls=only_acls):
            raise AmqpError(ReplyCode.ACCESS_REFUSED, f"access to '{name}' refused: {denial.message}")

    def queue(self, method: str, operation: Operation, name: str) -> DeclaredQueueRecord:
        if (found := self._find_queue(method, operation, name)) is None:
            raise not_found("queue", name, self.vhost)
        return found

    def _find_queue(self, method: str, operation: Operation, name: str) -> DeclaredQueueRecord | None:
        if (found := self._any_queue(method, operation, name)) is not None:
            self._check_owner(found)
        return found

    def _any_queue(self, method: str, operation: Operation, name: str) -> DeclaredQueueRecord | None:
        """Find a queue, even an exclusive one of another connection."""
        self.require(method, operation, key := resource_name(self.vhost, name))
        image = self._ports.image()
        found = image.declared_queues.get(key)
        return None if found is None or has_ended_with_node(image, found.owner) else found

    def _check_owner(self, queue: DeclaredQueueRecord) -> None:
        if queue.owner not in ("", self.owner):
            raise self._locked(queue.name)

    def _locked(self, name: str) -> AmqpError:
        text = f"cannot obtain exclusive access to locked {named('queue', name, self.vhost)}"
        return AmqpError(ReplyCode.RESOURCE_LOCKED, text)

    def _exchange(self, method: str, operation: Operation, name: str) -> AmqpExchangeRecord | None:
        if not name:
            raise AmqpError(ReplyCode.ACCESS_REFUSED, "operation not permitted on the default exchange")
        self.require(method, operation, resource_name(self.vhost, name))
        return find_exchange(self._ports.image(), self.vhost, name)

    def _to_declare(self, key: str, exists: bool) -> Operation:
        """Return what a declaration needs. Repeating one changes nothing, so a client that may only use it can."""
        may_describe = self._ports.access.allows(self.context, Operation.DESCRIBE, Resource.TOPIC, key)
        return Operation.DESCRIBE if exists and may_describe else Operation.CREATE

    def require_declaration(self, method: str, key: str, *, exists: bool) -> None:
        self.require(method, self._to_declare(key, exists), key)

    def require_dead_letters(self, queue: DeclaredQueueRecord) -> None:
        """Check the ACLs that the dead-letter exchange of a new queue needs, if it has one."""
        exchange = queue_options(queue.arguments).dead_letter_exchange
        if exchange is None:
            return
        self.require("queue.declare", Operation.WRITE, _dead_letters_key(queue))
        named_queue = self._ports.image().declared_queues.get(_dead_letters_key(queue))
        if named_queue and named_queue.target_topic and not exchange:
            self.require("queue.declare", Operation.WRITE, named_queue.target_topic)

    def require_alternate(self, exchange: AmqpExchangeRecord) -> None:
        """Check the ACL that the alternate of a new exchange needs, if it has one. It is like a binding."""
        if alternate := arguments.exchange_options(exchange.arguments).alternate:
            self.require("exchange.declare", Operation.WRITE, resource_name(self.vhost, alternate))

    async def readable_topics(self, method: str, queue: DeclaredQueueRecord) -> list[str]:
        if not queue.group:
            text = f"{named('queue', queue.name, self.vhost)} stands for the topic '{queue.topic}', and only takes"
            raise precondition_failed(f"{text} messages: to read them, declare a queue with x-odradek-queue")
        self.check_readable(method, queue, [])
        topics = await self._catalog.topics_of(queue.group) if queue.target_group else [queue.key]
        self.check_readable(method, queue, topics)
        return topics

    def check_readable(self, method: str, queue: DeclaredQueueRecord, topics: list[str]) -> None:
        """An exclusive queue may have taken the name of an alias's target."""
        self.require(method, Operation.READ, queue.group, Resource.GROUP, only_acls=False)
        for topic in topics:
            self.require(method, Operation.READ, topic, only_acls=False)

    # -- queues

    def new_name(self, prefix: str) -> str:
        return prefix + urlsafe_b64encode(self.service.random.randbytes(16)).decode().rstrip("=")

    async def declare_queue(
        self,
        name: str,
        table: Table,
        *,
        durable: bool,
        exclusive: bool,
        auto_delete: bool,
    ) -> tuple[DeclaredQueueRecord, int, int]:
        """Return the queue, its ready messages and its consumers. Without a name, it gets a random one."""
        _check_name("queue", name)
        name = name or self.new_name("amq.gen-")
        asked = DeclaredQueueRecord(key=resource_name(self.vhost, name), vhost=self.vhost, name=name)
        asked.is_durable, asked.is_auto_delete = durable and not exclusive, auto_delete
        asked.owner = self.owner if exclusive else ""
        current = self._ports.image().declared_queues.get(asked.key)
        is_routine = current is not None and count_repeat(self._redeclarations, asked.key) > REPEATS_MAX
        if current and (current.is_auto_delete or current.owner):
            # A client that connects again expects the queues of its last connection to be gone.
            if is_routine or (current.owner and current.owner == self.owner):
                await self.service.host_clients.own_cleaned_up()
            else:
                await self.service.host_clients.cleaned_up()
        for _ in range(_DECLARATIONS_MAX):
            queue, is_new = await self._declare_queue(asked, table)
            # Counting is a use, so that the time which the declaration took does not shorten `x-expires`.
            needs_count = not is_new or queue_options(queue.arguments).expires_ms is not None
            try:
                ready, _, consumers = (
                    await self.counts(queue, is_routine=is_routine) if needs_count else (0, 0, 0)
                )
            except QueueError as failure:
                if failure.kind is not ErrorKind.NOT_FOUND or queue.target_topic:
                    raise
            else:
                return queue, ready, consumers
        raise not_found("queue", name, self.vhost)

    async def _declare_queue(
        self, asked: DeclaredQueueRecord, table: Table
    ) -> tuple[DeclaredQueueRecord, bool]:
        """Return the queue, and whether it is new. It may be deleted at any moment, because it has expired."""
        key, name, what = asked.key, asked.name, named("queue", asked.name, self.vhost)
        if has_ended_with_node(self._ports.image(), asked.owner):  # its queue would be deleted at once
            raise unavailable("this node is fenced")
        current = self._ports.image().declared_queues.get(key)
        exists = current is not None and not has_ended_with_node(self._ports.image(), current.owner)
        self.require_declaration("queue.declare", key, exists=exists)
        # A classic queue may be older than the default, so its clients need not name its type.
        if current is None or not exists or queue_options(current.arguments).is_quorum:
            table = with_default_type(self.service, asked, table)
        asked.arguments = arguments.of_queue(table, what)
        if not exists:
            if current is not None:
                await self._catalog.delete(current, self._catalog.topic_id(current))
            await self._create_queue(asked, what)
        await self._catalog.spread()
        if (current := self._ports.image().declared_queues.get(key)) is None:
            return asked, False
        if current.owner != asked.owner:
            raise self._locked(name)
        check_same_queue(asked, current)
        return current, not exists and not current.target_topic

    async def _note_declarer(self, queue: DeclaredQueueRecord) -> None:
        queue.principal = self.context.principal
        queue.client_host = self.context.client_host
        if queue.has_dead_letters:
            grants = await slices.run(self._ports.access.write_grants(self.context))
            queue.declarer_allowed = grants.allowed
            queue.declarer_denied = grants.denied

    async def _create_queue(self, queue: DeclaredQueueRecord, what: str) -> None:
        _check_room(
            len(self._ports.image().declared_queues), self._ports.config().amqp_max_queues, "queues", "queues"
        )
        options = queue_options(queue.arguments)
        queue.has_dead_letters = options.dead_letter_exchange is not None
        self.require_dead_letters(queue)
        await self._note_declarer(queue)
        if options.target_topic is not None or options.target_group is not None:
            await self._find_target(queue, options, what)
        if queue.owner:
            self._owned[queue.key] = False
        await self._throttle()
        is_generated = queue.name.startswith(_RESERVED)
        await self._audited("queue.declare", queue, self._catalog.create(queue, is_name_fresh=is_generated))
        if queue.owner:
            self._owned[queue.key] = True
            if len(self._owned) > self._owned_max:
                self._forget_deleted()

    def _forget_deleted(self) -> None:
        queues = self._ports.image().declared_queues
        self._owned = {key: is_sure for key, is_sure in self._owned.items() if key in queues or not is_sure}
        self._owned_max = 2 * len(self._owned)

    async def _find_target(self, alias: DeclaredQueueRecord, options: DeclaredOptions, what: str) -> None:
        check_alias(self._ports.image(), alias)
        target = options.target_topic or options.target_group or ""
        if options.target_group is not None:
            self.require("queue.declare", Operation.DESCRIBE, target, Resource.GROUP)
            topics = await self._catalog.topics_of(target)
            alias.target_group, target = target, target if target in topics else topics[0]
        self.require("queue.declare", Operation.DESCRIBE, target)
        await self._ports.router.catch_up()
        if self._ports.image().topic(target) is None:
            raise AmqpError(ReplyCode.NOT_FOUND, f"no topic '{target}' for {what}")
        alias.target_topic = target

    async def counts(self, queue: DeclaredQueueRecord, *, is_routine: bool = False) -> tuple[int, int, int]:
        """Return the numbers of ready messages, of other waiting ones and of consumers. That counts as a use.

        If it `is_routine`, it may lack messages that are still on their way from other processes."""
        if queue.target_group:
            self.require("queue.declare", Operation.DESCRIBE, queue.group, Resource.GROUP)
        ready, waiting = await self._message_counts(queue, is_routine=is_routine)
        return ready, waiting, len(await self._catalog.consumers(queue))

    async def _message_counts(
        self, queue: DeclaredQueueRecord, *, is_routine: bool = False
    ) -> tuple[int, int]:
        if is_routine:
            await self.service.queues.caught_up(queue)
        else:
            await self.service.host_clients.caught_up(queue)
        counts = await self._catalog.count(queue, is_use=True)
        stuck_dead_letters = counts.archiving if counts.problem else 0
        return counts.ready, counts.delayed + stuck_dead_letters

    async def purge_queue(self, name: str) -> int:
        queue = self.queue("queue.purge", Operation.READ, name)
        await self.readable_topics("queue.purge", queue)
        await self.service.host_clients.caught_up(queue)
        self._ports.access.audit.change(self.context, "queue.purge", {"key": queue.key}, [])
        return await self._catalog.purge(queue)

    async def delete_queue(self, name: str, *, if_unused: bool, if_empty: bool) -> int:
        """Return how many messages the queue had. An alias has none, and leaves its target as it is."""
        if (queue := self._find_queue("queue.delete", Operation.DELETE, name)) is None:
            return 0
        topic_id = self._catalog.topic_id(queue)
        messages = 0
        try:
            if not queue.target_topic:
                messages = await self._check_deletion(queue, if_unused=if_unused, if_empty=if_empty)
        except QueueError as failure:
            if failure.kind is not ErrorKind.NOT_FOUND:
                raise
        await self._delete(queue, topic_id)
        return messages

    async def discard_queue(self, name: str) -> None:
        """Delete a queue without counting its messages, for which its leader would have to load it."""
        if (queue := self._find_queue("queue.delete", Operation.DELETE, name)) is not None:
            await self._delete(queue, self._catalog.topic_id(queue))

    async def _delete(self, queue: DeclaredQueueRecord, topic_id: bytes) -> None:
        await self._throttle()
        await self._audited("queue.delete", queue, self._catalog.delete(queue, topic_id))

    async def _check_deletion(self, queue: DeclaredQueueRecord, *, if_unused: bool, if_empty: bool) -> int:
        """Return the number of waiting messages, if the client's conditions allow the deletion."""
        messages = sum(await self._message_counts(queue))
        if if_unused and await self._catalog.consumers(queue):
            raise precondition_failed(f"{named('queue', queue.name, self.vhost)} in use")
        if if_empty and messages:
            raise precondition_failed(f"{named('queue', queue.name, self.vhost)} not empty")
        return messages

    async def delete_exclusive(self) -> None:
        """Delete the connection's exclusive queues, however long the cluster needs for that."""
        self._forget_deleted()
        while (
            self._owned
        ):  # also on a fenced node: if it is unfenced first, no leader takes them for abandoned
            key = next(iter(self._owned))
            queue = self._ports.image().declared_queues.get(key)
            if queue is None or queue.owner != self.owner:
                queue = DeclaredQueueRecord(key=key, owner=self.owner)
            try:
                await self._catalog.delete(queue, self._catalog.topic_id(queue))
            except QueueError as failure:
                if failure.kind is ErrorKind.UNAVAILABLE:
                    continue
            del self._owned[key]

    async def _throttle(self) -> None:
        await asyncio.sleep(self.service.quotas.delay_ms(self.context, QuotaType.MUTATION) / 1000)
        self.service.quotas.charge(self.context, QuotaType.MUTATION, 1)

    # -- exchanges

    async def declare_exchange(self, asked: AmqpExchangeRecord, table: Table, *, passive: bool) -> None:
        """`asked` has the name, the type and the flags."""
        name, what = asked.name, named("exchange", asked.name, self.vhost)
        asked.key, asked.vhost = resource_name(self.vhost, name), self.vhost
        exists = find_exchange(self._ports.image(), self.vhost, name) is not None
        operation = Operation.DESCRIBE if passive else self._to_declare(asked.key, exists)
        if not passive:
            asked.arguments = arguments.of_exchange(table, asked.kind, what)
        if self._exchange("exchange.declare", operation, name) is None:
            if passive:
                raise not_found("exchange", name, self.vhost)
            _check_name("exchange", name)
            self.require_alternate(asked)
            image, most = self._ports.image(), self._ports.config().amqp_max_queues
            _check_room(len(image.amqp_exchanges), most, "exchanges", "queues")
            await self._change("exchange.declare", TopologyChange.EXCHANGE, asked)
        await self._catalog.spread()
        if not passive and (current := find_exchange(self._ports.image(), self.vhost, name)) is not None:
            check_same_exchange(asked, current)

    async def delete_exchange(self, name: str, *, if_unused: bool) -> None:
        found, what = (
            self._exchange("exchange.delete", Operation.DELETE, name),
            named("exchange", name, self.vhost),
        )
        if name.startswith(_RESERVED):
            raise AmqpError(ReplyCode.ACCESS_REFUSED, f"deletion of system {what} not allowed")
        if found is not None:
            if if_unused and FROM_EXCHANGE + found.key in self._ports.image().amqp_binding_index:
                raise precondition_failed(f"{what} in use")
            await self._change(
                "exchange.delete", TopologyChange.EXCHANGE, AmqpExchangeRecord(key=found.key, is_removed=True)
            )

    # -- bindings

    async def bind(self, asked: AmqpBindingRecord, table: Table) -> None:
        """Add or remove a binding. `asked` has the names of its ends, in place of their keys."""
        kind = "exchange" if asked.is_to_exchange else "queue"
        method = f"{kind}.unbind" if asked.is_removed else f"{kind}.bind"
        source = self._exchange(method, Operation.READ, asked.source)
        find = self._exchange if asked.is_to_exchange else self._any_queue
        destination = find(method, Operation.WRITE, asked.destination)
        if source is None or destination is None:
            if asked.is_removed:
                return
            raise not_found(
                *(("exchange", asked.source) if source is None else (kind, asked.destination)), self.vhost
            )
        if isinstance(destination, DeclaredQueueRecord) and destination.target_topic:
            self.require(method, Operation.WRITE, destination.target_topic)
        what, image = f"a binding of {named('exchange', asked.source, self.vhost)}", self._ports.image()
        checked_type = "" if asked.is_removed else routing_type(source)
        arguments.check_binding_key(asked.routing_key, checked_type, what)
        asked.arguments = arguments.of_binding(table, checked_type, what)
        asked.source, asked.destination = source.key, destination.key
        asked.is_of_subscriber = not self._owns(source)
        current = _find_binding(image, asked)
        if current is not None:
            asked.arguments = current.arguments
        if isinstance(destination, DeclaredQueueRecord) and (current or not asked.is_removed):
            self._check_owner(destination)
        if current is None and not asked.is_removed:
            most = self._ports.config().amqp_max_bindings
            _check_room(len(image.amqp_bindings), most, "bindings", "bindings")
            await self._change(method, TopologyChange.BINDING, asked)
        elif current and (asked.is_removed or current.is_of_subscriber != asked.is_of_subscriber):
            await self._change(method, TopologyChange.BINDING, asked)
        await self._catalog.spread()

    def _owns(self, exchange: AmqpExchangeRecord) -> bool:
        """Whether the client may create an exchange and publish to it. Write alone is what several teams share."""
        allows = self._ports.access.allows
        needed = Operation.CREATE, Operation.WRITE
        return all(allows(self.context, one, Resource.TOPIC, exchange.key) for one in needed)

    async def _change(self, method: str, kind: TopologyChange, row: AmqpRow) -> None:
        await self._audited(method, row, self._catalog.change(kind, row))

    async def _audited(self, method: str, row: AmqpRow, change: Awaitable[None]) -> None:
        fields = ("source", "destination", "routing_key") if isinstance(row, AmqpBindingRecord) else ("key",)
        errors = []
        try:
            await change
        except QueueError as failure:
            errors.append(translated(failure).code.name)
            raise
        finally:
            self._ports.access.audit.change(
                self.context, method, {one: getattr(row, one) for one in fields}, errors
            )


def check_same_queue(asked: DeclaredQueueRecord, current: DeclaredQueueRecord) -> None:
    """Refuse a repeated declaration that differs from the first."""
    what = named("queue", asked.name, asked.vhost)
    _check_flags(asked, current, _QUEUE_FLAGS, what)
    compared = arguments.compared_of_queue
    arguments.check_equivalent(compared(asked.arguments), compared(current.arguments), what)


def check_same_exchange(asked: AmqpExchangeRecord, current: AmqpExchangeRecord) -> None:
    what = named("exchange", asked.name, asked.vhost)
    _check_flags(asked, current, _EXCHANGE_FLAGS, what)
    compared = arguments.compared_of_exchange
    arguments.check_equivalent(compared(asked.arguments), compared(current.arguments), what)


def check_alias(image: MetadataImage, alias: DeclaredQueueRecord) -> None:
    """Refuse an alias that asks for more than a target, or whose target is a declared queue."""
    what = named("queue", alias.name, alias.vhost)
    options = queue_options(alias.arguments)
    plain = queue_options(b"")
    others = options._replace(
        target_topic=None,
        target_group=None,
        is_quorum=False,
        overflow=plain.overflow,
        consumer_timeout_ms=None,
    )
    is_both = options.target_topic is not None and options.target_group is not None
    if is_both or alias.owner or alias.is_auto_delete or others != plain:
        raise precondition_failed(
            f"{what} only stands for a topic or a queue, so it takes one of x-odradek-topic and x-odradek-queue,"
            " no other argument, and is neither exclusive nor auto-delete"
        )
    target = options.target_topic or options.target_group or ""
    if declared := image.declared_queue_of(target):
        raise precondition_failed(
            f"{what} cannot stand for '{target}', which is an {declared.protocol} queue"
        )


def _find_binding(image: MetadataImage, asked: AmqpBindingRecord) -> AmqpBindingRecord | None:
    """Find a binding, also one that was made from JSON and so has wider numbers in its arguments."""
    found = image.amqp_bindings.get(asked.key)
    if found is not None or not asked.arguments:
        return found
    widened = copy(asked)
    widened.arguments = as_from_json(asked.arguments)
    return image.amqp_bindings.get(widened.key)


def _dead_letters_key(queue: DeclaredQueueRecord) -> str:
    """Return the key of the dead-letter exchange, or for the default one, of the queue that it leads to."""
    options = queue_options(queue.arguments)
    return resource_name(
        queue.vhost, options.dead_letter_exchange or options.dead_letter_routing_key or queue.name
    )


def _check_name(kind: str, name: str) -> None:
    if name.startswith(_RESERVED):
        raise AmqpError(ReplyCode.ACCESS_REFUSED, f"{kind} name '{name}' contains reserved prefix 'amq.*'")


def _check_room(count: int, most: int, what: str, setting: str) -> None:
    if count >= most:
        raise precondition_failed(f"the cluster has {count} {what}, and odradek.amqp.max.{setting} is {most}")


def _check_flags(asked: AmqpRow, current: AmqpRow, fields: dict[str, str], what: str) -> None:
    both = [{name: getattr(row, field) for name, field in fields.items()} for row in (asked, current)]
    arguments.check_equivalent(both[0], both[1], what)
