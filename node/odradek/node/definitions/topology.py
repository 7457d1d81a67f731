"""Checks the sections `exchanges`, `queues` and `bindings`.

The changes go through `ClientTopology`, as a client's declarations do. The checks here foresee its refusals, for a
cluster that has the file's earlier entries too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from copy import copy
from functools import partial
from typing import Final, Generic, NamedTuple, TypeVar

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp import arguments, json_forms
from odradek.node.amqp.errors import AmqpError, named
from odradek.node.amqp.json_forms import FormError, text_of
from odradek.node.amqp.routing import find_exchange, routing_type
from odradek.node.amqp.topology import ClientTopology, check_alias, check_same_exchange, check_same_queue
from odradek.node.amqp.vhosts import NO_STREAMS, QUEUE_TYPE, QUORUM, default_queue_type, with_type
from odradek.node.definitions import for_rabbitmq
from odradek.node.definitions.native import QUEUE_FIELDS, NativeChecker
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    blocking,
    closest,
    reason_of,
    repeated,
    skipped,
    to_create,
)
from odradek.node.definitions.vhosts import VhostChecker
from odradek.node.metadata.amqp_tables import (
    AmqpBindingRecord,
    AmqpExchangeRecord,
    BindingKey,
    DeclaredQueueRecord,
)
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.options import queue_options
from odradek.node.requests.api import Operation, Resource
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import Table, field_of, read_table, value_of, write_table

_RESERVED: Final = "amq."
_FIELDS: Final = frozenset(
    {"name", "vhost", "type", "durable", "auto_delete", "internal", "exclusive", "arguments"}
    | {"source", "destination", "destination_type", "routing_key"}
)
_MISSPELLINGS_SOUGHT_MAX: Final = 8
_Row = TypeVar("_Row", DeclaredQueueRecord, AmqpExchangeRecord)


class _Declared(NamedTuple, Generic[_Row]):
    """A valid queue or exchange of the file."""

    row: _Row
    place: str


class TopologyChecker:
    """Compares a file's exchanges, queues and bindings with the cluster's, in this order."""

    def __init__(self, scope: ImportScope, vhosts: VhostChecker, native: NativeChecker) -> None:
        self._scope = scope
        self._image = scope.image
        self._vhosts = vhosts
        self._native = native
        self._catalog = scope.node.queues.catalog.for_bulk()
        self._clients: dict[str, ClientTopology] = {}
        self._first_exchanges: dict[str, _Declared[AmqpExchangeRecord]] = {}
        self._first_queues: dict[str, _Declared[DeclaredQueueRecord]] = {}
        self._first_bindings: dict[BindingKey, str] = {}
        self._widened_bindings: set[BindingKey] | None = None
        self._named_exchanges: set[str] = set()
        self._named_queues: set[str] = set()
        """The keys of all entries, also of those that block."""
        self.new_exchanges: dict[str, AmqpExchangeRecord] = {}
        self.new_queues: dict[str, DeclaredQueueRecord] = {}
        self._added: Counter[str] = Counter()

    def _client(self, vhost: str) -> ClientTopology:
        if vhost not in self._clients:
            scope = self._scope
            self._clients[vhost] = ClientTopology(scope.node.amqp, scope.context, vhost, "", self._catalog)
        return self._clients[vhost]

    # -- exchanges

    async def check_exchange(self, entry: FileEntry) -> EntryVerdict:
        vhost = self._scope.vhost_of(entry)
        name = text_of(entry.fields, "name")
        if not name or name.startswith(_RESERVED):
            is_built_in = find_exchange(self._image, vhost, name) is not None
            return UNCHANGED if is_built_in else skipped("names that begin with 'amq.' are reserved")
        self._named_exchanges.add(resource_name(vhost, name))
        text_of(entry.fields, "type")
        asked = json_forms.exchange_from_json(vhost, name, entry.fields, is_durable=True)
        table = read_table(asked.arguments)
        asked.arguments = arguments.of_exchange(table, asked.kind, named("exchange", name, vhost))
        first = self._first_exchanges.setdefault(asked.key, _Declared(asked, entry.place))
        if first.row is not asked:
            return repeated(first.place, is_same=first.row == asked)
        current = self._image.amqp_exchanges.get(asked.key)
        client = self._client(vhost)
        client.require_declaration("exchange.declare", asked.key, exists=current is not None)
        if current is not None:
            return self._compare(partial(check_same_exchange, asked, current))
        client.require_alternate(asked)
        self._take_room("exchanges", self._image.amqp_exchanges)
        self.new_exchanges[asked.key] = asked
        return to_create(partial(client.declare_exchange, asked, table, passive=False), _misspellings(entry))

    # -- queues

    async def check_queue(self, entry: FileEntry) -> EntryVerdict:
        vhost = self._scope.vhost_of(entry)
        name = text_of(entry.fields, "name")
        if not name or name.startswith(_RESERVED):
            return skipped("the broker has named this queue for one client, which declares it again")
        self._named_queues.add(resource_name(vhost, name))
        asked = self._read_queue(vhost, name, entry)
        first = self._first_queues.setdefault(asked.key, _Declared(asked, entry.place))
        if first.row is not asked:
            return repeated(first.place, is_same=first.row == asked)
        current = self._image.declared_queues.get(asked.key)
        client = self._client(vhost)
        client.require_declaration("queue.declare", asked.key, exists=current is not None)
        if current is not None and current.owner:
            return self._scope.conflict("a client has an exclusive queue of this name: close its connection")
        if current is not None:
            return self._compare(partial(check_same_queue, self._typed_like(asked, current), current))
        await self._check_new_queue(client, asked)
        self.new_queues[asked.key] = asked
        table = read_table(asked.arguments)
        # A queue keeps its type, so it gets the file's default even if the virtual host's entry is not loaded.
        if default_type := self._vhosts.other_default_type(vhost):
            table = with_type(default_type, asked, table)
        change = partial(
            client.declare_queue,
            name,
            table,
            durable=asked.is_durable,
            exclusive=False,
            auto_delete=asked.is_auto_delete,
        )
        return to_create(change, _misspellings(entry))

    def _typed_like(self, asked: DeclaredQueueRecord, current: DeclaredQueueRecord) -> DeclaredQueueRecord:
        """Give an entry without a type that of its quorum queue, if that is the file's default or the cluster's."""
        defaults = (
            self._vhosts.other_default_type(asked.vhost),
            default_queue_type(self._scope.node.amqp, asked.vhost),
        )
        if QUORUM not in defaults or not queue_options(current.arguments).is_quorum:
            return asked
        typed = copy(asked)
        typed.arguments = write_table(with_type(QUORUM, asked, read_table(asked.arguments)))
        return typed

    def _read_queue(self, vhost: str, name: str, entry: FileEntry) -> DeclaredQueueRecord:
        if misplaced := sorted(entry.fields.keys() & QUEUE_FIELDS - _FIELDS):
            raise FormError(
                f"'{misplaced[0]}' is a field of the section native_queues, and not of AMQP's queues"
            )
        fields = for_rabbitmq.original_queue(entry.fields)
        queue = json_forms.queue_from_json(vhost, name, fields, is_durable=True)
        table = read_table(queue.arguments)
        _complete_type(table, text_of(fields, "type", ""))
        if value_of(table.get(QUEUE_TYPE)) == "stream":
            raise FormError(NO_STREAMS)
        queue.arguments = arguments.of_queue(table, named("queue", name, vhost))
        return queue

    async def _check_new_queue(self, client: ClientTopology, queue: DeclaredQueueRecord) -> None:
        options = queue_options(queue.arguments)
        client.require_dead_letters(queue)
        if options.target_topic is not None or options.target_group is not None:
            await self._find_target(client, queue)
        elif self._is_name_taken(queue.key):
            raise ClusterConflictError(f"a topic or a group that is no AMQP queue has the name '{queue.key}'")
        self._take_room("queues", self._image.declared_queues)

    def _is_name_taken(self, key: str) -> bool:
        is_of_group = bool(self._image.config(ResourceType.GROUP, key)) or key in self._native.queue_topics
        return is_of_group or self._native.has_topic(key)

    async def _find_target(self, client: ClientTopology, alias: DeclaredQueueRecord) -> None:
        options = queue_options(alias.arguments)
        check_alias(self._image, alias)
        topic = options.target_topic or ""
        if (group := options.target_group) is not None:
            client.require("queue.declare", Operation.DESCRIBE, group, Resource.GROUP)
            topics = self._native.queue_topics.get(group) or await self._catalog.topics_of(group)
            topic = group if group in topics else topics[0]
        client.require("queue.declare", Operation.DESCRIBE, topic)
        if not self._native.has_topic(topic):
            raise ClusterConflictError(f"there is no topic '{topic}': declare it in the section topics")
        alias.target_topic = topic

    # -- bindings

    async def check_binding(self, entry: FileEntry) -> EntryVerdict:
        vhost = self._scope.vhost_of(entry)
        asked = _read_binding(entry)
        if verdict := self._verdict_on_built_in_ends(vhost, asked):
            return verdict
        client = self._client(vhost)
        method = "exchange.bind" if asked.is_to_exchange else "queue.bind"
        stored = copy(asked)
        stored.source = resource_name(vhost, asked.source)
        stored.destination = resource_name(vhost, asked.destination)
        client.require(method, Operation.READ, stored.source)
        client.require(method, Operation.WRITE, stored.destination)
        source = self._exchange(vhost, asked.source)
        if asked.is_to_exchange:
            self._exchange(vhost, asked.destination)
        elif (queue := self._queue(vhost, asked.destination)).owner:
            return self._scope.conflict("its queue is exclusive to a client: close that client's connection")
        elif queue.target_topic:
            self._check_same_target(queue)
            client.require(method, Operation.WRITE, queue.target_topic)
        table = read_table(asked.arguments)
        what = f"a binding of {named('exchange', asked.source, vhost)}"
        self._check_same_routing(source)
        try:
            arguments.check_binding_key(asked.routing_key, routing_type(source), what)
            stored.arguments = arguments.of_binding(table, routing_type(source), what)
        except AmqpError as refusal:
            if source.key in self._first_exchanges:
                raise
            raise ClusterConflictError(
                reason_of(refusal)
            ) from None  # a client has chosen the exchange's type
        if stored.key in self._first_bindings:
            return repeated(self._first_bindings[stored.key], is_same=True)
        self._first_bindings[stored.key] = entry.place
        if await self._has_binding(stored):
            return UNCHANGED
        self._take_room("bindings", self._image.amqp_bindings)
        return to_create(partial(client.bind, asked, table), _misspellings(entry))

    def _check_same_routing(self, source: AmqpExchangeRecord) -> None:
        """A binding for a direct exchange would get all messages of a fanout exchange."""
        declared = self._first_exchanges.get(source.key)
        if declared is not None and routing_type(declared.row) != routing_type(source):
            raise ClusterConflictError(f"its exchange exists with another type, {routing_type(source)}")

    def _check_same_target(self, alias: DeclaredQueueRecord) -> None:
        """A start has all permissions. With its binding, a client's alias would lead into any topic."""
        if not self._scope.options.is_at_start:
            return
        declared = self._first_queues.get(alias.key)
        if declared is None or _target_of(declared.row) != _target_of(alias):
            raise ClusterConflictError(
                f"its queue stands for '{alias.target_topic}', and the file does not say so"
            )

    async def _has_binding(self, binding: AmqpBindingRecord) -> bool:
        if binding.key in self._image.amqp_bindings:
            return True
        if binding.arguments and self._widened_bindings is None:
            self._widened_bindings = await slices.run(_widened_keys(self._image.amqp_bindings.values()))
        return binding.key in (self._widened_bindings or ())

    def _verdict_on_built_in_ends(self, vhost: str, binding: AmqpBindingRecord) -> EntryVerdict | None:
        if not binding.source:
            if binding.is_to_exchange or binding.routing_key != binding.destination:
                return blocking("the default exchange takes no bindings: bind the queue to amq.direct")
            return UNCHANGED
        if not binding.destination:
            return blocking("'destination' is empty")
        if not binding.is_to_exchange and binding.destination.startswith(_RESERVED):
            return skipped("the broker has named its queue for one client, which binds it again")
        for name in (binding.source, binding.destination):
            if name.startswith(_RESERVED) and find_exchange(self._image, vhost, name) is None:
                return skipped(f"Odradek has no exchange '{name}'")
        return None

    def _exchange(self, vhost: str, name: str) -> AmqpExchangeRecord:
        key = resource_name(vhost, name)
        found = find_exchange(self._image, vhost, name) or self.new_exchanges.get(key)
        if found is None:
            raise _missing_end("exchange", name, is_in_file=key in self._named_exchanges)
        return found

    def _queue(self, vhost: str, name: str) -> DeclaredQueueRecord:
        key = resource_name(vhost, name)
        found = self._image.declared_queues.get(key) or self.new_queues.get(key)
        if found is None:
            raise _missing_end("queue", name, is_in_file=key in self._named_queues)
        return found

    # -- all three

    def _compare(self, check_same: Callable[[], None]) -> EntryVerdict:
        try:
            check_same()
        except AmqpError as difference:
            reason = reason_of(difference)
            return self._scope.conflict(f"it exists and differs: {reason}. Delete it, or change the file")
        return UNCHANGED

    def _take_room(self, what: str, existing: Collection[object]) -> None:
        config = self._scope.node.node_config
        setting = "bindings" if what == "bindings" else "queues"
        most = config.amqp_max_bindings if what == "bindings" else config.amqp_max_queues
        if len(existing) + self._added[what] >= most:
            raise ClusterConflictError(
                f"the cluster may have {most} {what}: raise odradek.amqp.max.{setting}"
            )
        self._added[what] += 1


def _complete_type(table: Table, own_type: str) -> None:
    """Set a queue's type in its arguments, if its entry has it in the field `type`."""
    if value_of(table.get(QUEUE_TYPE)) == "undefined":  # as some releases of RabbitMQ export it
        del table[QUEUE_TYPE]
    if own_type in ("classic", "quorum", "stream"):
        table.setdefault(QUEUE_TYPE, field_of(own_type))


def _read_binding(entry: FileEntry) -> AmqpBindingRecord:
    fields = entry.fields
    kind = text_of(fields, "destination_type", "queue")
    if kind not in ("queue", "exchange"):
        raise FormError(f"'destination_type' must be queue or exchange, not '{kind}'")
    source = text_of(fields, "source")
    destination = text_of(fields, "destination")
    return json_forms.binding_from_json(source, destination, fields, is_to_exchange=kind == "exchange")


def _target_of(queue: DeclaredQueueRecord) -> str | None:
    options = queue_options(queue.arguments)
    return options.target_topic or options.target_group


def _widened_keys(bindings: Iterable[AmqpBindingRecord]) -> Steps[set[BindingKey]]:
    """Return the keys that bindings with arguments would have, had they been made from JSON."""
    keys = set()
    for binding in bindings:
        if binding.arguments:
            widened = copy(binding)
            widened.arguments = json_forms.as_from_json(binding.arguments)
            keys.add(widened.key)
        yield
    return keys


def _missing_end(kind: str, name: str, *, is_in_file: bool) -> ClusterConflictError:
    if is_in_file:
        return ClusterConflictError(f"its {kind} '{name}' cannot be loaded")
    return ClusterConflictError(
        f"neither the file nor the cluster has its {kind} '{name}' in this virtual host: declare it"
    )


def _misspellings(entry: FileEntry) -> str:
    """RabbitMQ ignores unknown fields, so they cannot block. But a misspelt one does not do what was meant."""
    unknown = sorted(entry.fields.keys() - _FIELDS)[:_MISSPELLINGS_SOUGHT_MAX]
    meanings = {name: closest(name, _FIELDS - entry.fields.keys()) for name in unknown}
    return "; ".join(
        f"'{name:.40}' has no effect: did you mean '{meant}'?" for name, meant in meanings.items() if meant
    )
