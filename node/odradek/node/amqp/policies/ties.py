"""Finds the policies of equal priority that match the same queue or exchange, so that one of them has no effect. Pure.

RabbitMQ takes either, so a deployment that comes from there cannot tell which one it needs. Here the name decides.

Nobody can list the names that two patterns have in common. So besides the names that exist, the search tries examples
of each pattern. They show where one pattern includes another, as `.*` does. Examples of two patterns are joined
only if one policy does nothing and the other keeps messages: most patterns without `^` overlap in some unlikely name.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import islice, product
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.amqp.policies import keys
from odradek.node.amqp.policies.matching import is_for_exchanges, is_for_type
from odradek.node.amqp.policies.patterns import examples_of, name_pattern
from odradek.node.amqp.routing import PREDECLARED
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord, definition_of, rank_of
from odradek.node.metadata.image import MetadataImage
from odradek.node.queues.options import queue_options

CLASSIC_QUEUE: Final = "queue"
QUORUM_QUEUE: Final = "quorum queue"
EXCHANGE: Final = "exchange"
_SEARCHES_MAX: Final = 2_000_000
"""Some seconds of work. The ties that are not found by then go unreported."""
_JOINED_PAIRS_MAX: Final = 10_000
"""The examples of at most so many pairs of policies are joined."""


class Target(NamedTuple):
    """A queue or an exchange, by its name and one of the three kinds above."""

    name: str
    kind: str


class Tie(NamedTuple):
    """Two policies that match a target, and the keys with an effect that it does not get from the loser."""

    target: Target
    winner: AmqpPolicyRecord
    loser: AmqpPolicyRecord
    lost_keys: list[str]

    @property
    def is_harmful(self) -> bool:
        """Whether messages may get lost, or a policy that does nothing displaces one that does something."""
        is_winner_idle = not _effect_of(self.winner, self.target.kind)
        return is_winner_idle or not _keeping_keys(self.loser).isdisjoint(self.lost_keys)

    def __str__(self) -> str:
        return (
            f"the policies '{self.winner.name}' and '{self.loser.name}' have the same priority, and both match the"
            f" {self.target.kind} '{self.target.name}'. Only '{self.winner.name}' applies, so it does not get"
            f" {', '.join(self.lost_keys)} from '{self.loser.name}': give one of them a higher priority"
        )


def targets_in(image: MetadataImage, vhost: str) -> Steps[list[Target]]:
    targets = [Target(name, EXCHANGE) for name in PREDECLARED if name]
    for queue in image.declared_queues.values():
        if queue.is_in(vhost) and not queue.target_topic:
            is_quorum = queue_options(queue.arguments).is_quorum
            targets.append(Target(queue.name, QUORUM_QUEUE if is_quorum else CLASSIC_QUEUE))
        yield
    for exchange in image.amqp_exchanges.values():
        if exchange.vhost == vhost:
            targets.append(Target(exchange.name, EXCHANGE))
        yield
    return targets


def find_ties(
    policies: Iterable[AmqpPolicyRecord], names: Collection[str], existing: Sequence[Target]
) -> Steps[list[Tie]]:
    """Return a tie for each pair of a virtual host's policies of which one has one of `names`, the harmful first."""
    ranked = sorted(policies, key=rank_of, reverse=True)
    asked = [one for one in ranked if one.name in names]
    priorities = {one.priority for one in asked}
    rivals = [one for one in ranked if one.priority in priorities]
    if len(rivals) == len(priorities):
        return []
    later = yield from _later_targets(rivals, existing)
    ties: dict[tuple[str, str, bool], Tie] = {}
    search = _TieSearch()
    for target in [*existing, *later]:
        if not (yield from search.best(asked, target)):
            continue
        best = yield from search.best(ranked, target)
        for loser in best[1:]:
            tie = _tie_of(target, best[0], loser)
            if tie.lost_keys and (tie.winner.name in names or loser.name in names):
                ties.setdefault((tie.winner.name, loser.name, tie.is_harmful), tie)
            yield
    return sorted(ties.values(), key=lambda tie: not tie.is_harmful)


def _later_targets(policies: Sequence[AmqpPolicyRecord], existing: Sequence[Target]) -> Steps[list[Target]]:
    """Return examples of what may be declared. A name that exists stands only for what it is."""
    taken = {one.name for one in existing}
    names: dict[str, None] = {}
    for policy in policies:
        names |= dict.fromkeys(name for name in examples_of(policy.pattern) if name not in taken)
        yield
    joined = yield from _joined_examples(policies)
    names |= dict.fromkeys(name for name in joined if name not in taken)
    return [Target(name, kind) for name, kind in product(names, (CLASSIC_QUEUE, QUORUM_QUEUE, EXCHANGE))]


def _joined_examples(policies: Sequence[AmqpPolicyRecord]) -> Steps[list[str]]:
    """Return names that match both a policy without an effect, and one that keeps messages and loses to it."""
    idle = [one for one in policies if keys.WITHOUT_EFFECT.issuperset(definition_of(one))]
    keeping = [one for one in policies if _keeping_keys(one)]
    names = []
    for winner, loser in islice(product(idle, keeping), _JOINED_PAIRS_MAX):
        is_tie = winner.priority == loser.priority and rank_of(winner) > rank_of(loser)
        if is_tie and (name := _common_name(winner.pattern, loser.pattern)):
            names.append(name)
        yield
    return names


def _common_name(first: str, second: str) -> str | None:
    """Return a name that two patterns match, and that consists of an example of each."""
    for one, other in product(examples_of(first), examples_of(second)):
        for name in one + other, other + one:
            if name_pattern(first).is_in(name) and name_pattern(second).is_in(name):
                return name
    return None


def _keeping_keys(policy: AmqpPolicyRecord) -> set[str]:
    """Return the keys by which a policy keeps messages."""
    definition = definition_of(policy)
    named = keys.KEEPING_MESSAGES.intersection(definition)
    return {key for key in named if definition[key] != keys.DROPPING_DEFAULTS.get(key)}


class _TieSearch:
    """Matches policies, within a limit for all its searches."""

    def __init__(self) -> None:
        self._left = _SEARCHES_MAX

    def best(self, ranked: Iterable[AmqpPolicyRecord], target: Target) -> Steps[list[AmqpPolicyRecord]]:
        """Return the matching policies of the highest priority, the winner first."""
        found: list[AmqpPolicyRecord] = []
        for policy in ranked:
            if not self._left or (found and policy.priority < found[0].priority):
                break
            self._left -= 1
            if name_pattern(policy.pattern).is_in(target.name) and _is_for(policy, target.kind):
                found.append(policy)
            yield
        return found


def _is_for(policy: AmqpPolicyRecord, kind: str) -> bool:
    return is_for_exchanges(policy) if kind == EXCHANGE else is_for_type(policy, kind == QUORUM_QUEUE)


def _tie_of(target: Target, winner: AmqpPolicyRecord, loser: AmqpPolicyRecord) -> Tie:
    in_effect = _effect_of(winner, target.kind)
    lost = [key for key, value in _effect_of(loser, target.kind).items() if in_effect.get(key) != value]
    return Tie(target, winner, loser, lost)


def _effect_of(policy: AmqpPolicyRecord, kind: str) -> Mapping[str, Any]:
    return {
        key: value
        for key, value in definition_of(policy).items()
        if key not in keys.WITHOUT_EFFECT and (key == keys.ALTERNATE_EXCHANGE) == (kind == EXCHANGE)
    }
