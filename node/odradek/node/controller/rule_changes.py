"""What a changed topic config means for partitions at once: `min.insync.replicas` and `unclean.leader.election.enable`.

Decides which partitions change in the entry that changes the config. A smaller minimum makes an ISR large enough: its
eligible leader replicas must go in the same entry, because from then on records are committed without them. Allowed
unclean elections are held where nobody leads.

Source: KIP-966.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.common.slices import Steps
from odradek.node.controller.elections import (
    EligibleBrokers,
    RulesOf,
    TopicRules,
    change_partitions,
    next_state,
    unclean_if_allowed,
)
from odradek.node.metadata.image import MetadataImage, PartitionImage, ResourceType
from odradek.node.metadata.records import ConfigRecord, Record

RULES: Final = frozenset(("min.insync.replicas", "unclean.leader.election.enable"))


def touched_topics(records: Sequence[Record]) -> Steps[list[str] | None]:
    """The topics whose rules the records may change; None for all topics."""
    names: list[str] = []
    for record in records:
        yield
        if isinstance(record, ConfigRecord) and any(change.name in RULES for change in record.changes):
            if record.resource_type != ResourceType.TOPIC:
                return None
            names.append(record.resource_name)
    return names


def follow_rules(image: MetadataImage, names: Iterable[str] | None, rules_of: RulesOf) -> Steps[list[Record]]:
    """The changes of partitions in `names`, None for all; `image` and `rules_of` are those after the change."""
    eligible_brokers = EligibleBrokers.of(image)
    topics = image.topics_by_id.values() if names is None else (image.topics_by_name[name] for name in names)

    def follow(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        if before.leader >= 0 and not before.eligible_leader_replicas:
            return before
        return next_state(before, eligible_brokers, rules, election=unclean_if_allowed(rules))

    return (yield from change_partitions(topics, rules_of, follow))
