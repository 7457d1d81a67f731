"""Checks the section `policies`."""

from __future__ import annotations

from functools import partial

from odradek.node.amqp.json_forms import text_of
from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.policies.keys import WITHOUT_EFFECT
from odradek.node.amqp.policies.policy import Policy, check_policy
from odradek.node.controller.features import RULES_LEVEL
from odradek.node.definitions import for_rabbitmq
from odradek.node.definitions.levels import DataLevels
from odradek.node.definitions.once import left_so, may_replace, was_removed
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    repeated,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Section
from odradek.node.metadata.amqp_policies import POLICIES_MAX


class PolicyChecker:
    """Compares a file's policies with the cluster's."""

    def __init__(self, scope: ImportScope, levels: DataLevels) -> None:
        self._scope = scope
        self._levels = levels
        self._client = ClientPolicies(scope.node.amqp, scope.context)
        self._first: dict[tuple[str, str], tuple[Policy, str]] = {}
        """Each policy with its place, by its virtual host and name."""
        self._count = len(scope.image.amqp_policies)

    async def check(self, entry: FileEntry) -> EntryVerdict:
        fields = for_rabbitmq.original_policy(entry.fields)
        policy = Policy.from_json(self._scope.vhost_of(entry), text_of(fields, "name"), fields)
        check_policy(policy)
        first, first_place = self._first.setdefault((policy.vhost, policy.name), (policy, entry.place))
        if first is not policy:
            return repeated(first_place, is_same=first == policy)
        current = await self._client.get(policy.vhost, policy.name)
        if current == policy:
            return UNCHANGED
        await self._client.check_permission(policy.vhost)
        change = partial(self._client.put, policy)
        if current is not None:
            difference = "it exists with another pattern, priority or definition"
            if not may_replace(self._scope, Section.POLICIES, entry):
                return left_so(difference)
            return to_update(change, difference)
        if was_removed(self._scope, Section.POLICIES, entry):
            return left_so("it was deleted after an earlier start")
        if self._count >= POLICIES_MAX:
            raise ClusterConflictError(f"a cluster may have {POLICIES_MAX} policies")
        await self._levels.check(RULES_LEVEL)
        self._count += 1
        return to_create(change, _note_on(policy))


def _note_on(policy: Policy) -> str:
    idle = sorted(WITHOUT_EFFECT.intersection(policy.definition))
    if not idle:
        return ""
    return f"without effect, because Odradek stores and replicates all queues alike: {', '.join(idle)}"
