"""Handles the routes under `bindings`, and the lists of one queue's or exchange's bindings.

Two ends can have several bindings. A path tells them apart by their *properties key*: the routing key, and behind `~` a
hash of the arguments, if there are any. Clients take it from a list or from the header `Location`.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from hashlib import blake2b
from http import HTTPStatus
from operator import attrgetter
from urllib.parse import quote, quote_plus, unquote_plus

from odradek.common.slices import Steps, collect, run
from odradek.node.amqp.json_forms import binding_from_json, binding_to_json
from odradek.node.api.management import inventory
from odradek.node.api.management.answer import DONE, LongAnswer, ShortAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import missing
from odradek.node.api.management.exchanges import exchange_name
from odradek.node.api.management.inventory import NamedBinding
from odradek.node.api.management.listing import Fields, listed, one_item, plain_kind
from odradek.node.api.management.queues import find_queue
from odradek.node.metadata.amqp_tables import (
    FROM_EXCHANGE,
    TO_EXCHANGE,
    TO_QUEUE,
    AmqpBindingRecord,
)
from odradek.node.requests.api import Operation
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import read_table

# -- lists


async def list_bindings(call: ManagementCall) -> LongAnswer:
    stored = await run(inventory.bindings(call, call.listed_vhost))
    return await _listed(call, await run(_of_default_exchange(call)) + stored)


async def list_from_exchange(call: ManagementCall) -> LongAnswer:
    source = exchange_name(call, "NAME")
    found = _at(call, FROM_EXCHANGE, source) if source else _of_default_exchange(call)
    return await _listed(call, await run(found))


async def list_to_exchange(call: ManagementCall) -> LongAnswer:
    return await _listed(call, await run(_at(call, TO_EXCHANGE, exchange_name(call, "NAME"))))


async def list_to_queue(call: ManagementCall) -> LongAnswer:
    return await _listed(call, await run(_to_queue(call, call.parts["NAME"])))


async def list_between(call: ManagementCall) -> LongAnswer:
    return await _listed(call, await run(_between(call)))


async def _listed(call: ManagementCall, bindings: list[NamedBinding]) -> LongAnswer:
    return await listed(call, bindings, plain_kind(_place, _fields)._replace(name=attrgetter("source")))


def _place(binding: NamedBinding) -> tuple[object, ...]:
    record = binding.record
    return binding.vhost, binding.source, binding.destination, record.routing_key, record.arguments


def _of_default_exchange(call: ManagementCall) -> Steps[list[NamedBinding]]:
    queues = yield from inventory.queues(call, call.listed_vhost)
    return (yield from collect(map(inventory.default_binding, queues)))


def _at(call: ManagementCall, end: str, name: str) -> Steps[list[NamedBinding]]:
    """Return the stored bindings that have a queue or an exchange at one end."""
    key = resource_name(call.vhost, name)
    call.require(Operation.DESCRIBE, key)
    return (yield from inventory.bindings_with_end(call, end, key))


def _to_queue(call: ManagementCall, name: str) -> Steps[list[NamedBinding]]:
    found = yield from _at(call, TO_QUEUE, name)
    if (queue := find_queue(call, name)) is not None:
        found.append(inventory.default_binding(queue))
    return found


def _between(call: ManagementCall) -> Steps[list[NamedBinding]]:
    """Return the bindings between the two ends of the path."""
    source = exchange_name(call, "SOURCE")
    if source:
        call.require(Operation.DESCRIBE, resource_name(call.vhost, source))
    if "QUEUE" in call.parts:
        candidates = yield from _to_queue(call, call.parts["QUEUE"])
    else:
        candidates = yield from _at(call, TO_EXCHANGE, exchange_name(call, "EXCHANGE"))
    found = []
    for binding in candidates:
        if binding.source == source:
            found.append(binding)
        yield
    return found


# -- one binding


async def get_binding(call: ManagementCall) -> ShortAnswer:
    return one_item(call, _fields(await run(_existing(call))))


async def post_binding(call: ManagementCall) -> ShortAnswer:
    is_to_exchange = "EXCHANGE" in call.parts
    source = exchange_name(call, "SOURCE")
    destination = exchange_name(call, "EXCHANGE") if is_to_exchange else call.parts["QUEUE"]
    asked = binding_from_json(source, destination, call.json_body(), is_to_exchange=is_to_exchange)
    await call.topology().bind(asked, read_table(asked.arguments))
    location = "/".join(quote(part, safe="") for part in (destination, properties_key(asked)))
    return ShortAnswer(status=HTTPStatus.CREATED, location=location)


async def delete_binding(call: ManagementCall) -> ShortAnswer:
    await unbind(call, await run(_existing(call)))
    return DONE


async def unbind(call: ManagementCall, binding: NamedBinding) -> None:
    asked = AmqpBindingRecord(
        source=binding.source,
        is_to_exchange=binding.record.is_to_exchange,
        destination=binding.destination,
        routing_key=binding.record.routing_key,
        is_removed=True,
    )
    await call.topology().bind(asked, read_table(binding.record.arguments))


def _existing(call: ManagementCall) -> Steps[NamedBinding]:
    wanted = _in_normal_form(call.parts["KEY"])
    for binding in (yield from _between(call)):
        if properties_key(binding.record) == wanted:
            return binding
        yield
    raise missing()


def properties_key(binding: AmqpBindingRecord) -> str:
    """Return RabbitMQ's key for a binding without arguments. With arguments, only the hash differs from RabbitMQ's."""
    key = _quoted(binding.routing_key)
    if not binding.arguments:
        return key or "~"
    digest = blake2b(binding.arguments, digest_size=9).digest()
    return f"{key}~{urlsafe_b64encode(digest).decode()}"


def _in_normal_form(properties: str) -> str:
    """As in RabbitMQ, a path may have `a.#` for the properties key `a.%23`. Many clients put the routing key there."""
    key, separator, digest = properties.partition("~")
    return _quoted(unquote_plus(key, errors="surrogateescape")) + separator + digest


def _quoted(routing_key: str) -> str:
    return quote_plus(routing_key, safe="", errors="surrogateescape").replace("~", "%7E")


def _fields(binding: NamedBinding) -> Fields:
    fields = binding_to_json(binding.record, binding.vhost, binding.source, binding.destination)
    fields["properties_key"] = properties_key(binding.record)
    return fields
