"""Handles the routes under `exchanges`."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import Final

from odradek.common.slices import run
from odradek.node.amqp.json_forms import exchange_from_json, exchange_to_json
from odradek.node.amqp.policies.matching import policy_of
from odradek.node.amqp.routing import find_exchange
from odradek.node.api.management import inventory
from odradek.node.api.management.answer import CREATED, DONE, LongAnswer, ShortAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import missing
from odradek.node.api.management.listing import Fields, listed, one_item, plain_kind
from odradek.node.metadata.amqp_tables import AmqpExchangeRecord
from odradek.node.requests.api import Operation
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import read_table

_DEFAULT_IN_PATH: Final = "amq.default"
"""Stands for the default exchange, whose name is empty."""


def exchange_name(call: ManagementCall, part: str) -> str:
    """Return the name of the exchange in a part of the path."""
    name = call.parts[part]
    return "" if name == _DEFAULT_IN_PATH else name


async def list_exchanges(call: ManagementCall) -> LongAnswer:
    exchanges = await run(inventory.exchanges(call, call.listed_vhost))
    return await listed(call, exchanges, plain_kind(attrgetter("vhost", "name"), partial(_fields, call)))


async def get_exchange(call: ManagementCall) -> ShortAnswer:
    return one_item(call, _fields(call, _existing(call, Operation.DESCRIBE)))


async def put_exchange(call: ManagementCall) -> ShortAnswer:
    asked = exchange_from_json(call.vhost, exchange_name(call, "NAME"), call.json_body(), is_durable=False)
    is_new = find_exchange(call.node.image, call.vhost, asked.name) is None
    await call.topology().declare_exchange(asked, read_table(asked.arguments), passive=False)
    return CREATED if is_new else DONE


async def delete_exchange(call: ManagementCall) -> ShortAnswer:
    exchange = _existing(call, Operation.DELETE)
    await call.topology().delete_exchange(exchange.name, if_unused=call.flag("if-unused"))
    return DONE


def _existing(call: ManagementCall, operation: Operation) -> AmqpExchangeRecord:
    name = exchange_name(call, "NAME")
    call.require(operation, resource_name(call.vhost, name))
    if (exchange := find_exchange(call.node.image, call.vhost, name)) is None:
        raise missing()
    return exchange


def _fields(call: ManagementCall, exchange: AmqpExchangeRecord) -> Fields:
    fields = exchange_to_json(exchange)
    policy = policy_of(call.node.image, exchange)
    if policy and call.allows(Operation.DESCRIBE_CONFIGS, exchange.key):
        fields["policy"] = policy.name
    return fields
