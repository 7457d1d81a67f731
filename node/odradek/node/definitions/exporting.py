"""Exports the definitions that a client may see, as JSON that both Odradek and RabbitMQ import.

An export has no users and permissions: passwords are secret, and ACLs do not fit RabbitMQ's patterns. It also leaves
out what belongs to one connection: exclusive and server-named queues, with their bindings.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from operator import attrgetter
from typing import Any, Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.common.version import VERSION
from odradek.node.amqp import json_forms
from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.routing import PREDECLARED, find_exchange
from odradek.node.amqp.vhosts import CLASSIC, QUEUE_TYPE, ClientVhosts, default_queue_type, metadata_to_json
from odradek.node.calls.call import ClientCall
from odradek.node.definitions import for_rabbitmq
from odradek.node.definitions.aws.exporting import sns_entries, sqs_entries
from odradek.node.definitions.sections import AWS_SECTIONS, Section
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.image import ResourceType, TopicImage
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.node import Node
from odradek.node.queues.catalog import lookup
from odradek.node.queues.limits.limited_topics import listed_topics
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.names import DEFAULT_VHOST, resource_name
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_TOPIC, DELETING, LIMITED_TOPICS, is_queue
from odradek.proto.schemas import SCHEMAS_TOPIC

_RESERVED: Final = "amq."
_OF_A_MOVE: Final = ".replication.throttled.replicas"
"""Topic configs with this ending name the brokers of one cluster."""
_GLOBAL_SECTIONS: Final = (Section.VHOSTS, Section.TOPICS, Section.NATIVE_QUEUES)

_Entries = list[dict[str, Any]]
_End = DeclaredQueueRecord | AmqpExchangeRecord


async def export_definitions(node: Node, context: RequestContext, vhost: str | None = None) -> list[str]:
    """Return the JSON, in parts, of everything or of one virtual host, which its entries then omit.

    Raises CallError."""
    await node.router.catch_up()
    exporter = _Exporter(node, context, vhost)
    sections = await exporter.sections()
    metadata = None if vhost is None else await exporter.metadata_of(vhost)
    return await slices.run(slices.collect(_json_parts(sections, metadata, has_vhosts=vhost is None)))


class _Exporter:
    """Collects the entries of each section from one image of the metadata."""

    def __init__(self, node: Node, context: RequestContext, vhost: str | None) -> None:
        self._node = node
        self._context = context
        self._vhost = vhost
        self._image = node.image
        self._queues: dict[str, DeclaredQueueRecord] = {}
        self._exchanges: dict[str, AmqpExchangeRecord] = {}
        self._vhosts: set[str] = set()

    async def sections(self) -> dict[Section, _Entries]:
        sections: dict[Section, _Entries] = {one: [] for one in Section if one not in AWS_SECTIONS}
        sections[Section.POLICIES] = await self._policies()
        sections[Section.EXCHANGES] = await slices.run(self._exchange_entries())
        sections[Section.QUEUES] = await slices.run(self._queue_entries())
        sections[Section.BINDINGS] = await slices.run(self._binding_entries())
        if self._vhost is not None:
            return {section: sections[section] for section in sections if section not in _GLOBAL_SECTIONS}
        sections[Section.VHOSTS] = await self._vhost_entries()
        sections[Section.TOPICS] = await slices.run(self._topic_entries())
        for name in await slices.run(self._native_queue_names()):
            sections[Section.NATIVE_QUEUES] += await self._native_queue_entries(name)
        return sections | await self._aws_sections()

    async def _aws_sections(self) -> dict[Section, _Entries]:
        may_describe = partial(self._may, Operation.DESCRIBE)
        queues = await slices.run(sqs_entries(self._image, may_describe))
        topics = await slices.run(sns_entries(self._node.call_ports, self._image, may_describe))
        found = {Section.SQS_QUEUES: queues, Section.SNS_TOPICS: topics}
        return {section: entries for section, entries in found.items() if entries}

    def _may(self, operation: Operation, name: str, resource: Resource = Resource.TOPIC) -> bool:
        return self._node.access.allows(self._context, operation, resource, name)

    # -- AMQP

    async def metadata_of(self, vhost: str) -> dict[str, Any] | None:
        """Return the metadata of a virtual host, if the client may see all of it, or `sections` has found a part."""
        row = self._image.amqp_vhosts.get(vhost)
        if row is None:
            return None
        is_visible = vhost in self._vhosts or await ClientVhosts(self._node.amqp, self._context).may_see(
            vhost
        )
        return metadata_to_json(row) if is_visible else None

    async def _vhost_entries(self) -> _Entries:
        entries: _Entries = []
        for name in sorted(self._vhosts.union(self._image.amqp_vhosts)):
            if metadata := await self.metadata_of(name):
                entries.append({"name": name, "metadata": metadata})
            elif name in self._vhosts:
                entries.append({"name": name})
        return entries

    async def _policies(self) -> _Entries:
        visible = await ClientPolicies(self._node.amqp, self._context).list()
        policies = [one for one in visible if self._vhost in (None, one.vhost)]
        self._vhosts.update(one.vhost for one in policies)
        return [for_rabbitmq.adapted_policy(one.to_json()) for one in policies]

    def _is_exported(self, row: _End) -> bool:
        return self._vhost in (None, row.vhost) and self._may(Operation.DESCRIBE, row.key)

    def _exchange_entries(self) -> Steps[_Entries]:
        entries = []
        for exchange in (yield from slices.in_order(self._image.amqp_exchanges.values(), attrgetter("key"))):
            if self._is_exported(exchange):
                self._exchanges[exchange.key] = exchange
                self._vhosts.add(exchange.vhost)
                entries.append(json_forms.exchange_to_json(exchange))
            yield
        return entries

    def _queue_entries(self) -> Steps[_Entries]:
        entries = []
        for queue in (yield from slices.in_order(self._image.declared_queues.values(), attrgetter("key"))):
            is_visible = queue.sqs is None and self._may(
                Operation.DESCRIBE_CONFIGS, queue.key, Resource.GROUP
            )
            if is_visible and self._is_exported(queue) and self._can_be_declared(queue):
                self._queues[queue.key] = queue
                self._vhosts.add(queue.vhost)
                entries.append(self._queue_entry(queue))
            yield
        return entries

    def _queue_entry(self, queue: DeclaredQueueRecord) -> dict[str, Any]:
        entry = json_forms.queue_to_json(queue)
        is_untyped = entry["arguments"].get(QUEUE_TYPE) is None and not queue.target_topic
        if is_untyped and default_queue_type(self._node.amqp, queue.vhost) != CLASSIC:
            entry["arguments"][QUEUE_TYPE] = CLASSIC  # or else an import would give it the default
        return for_rabbitmq.adapted_queue(entry)

    def _can_be_declared(self, queue: DeclaredQueueRecord) -> bool:
        if queue.owner or queue.name.startswith(_RESERVED):
            return False
        has_lost_group = queue.target_group and not self._image.config(ResourceType.GROUP, queue.target_group)
        return not has_lost_group and self._image.topic(queue.topic) is not None

    def _binding_entries(self) -> Steps[_Entries]:
        entries = []
        bindings = self._image.amqp_bindings
        for key in (yield from slices.in_order(bindings)):
            if entry := self._binding_entry(bindings[key]):
                self._vhosts.add(entry["vhost"])
                entries.append(entry)
            yield
        return entries

    def _binding_entry(self, binding: AmqpBindingRecord) -> dict[str, Any] | None:
        destinations = self._exchanges if binding.is_to_exchange else self._queues
        source: _End | None = self._exchanges.get(binding.source)
        destination: _End | None = destinations.get(binding.destination)
        known = source or destination
        vhost = known.vhost if known else self._vhost_of(binding.source)
        if vhost is None:
            return None
        source = source or self._built_in(vhost, binding.source)
        if binding.is_to_exchange:
            destination = destination or self._built_in(vhost, binding.destination)
        if source is None or destination is None:
            return None
        return json_forms.binding_to_json(binding, vhost, source.name, destination.name)

    def _vhost_of(self, key: str) -> str | None:
        """Find the virtual host of a built-in exchange. Its key has the name, unless that has special characters."""
        prefix, _, name = key.partition(".")
        if name not in PREDECLARED:
            return None
        candidates = [DEFAULT_VHOST, prefix.removeprefix("amqp-"), *self._vhosts]
        return next((one for one in candidates if resource_name(one, name) == key), None)

    def _built_in(self, vhost: str, key: str) -> AmqpExchangeRecord | None:
        name = key.partition(".")[2]
        exchange = find_exchange(self._image, vhost, name) if name in PREDECLARED else None
        return exchange if exchange and self._is_exported(exchange) else None

    # -- topics and native queues

    def _topic_entries(self) -> Steps[_Entries]:
        entries = []
        for name in (yield from slices.in_order(self._image.topics_by_name)):
            is_own = name == SCHEMAS_TOPIC or self._image.declared_queue_of(name) is not None
            may_see = self._may(Operation.DESCRIBE, name) and self._may(Operation.DESCRIBE_CONFIGS, name)
            if may_see and not is_own and not self._image.is_being_restored(name):
                entries.append(self._topic_entry(self._image.topics_by_name[name]))
            yield
        return entries

    def _topic_entry(self, topic: TopicImage) -> dict[str, Any]:
        first = topic.partitions[0]
        own = chosen_configs(self._image, topic.name)
        return {
            "name": topic.name,
            "partitions": len(topic.partitions),
            "replicas": len(first.replicas) - len(first.removing_replicas),
            "config": {name: own[name] for name in sorted(own) if not name.endswith(_OF_A_MOVE)},
        }

    def _native_queue_names(self) -> Steps[list[str]]:
        names = []
        for (kind, name), own in self._image.configs.items():
            is_native = (
                kind == ResourceType.GROUP and is_queue(own) and not self._image.declared_queue_of(name)
            )
            if is_native and DELETING not in own and self._may_see_group(name):
                names.append(name)
            yield
        return (yield from slices.in_order(names))

    def _may_see_group(self, name: str) -> bool:
        return all(
            self._may(one, name, Resource.GROUP) for one in (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
        )

    async def _native_queue_entries(self, name: str) -> _Entries:
        """Return an entry for each topic that the queue reads."""
        call = ClientCall(self._node.call_ports, self._context, None)
        topics = [one.topic_name for one in await lookup.offsets_by_topic(call, name, as_node=False)]
        patterns = lookup.patterns_of(lookup.settings_of(call, name))
        own = self._image.config(ResourceType.GROUP, name)
        topics.sort(key=lambda topic: topic != name)  # a new queue may not pass over the topic of its name
        left_out = [BINDINGS, DEAD_LETTER_TOPIC]
        if set(listed_topics(own)) == set(topics):  # an import lists each of them once the queue reads it
            left_out.append(LIMITED_TOPICS)
        dead_topic = own.get(DEAD_LETTER_TOPIC)
        settings: dict[str, Any] = (
            {"dead_letter_topic": dead_topic} if dead_topic else {"no_dead_letters": True}
        )
        settings["config"] = {one: own[one] for one in sorted(own) if one not in left_out}
        return [
            {"name": name, "topic": topic, "bind": patterns.get(topic, []), **settings} for topic in topics
        ]


def _json_parts(
    sections: dict[Section, _Entries], metadata: dict[str, Any] | None, *, has_vhosts: bool
) -> Iterator[str]:
    """Write one entry a line, so that two exports are easy to compare."""
    yield f'{{\n  "odradek_version": "{VERSION}"'
    if metadata:
        yield f',\n  "metadata": {json.dumps(metadata)}'
    for section, entries in sections.items():
        yield f',\n  "{section.key}": ['
        separator = "\n    "
        for entry in entries:
            if not has_vhosts:
                del entry["vhost"]
            yield separator + json.dumps(entry)
            separator = ",\n    "
        yield "\n  ]" if entries else "]"
    yield "\n}\n"
