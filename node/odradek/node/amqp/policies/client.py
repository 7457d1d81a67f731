"""Lists and changes policies for a client.

`amqp/vhost_access` says who may. As with a binding, the permissions are checked when the policy is set. The topics of
aliases lie outside the virtual host, so `amqp/permissions` checks them for each dead letter.

A change needs permissions on the whole virtual host. A rule by pattern would have to prove which future names a regular
expression can match.
"""

from __future__ import annotations

import builtins
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.errors import named, precondition_failed
from odradek.node.amqp.policies.policy import Policy, check_policy
from odradek.node.amqp.policies.ties import Tie, find_ties, targets_in
from odradek.node.amqp.service import AmqpService
from odradek.node.amqp.vhost_access import VhostAccess
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.messages.between_nodes import TopologyChange

_TIES_NOTED_MAX: Final = 10


class PolicyPut(NamedTuple):
    """The outcome of setting a policy. The notes say which parts of it, or of other policies, have no effect."""

    is_new: bool
    notes: list[str]


class ClientPolicies:
    """The policies of all virtual hosts, as one client may see and change them. All methods raise AmqpError."""

    def __init__(self, service: AmqpService, context: RequestContext) -> None:
        self._ports = service.ports
        self._context = context
        self._access = VhostAccess(service, context, "policies")

    async def list(self, vhost: str | None = None) -> builtins.list[Policy]:
        """Return the policies of a virtual host, or of all that the client may see, sorted by both names."""
        ranked = self._ports.image().amqp_ranked_policies
        if vhost is None:
            vhosts = [one for one in sorted(ranked) if await self._access.may_see(one)]
        else:
            await self._access.require_to_see("policy.list", vhost)
            vhosts = [vhost]
        rows = sorted((row for one in vhosts for row in ranked.get(one, ())), key=lambda row: row.key)
        return await slices.run_if_long(slices.collect(map(Policy.from_record, rows)))

    async def get(self, vhost: str, name: str) -> Policy | None:
        await self._access.require_to_see("policy.get", vhost)
        row = self._ports.image().amqp_policies.get((vhost, name))
        return None if row is None else Policy.from_record(row)

    async def check_permission(self, vhost: str) -> None:
        """Refuse a client that may not change the policies of a virtual host."""
        await self._access.require_to_change("policy.set", vhost)

    async def put(self, policy: Policy) -> PolicyPut:
        """Create or replace a policy, unless that makes a harmful tie. One that is set again as it is makes none."""
        notes = check_policy(policy)
        await self.check_permission(policy.vhost)
        image = self._ports.image()
        current = image.amqp_policies.get((policy.vhost, policy.name))
        ties = await slices.run_if_long(_ties_of(image, policy))
        is_changed = current is None or Policy.from_record(current) != policy
        if is_changed and ties and ties[0].is_harmful:
            raise precondition_failed(f"{named('policy', policy.name, policy.vhost)} is not set: {ties[0]}")
        await self.store(policy)
        return PolicyPut(current is None, notes + [str(tie) for tie in ties[:_TIES_NOTED_MAX]])

    async def store(self, policy: Policy) -> None:
        """Create or replace a checked policy, whose author the client becomes."""
        await self.check_permission(policy.vhost)
        row = policy.to_record()
        grants = await slices.run(self._ports.access.write_grants(self._context))
        row.principal = self._context.principal
        row.client_host = self._context.client_host
        row.author_allowed = grants.allowed
        row.author_denied = grants.denied
        await self._access.change("policy.set", TopologyChange.POLICY, row, policy.to_json())

    async def delete(self, vhost: str, name: str) -> bool:
        """Return whether the policy existed."""
        await self._access.require_to_change("policy.delete", vhost)
        if (vhost, name) not in self._ports.image().amqp_policies:
            return False
        row = AmqpPolicyRecord(vhost=vhost, name=name, is_removed=True)
        await self._access.change("policy.delete", TopologyChange.POLICY, row, {"vhost": vhost, "name": name})
        return True


def _ties_of(image: MetadataImage, policy: Policy) -> Steps[list[Tie]]:
    others = [one for one in image.amqp_ranked_policies.get(policy.vhost, ()) if one.name != policy.name]
    existing = yield from targets_in(image, policy.vhost)
    return (yield from find_ties([*others, policy.to_record()], [policy.name], existing))
