"""Finds the ties (`amqp/policies/ties`) that an import would leave, and the entry to blame for each."""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.json_forms import FormError, text_of
from odradek.node.amqp.policies.policy import Policy, check_policy
from odradek.node.amqp.policies.ties import (
    CLASSIC_QUEUE,
    EXCHANGE,
    QUORUM_QUEUE,
    Target,
    Tie,
    find_ties,
    targets_in,
)
from odradek.node.amqp.vhosts import QUEUE_TYPE, default_queue_type
from odradek.node.definitions import for_rabbitmq
from odradek.node.definitions.once import may_replace, was_removed
from odradek.node.definitions.plan import FileEntry, ImportScope
from odradek.node.definitions.sections import Contents, Section
from odradek.node.definitions.vhosts import VhostChecker


def policy_in(scope: ImportScope, entry: FileEntry) -> Policy:
    """Read and check an entry. Raises FormError and AmqpError."""
    fields = for_rabbitmq.original_policy(entry.fields)
    policy = Policy.from_json(scope.vhost_of(entry), text_of(fields, "name"), fields)
    check_policy(policy)
    return policy


class FileTies:
    """The ties of one import. It passes over invalid entries, which their own checks report."""

    def __init__(self, scope: ImportScope, contents: Contents, vhosts: VhostChecker) -> None:
        self._scope = scope
        self._contents = contents
        self._vhosts = vhosts
        self._is_surveyed = False
        self._policies: defaultdict[str, dict[str, Policy]] = defaultdict(dict)
        """Those that the cluster gets or has as the file has them, by their virtual host and name."""
        self._targets: defaultdict[str, list[Target]] = defaultdict(list)
        self._blamed: dict[str, dict[str, Tie]] = {}

    async def blamed_on(self, policy: Policy) -> Tie | None:
        """Return the worst tie that the report lists with a policy. The client must see its whole virtual host."""
        if not self._is_surveyed:
            await slices.run(self._survey_policies())
            await slices.run(self._survey_targets())
            self._is_surveyed = True
        if policy.vhost not in self._blamed:
            self._blamed[policy.vhost] = await slices.run(self._find(policy.vhost))
        return self._blamed[policy.vhost].get(policy.name)

    def _find(self, vhost: str) -> Steps[dict[str, Tie]]:
        image = self._scope.image
        of_file = {name: policy.to_record() for name, policy in self._policies[vhost].items()}
        rows = {row.name: row for row in image.amqp_ranked_policies.get(vhost, ())} | of_file
        existing = yield from targets_in(image, vhost)
        targets = list(dict.fromkeys(existing + self._targets[vhost]))
        blamed: dict[str, Tie] = {}
        for tie in (yield from find_ties(rows.values(), of_file, targets)):
            is_winners_fault = self._is_changed(vhost, tie.winner.name) or tie.loser.name not in of_file
            blamed.setdefault(tie.winner.name if is_winners_fault else tie.loser.name, tie)
            yield
        return blamed

    def _is_changed(self, vhost: str, name: str) -> bool:
        policy = self._policies[vhost].get(name)
        current = self._scope.image.amqp_policies.get((vhost, name))
        return policy is not None and (current is None or Policy.from_record(current) != policy)

    def _survey_policies(self) -> Steps[None]:
        for entry in self._contents.entries[Section.POLICIES]:
            with suppress(FormError, AmqpError):
                policy = policy_in(self._scope, entry)
                if self._takes_effect(entry, policy):
                    self._policies[policy.vhost].setdefault(policy.name, policy)
            yield

    def _takes_effect(self, entry: FileEntry, policy: Policy) -> bool:
        current = self._scope.image.amqp_policies.get((policy.vhost, policy.name))
        if current is None:
            return not was_removed(self._scope, Section.POLICIES, entry)
        return Policy.from_record(current) == policy or may_replace(self._scope, Section.POLICIES, entry)

    def _survey_targets(self) -> Steps[None]:
        for section in Section.QUEUES, Section.EXCHANGES:
            for entry in self._contents.entries[section]:
                with suppress(FormError):
                    vhost = self._scope.vhost_of(entry)
                    kind = EXCHANGE if section is Section.EXCHANGES else self._kind_of_queue(vhost, entry)
                    self._targets[vhost].append(Target(text_of(entry.fields, "name"), kind))
                yield

    def _kind_of_queue(self, vhost: str, entry: FileEntry) -> str:
        fields = for_rabbitmq.original_queue(entry.fields)
        arguments = fields.get("arguments")
        own_type = arguments.get(QUEUE_TYPE) if isinstance(arguments, dict) else None
        default = self._vhosts.other_default_type(vhost) or default_queue_type(self._scope.node.amqp, vhost)
        return QUORUM_QUEUE if (own_type or fields.get("type") or default) == "quorum" else CLASSIC_QUEUE
