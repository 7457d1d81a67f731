"""Checks the section `policies`."""

from __future__ import annotations

from functools import partial

from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.policies.keys import WITHOUT_EFFECT
from odradek.node.amqp.policies.policy import Policy
from odradek.node.amqp.policies.ties import Tie
from odradek.node.definitions.once import left_so, may_replace, was_removed
from odradek.node.definitions.plan import (
    UNCHANGED,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    blocking,
    repeated,
    skipped,
    to_create,
    to_update,
)
from odradek.node.definitions.policy_ties import FileTies, policy_in
from odradek.node.definitions.sections import Contents, Section
from odradek.node.definitions.vhosts import VhostChecker
from odradek.node.metadata.amqp_policies import POLICIES_MAX


class PolicyChecker:
    """Compares a file's policies with the cluster's."""

    def __init__(self, scope: ImportScope, contents: Contents, vhosts: VhostChecker) -> None:
        self._scope = scope
        self._client = ClientPolicies(scope.node.amqp, scope.context)
        self._first: dict[tuple[str, str], tuple[Policy, str]] = {}
        """Each policy with its place, by its virtual host and name."""
        self._count = len(scope.image.amqp_policies)
        self._ties = FileTies(scope, contents, vhosts)

    async def check(self, entry: FileEntry) -> EntryVerdict:
        policy = policy_in(self._scope, entry)
        first, first_place = self._first.setdefault((policy.vhost, policy.name), (policy, entry.place))
        if first is not policy:
            return repeated(first_place, is_same=first == policy)
        current = await self._client.get(policy.vhost, policy.name)
        verdict = await self._compare(entry, policy, current)
        tie = await self._ties.blamed_on(policy)
        return verdict if tie is None else self._with_tie(verdict, policy, tie)

    def _with_tie(self, verdict: EntryVerdict, policy: Policy, tie: Tie) -> EntryVerdict:
        if not tie.is_harmful:
            return verdict.with_note(str(tie))
        if not self._scope.options.skips_conflicts:
            return blocking(str(tie))
        # A restart goes on. It only leaves out a change that would displace another policy.
        if verdict.change is not None and tie.winner.name == policy.name:
            return skipped(str(tie))._replace(is_unmet=True)
        return verdict.with_note(str(tie))._replace(is_unmet=True)

    async def _compare(self, entry: FileEntry, policy: Policy, current: Policy | None) -> EntryVerdict:
        if current == policy:
            return UNCHANGED
        await self._client.check_permission(policy.vhost)
        change = partial(self._client.store, policy)
        if current is not None:
            difference = "it exists with another pattern, priority or definition"
            if not may_replace(self._scope, Section.POLICIES, entry):
                return left_so(difference)
            return to_update(change, difference)
        if was_removed(self._scope, Section.POLICIES, entry):
            return left_so("it was deleted after an earlier start")
        if self._count >= POLICIES_MAX:
            raise ClusterConflictError(f"a cluster may have {POLICIES_MAX} policies")
        self._count += 1
        return to_create(change, _note_on(policy))


def _note_on(policy: Policy) -> str:
    idle = sorted(WITHOUT_EFFECT.intersection(policy.definition))
    if not idle:
        return ""
    return f"without effect, because Odradek stores and replicates all queues alike: {', '.join(idle)}"
