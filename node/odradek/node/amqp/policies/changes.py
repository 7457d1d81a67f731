"""Turns a change of a policy into the controller's records, and gives a new queue its policy. Pure.

The controller matches the policy against the queues, and writes the result in the same log entry. So all nodes agree on
each queue's options at each index, and no message pays for a pattern.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from odradek.common.slices import Steps, collect
from odradek.node.amqp.policies.keys import winning_arguments
from odradek.node.amqp.policies.matching import first_match
from odradek.node.amqp.policies.patterns import name_pattern
from odradek.node.controller.item_error import ItemError
from odradek.node.metadata.amqp_policies import (
    POLICIES_MAX,
    AmqpPolicyRecord,
    AmqpPolicyUseRecord,
    definition_of,
    rank_of,
    under_policy,
)
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import Record
from odradek.proto.amqp.tables import read_table, write_table
from odradek.proto.kafka.errors import ErrorCode

VHOST_PATTERNS_SIZE_MAX: Final = 100_000
"""Routing may search an exchange's name for all patterns of its virtual host without a pause. A usual one has 50."""
SEARCH_TIME_NS_MAX: Final = 10 * 10**9
"""For one change, by the estimate of `_SearchBudget`. The controller's other ordinary operations wait meanwhile."""
_NS_PER_SEARCH: Final = 4000
_NS_PER_INSTRUCTION_AND_BYTE: Final = 2


class _Use(NamedTuple):
    """What a policy does to a queue: the fields of an `AmqpPolicyUseRecord`."""

    policy: str
    arguments: bytes


class _SearchBudget:
    """Adds up how long the searches of one change take at worst."""

    def __init__(self) -> None:
        self._left_ns = SEARCH_TIME_NS_MAX

    def charged(self, policies: Iterable[AmqpPolicyRecord], name: str) -> Iterator[AmqpPolicyRecord]:
        """Yield the policies, and count a search of `name` for each that is taken. Raises ItemError."""
        ns_per_instruction = _NS_PER_INSTRUCTION_AND_BYTE * len(name.encode(errors="replace"))
        for policy in policies:
            self._left_ns -= _NS_PER_SEARCH + ns_per_instruction * name_pattern(policy.pattern).size
            if self._left_ns < 0:
                raise ItemError(
                    ErrorCode.POLICY_VIOLATION,
                    "the change needs too many searches in the names of queues: use a simpler pattern, or first"
                    " delete some policies of lower priority",
                )
            yield policy


def with_policy(image: MetadataImage, queue: DeclaredQueueRecord) -> Steps[DeclaredQueueRecord]:
    """Return the row to store for a queue that is declared or restored."""
    policy = yield from first_match(image.amqp_ranked_policies.get(queue.vhost, ()), queue)
    use = _use_of(policy, queue)
    return under_policy(queue, use.policy, use.arguments)


def change_policy(image: MetadataImage, changed: AmqpPolicyRecord) -> Steps[list[Record]]:
    """Set or remove a policy, and apply that to the queues. It may be repeated. Raises ItemError."""
    current = image.amqp_policies.get(changed.key)
    if current == changed or (current is None and changed.is_removed):
        return []
    others = [one for one in image.amqp_ranked_policies.get(changed.vhost, ()) if one is not current]
    ranked = others if changed.is_removed else sorted([*others, changed], key=rank_of, reverse=True)
    if not changed.is_removed:
        yield from _check_room(image, changed, ranked)
    # No policy above the current one matches its queues, or they would have that.
    successors = [one for one in ranked if one is changed or (current and rank_of(one) < rank_of(current))]
    budget = _SearchBudget()
    topic_ids: dict[_Use, bytearray] = defaultdict(bytearray)
    for queue in image.declared_queues.values():
        yield
        if not queue.is_in(changed.vhost):
            continue
        candidates = successors if queue.policy == changed.name else _challengers(image, queue, changed)
        policy = yield from first_match(budget.charged(candidates, queue.name), queue)
        if policy is None and queue.policy != changed.name:
            continue
        use = _use_of(policy, queue)
        if under_policy(queue, use.policy, use.arguments) != queue:
            topic_ids[use] += image.topics_by_name[queue.key].topic_id
    uses = [
        AmqpPolicyUseRecord(policy=use.policy, arguments=use.arguments, topic_ids=bytes(ids))
        for use, ids in topic_ids.items()
    ]
    return [changed, *uses]


def _check_room(
    image: MetadataImage, changed: AmqpPolicyRecord, ranked: Sequence[AmqpPolicyRecord]
) -> Steps[None]:
    if changed.key not in image.amqp_policies and len(image.amqp_policies) >= POLICIES_MAX:
        raise ItemError(
            ErrorCode.POLICY_VIOLATION, f"the cluster has {POLICIES_MAX} policies, which is the limit"
        )
    sizes = yield from collect(name_pattern(policy.pattern).size for policy in ranked)
    if sum(sizes) > VHOST_PATTERNS_SIZE_MAX:
        message = (
            f"the patterns of a virtual host may compile to {VHOST_PATTERNS_SIZE_MAX} instructions in all"
        )
        raise ItemError(ErrorCode.POLICY_VIOLATION, message)


def _challengers(
    image: MetadataImage, queue: DeclaredQueueRecord, changed: AmqpPolicyRecord
) -> list[AmqpPolicyRecord]:
    """Return the changed policy, if it could replace another that the queue has. Some programs set one per queue."""
    if changed.is_removed:
        return []
    is_outranked = queue.policy and rank_of(image.amqp_policies[queue.vhost, queue.policy]) > rank_of(changed)
    return [] if is_outranked else [changed]


def _use_of(policy: AmqpPolicyRecord | None, queue: DeclaredQueueRecord) -> _Use:
    if policy is None:
        return _Use("", b"")
    winners = winning_arguments(definition_of(policy), read_table(queue.arguments))
    return _Use(policy.name, write_table(winners))
