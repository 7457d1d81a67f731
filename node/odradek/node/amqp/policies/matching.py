"""Finds the policy of a queue or an exchange: of those that match it, the one with the highest priority. Pure.

Of equal priorities the last name wins, so that all releases agree on the winner. Preferring a policy by its keys would
change the effect of stored policies in an upgrade.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.common.slices import Steps
from odradek.node.amqp.policies import keys
from odradek.node.amqp.policies.patterns import name_pattern
from odradek.node.amqp.policies.policy import ApplyTo, Policy
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord, definition_of
from odradek.node.metadata.amqp_tables import AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.queues.options import queue_options


def policy_of(image: MetadataImage, row: DeclaredQueueRecord | AmqpExchangeRecord) -> Policy | None:
    """Return the policy in effect. Its definition is what RabbitMQ calls the `effective_policy_definition`."""
    if isinstance(row, DeclaredQueueRecord):
        found = image.amqp_policies.get((row.vhost, row.policy)) if row.policy else None
    else:
        found = _of_exchange(image, row)
    return None if found is None else Policy.from_record(found)


def alternate_by_policy(image: MetadataImage, exchange: AmqpExchangeRecord) -> str | None:
    found = _of_exchange(image, exchange)
    return None if found is None else definition_of(found).get(keys.ALTERNATE_EXCHANGE)


def _of_exchange(image: MetadataImage, exchange: AmqpExchangeRecord) -> AmqpPolicyRecord | None:
    for policy in image.amqp_ranked_policies.get(exchange.vhost, ()):
        if is_for_exchanges(policy) and name_pattern(policy.pattern).is_in(exchange.name):
            return policy
    return None


def first_match(
    ranked: Iterable[AmqpPolicyRecord], queue: DeclaredQueueRecord
) -> Steps[AmqpPolicyRecord | None]:
    """Return the first policy that matches a queue. None matches an alias, whose target has its own settings."""
    if queue.target_topic:
        return None
    is_quorum = queue_options(queue.arguments).is_quorum
    for policy in ranked:
        if name_pattern(policy.pattern).is_in(queue.name) and is_for_type(policy, is_quorum):
            return policy
        yield
    return None


def is_for_exchanges(policy: AmqpPolicyRecord) -> bool:
    return policy.apply_to in (ApplyTo.ALL, ApplyTo.EXCHANGES)


def is_for_type(policy: AmqpPolicyRecord, is_quorum: bool) -> bool:
    own_type = ApplyTo.QUORUM_QUEUES if is_quorum else ApplyTo.CLASSIC_QUEUES
    if policy.apply_to not in (ApplyTo.ALL, ApplyTo.QUEUES, own_type):
        return False
    of_other_type = keys.ONLY_FOR_CLASSIC if is_quorum else keys.ONLY_FOR_QUORUM
    return of_other_type.isdisjoint(definition_of(policy))
