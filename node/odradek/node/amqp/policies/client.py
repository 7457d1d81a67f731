"""Lists and changes policies for a client.

A policy acts on any queue of its virtual host, also on those that others declare later: a TTL or a limit deletes their
messages, and a dead-letter exchange reads and publishes them. So its author needs the permissions for all that on
every name of the virtual host, existing or not. As with a binding, they are checked when the policy is set. The topics
of aliases lie outside the virtual host, so `amqp/permissions` checks them for each dead letter.
"""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.common import slices
from odradek.node.amqp.errors import AmqpError, ReplyCode, translated
from odradek.node.amqp.policies.policy import Policy, check_policy
from odradek.node.amqp.service import AmqpService
from odradek.node.controller.features import RULES_LEVEL
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord
from odradek.node.queues.errors import QueueError
from odradek.node.quotas.rules import QuotaType
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.names import resource_name
from odradek.proto.kafka.messages.between_nodes import AmqpChange


class _Need(NamedTuple):
    """A permission that a client needs on every name of a virtual host."""

    operation: Operation
    resource: Resource


_TO_SEE: Final = _Need(Operation.DESCRIBE, Resource.TOPIC)
_TO_CHANGE: Final = (
    _Need(Operation.ALTER_CONFIGS, Resource.TOPIC),
    _Need(Operation.DELETE, Resource.TOPIC),
    _Need(Operation.READ, Resource.TOPIC),
    _Need(Operation.WRITE, Resource.TOPIC),
    _Need(Operation.READ, Resource.GROUP),
)


class ClientPolicies:
    """The policies of all virtual hosts, as one client may see and change them. All methods raise AmqpError."""

    def __init__(self, service: AmqpService, context: RequestContext) -> None:
        self._service = service
        self._ports = service.ports
        self._context = context

    async def list(self, vhost: str | None = None) -> builtins.list[Policy]:
        """Return the policies of a virtual host, or of all that the client may see, sorted by both names."""
        ranked = self._ports.image().amqp_ranked_policies
        if vhost is None:
            vhosts = [one for one in sorted(ranked) if await self._may_see(one)]
        else:
            await self._require("policy.list", vhost, [_TO_SEE])
            vhosts = [vhost]
        rows = sorted((row for one in vhosts for row in ranked.get(one, ())), key=lambda row: row.key)
        return await slices.run_if_long(slices.collect(map(Policy.from_record, rows)))

    async def get(self, vhost: str, name: str) -> Policy | None:
        await self._require("policy.get", vhost, [_TO_SEE])
        row = self._ports.image().amqp_policies.get((vhost, name))
        return None if row is None else Policy.from_record(row)

    async def check_permission(self, vhost: str) -> None:
        """Refuse a client that may not change the policies of a virtual host."""
        await self._require("policy.set", vhost, _TO_CHANGE)

    async def put(self, policy: Policy) -> bool:
        """Create or replace a policy, whose author the client becomes. Returns whether it is new."""
        check_policy(policy)
        await self.check_permission(policy.vhost)
        row = policy.to_record()
        grants = await slices.run(self._ports.access.write_grants(self._context))
        row.principal = self._context.principal
        row.client_host = self._context.client_host
        row.author_allowed = grants.allowed
        row.author_denied = grants.denied
        is_new = row.key not in self._ports.image().amqp_policies
        await self._change("policy.set", row, policy.to_json())
        return is_new

    async def delete(self, vhost: str, name: str) -> bool:
        """Return whether the policy existed."""
        await self._require("policy.delete", vhost, _TO_CHANGE)
        if (vhost, name) not in self._ports.image().amqp_policies:
            return False
        row = AmqpPolicyRecord(vhost=vhost, name=name, is_removed=True)
        await self._change("policy.delete", row, {"vhost": vhost, "name": name})
        return True

    async def _change(self, method: str, row: AmqpPolicyRecord, asked: dict[str, Any]) -> None:
        quotas = self._service.quotas
        await asyncio.sleep(quotas.delay_ms(self._context, QuotaType.MUTATION) / 1000)
        quotas.charge(self._context, QuotaType.MUTATION, 1)
        errors = []
        try:
            await self._service.queues.catalog.change(AmqpChange.POLICY, row, level=RULES_LEVEL)
        except QueueError as failure:
            refusal = translated(failure)
            errors.append(refusal.code.name)
            raise refusal from None
        finally:
            self._ports.access.audit.change(self._context, method, asked, errors)

    async def _may_see(self, vhost: str) -> bool:
        prefix = resource_name(vhost, "")
        refused = self._ports.access.refused_name(self._context, _TO_SEE.operation, _TO_SEE.resource, prefix)
        return await slices.run_if_long(refused) is None

    async def _require(self, method: str, vhost: str, needs: Iterable[_Need]) -> None:
        access = self._ports.access
        prefix = resource_name(vhost, "")
        for operation, resource in needs:
            refused = await slices.run_if_long(
                access.refused_name(self._context, operation, resource, prefix)
            )
            # This counts the decision, and writes it to the audit log.
            if access.refusal(self._context, method, operation, resource, refused or prefix) or refused:
                lacked = f"{operation.name} on each {resource.name.lower()} '{prefix}*'"
                text = f"access to the policies of vhost '{vhost}' refused: {self._context.principal} needs {lacked}"
                raise AmqpError(ReplyCode.ACCESS_REFUSED, text)
