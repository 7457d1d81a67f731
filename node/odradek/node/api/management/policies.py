"""Handles the routes under `policies`. `amqp/policies/client` has their rules and permissions."""

from __future__ import annotations

import logging
from operator import attrgetter

from odradek.node.amqp.policies.policy import Policy
from odradek.node.api.management.answer import CREATED, DONE, LongAnswer, ShortAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import missing
from odradek.node.api.management.listing import listed, one_item, plain_kind

log = logging.getLogger(__name__)


async def list_policies(call: ManagementCall) -> LongAnswer:
    policies = await call.policies().list(call.listed_vhost)
    return await listed(call, policies, plain_kind(attrgetter("priority", "vhost", "name"), Policy.to_json))


async def get_policy(call: ManagementCall) -> ShortAnswer:
    policy = await call.policies().get(call.vhost, call.parts["NAME"])
    if policy is None:
        raise missing()
    return one_item(call, policy.to_json())


async def put_policy(call: ManagementCall) -> ShortAnswer:
    policy = Policy.from_json(call.vhost, call.parts["NAME"], call.json_body())
    outcome = await call.policies().put(policy)
    for note in outcome.notes:  # RabbitMQ's response has no body that could say so
        log.info("%r", note)
    return CREATED if outcome.is_new else DONE


async def delete_policy(call: ManagementCall) -> ShortAnswer:
    if not await call.policies().delete(call.vhost, call.parts["NAME"]):
        raise missing()
    return DONE
