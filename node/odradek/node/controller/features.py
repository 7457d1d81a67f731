"""Lists the features that this release supports, and changes their finalized levels (UpdateFeatures).

A request succeeds or fails as a whole.

New record types and fields are written only from a certain level on (`metadata/data_levels`). Every node must be able
to read them, so a level is raised only while all nodes are reachable and support it.

Source: KIP-584, KIP-1022; Kafka 4.3 FeatureControlManager, for the outcomes; the levels are those of 4.4.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.controller.partitions.elections import (
    ELR_FEATURE,
    EligibleBrokers,
    RulesOf,
    TopicRules,
    change_partitions,
    next_state,
)
from odradek.node.metadata.data_levels import DATA_VERSION, HIGHEST_LEVEL, LOWEST_LEVEL, RELEASES
from odradek.node.metadata.image import MetadataImage, PartitionImage
from odradek.node.metadata.records import ClusterRecord, ControllerResult, FeatureLevelRecord, Record
from odradek.proto.kafka.errors import ErrorCode
from odradek.raft.ports import LaterReleaseError

METADATA_VERSION: Final = "metadata.version"
"""Tells tools which release of Kafka the cluster matches: 33 is 4.4-IV2. No behaviour depends on it."""
KRAFT_VERSION: Final = "kraft.version"
TRANSACTION_VERSION: Final = "transaction.version"
"""From level 2 on, clients that can do so follow KIP-890's second protocol. Lower levels permit transactions too."""
GROUP_VERSION: Final = "group.version"
"""Level 1 allows consumer groups (KIP-848)."""
STREAMS_VERSION: Final = "streams.version"
"""Level 1 allows streams groups (KIP-1071)."""
SHARE_VERSION: Final = "share.version"
"""Level 1 allows share groups (KIP-932), and level 2 their dead letters (KIP-1191)."""
_HTTP_API_LEVEL: Final = RELEASES["0.3.0"].level
"""The data level at which the clusters of the first release with the HTTP API began."""


class FeatureRange(NamedTuple):
    """The lowest and highest level of a feature that a node supports."""

    lowest: int
    highest: int


SUPPORTED: Final[Mapping[str, FeatureRange]] = MappingProxyType(
    {
        ELR_FEATURE: FeatureRange(0, 1),
        KRAFT_VERSION: FeatureRange(0, 1),
        METADATA_VERSION: FeatureRange(7, 33),
        TRANSACTION_VERSION: FeatureRange(0, 2),
        GROUP_VERSION: FeatureRange(0, 1),
        STREAMS_VERSION: FeatureRange(0, 1),
        SHARE_VERSION: FeatureRange(0, 2),
        DATA_VERSION: FeatureRange(LOWEST_LEVEL, HIGHEST_LEVEL),
    }
)
"""Every feature that this release knows. Level 0 is 'switched off'."""

BOOTSTRAP_LEVELS: Final[Mapping[str, int]] = MappingProxyType(
    {
        ELR_FEATURE: 1,
        METADATA_VERSION: 33,
        TRANSACTION_VERSION: 2,
        GROUP_VERSION: 1,
        STREAMS_VERSION: 1,
        SHARE_VERSION: 2,
        DATA_VERSION: HIGHEST_LEVEL,
    }
)


def check_levels(levels: Mapping[str, int]) -> None:
    """Raise `LaterReleaseError` if one of the cluster's finalized levels is unknown to this release."""
    for name, level in levels.items():
        if level > (SUPPORTED[name].highest if name in SUPPORTED else 0):
            raise LaterReleaseError(f"level {level} of the feature {name}")


def is_supported(levels: tuple[int, int] | None, level: int) -> bool:
    """Whether `level` is in a node's range `levels`, which is None for a feature that the node does not know."""
    return levels is not None and levels[0] <= level <= levels[1]


class UpgradeType(IntEnum):
    """Whether an UpdateFeatures request upgrades or downgrades, numbered as in Kafka's protocol."""

    UPGRADE = 1
    SAFE_DOWNGRADE = 2
    UNSAFE_DOWNGRADE = 3


class FeatureUpdate(NamedTuple):
    """The requested level of one feature in UpdateFeatures."""

    name: str
    level: int
    upgrade_type: int


@dataclass(frozen=True, slots=True)
class FeaturesOutcome:
    """The response to UpdateFeatures: all levels were changed, or none."""

    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def update_features(
    image: MetadataImage, updates: Sequence[FeatureUpdate], rules_of: RulesOf
) -> Steps[ControllerResult[FeaturesOutcome]]:
    """Change the levels of features. Switching eligible leader replicas off also clears every partition's ELR."""
    records: list[Record] = []
    after = dict(image.features)
    for update in updates:
        wrong = _wrong(update, after.get(update.name, 0))
        if wrong is not None:
            message = f"Invalid update version {update.level} for feature {update.name}. {wrong}"
            return ControllerResult([], FeaturesOutcome(ErrorCode.INVALID_UPDATE_VERSION, message))
        if after.get(update.name, 0) != update.level:
            after[update.name] = update.level
            records.append(FeatureLevelRecord(name=update.name, feature_level=update.level))
    if image.features.get(ELR_FEATURE, 0) and not after.get(ELR_FEATURE, 0):
        records += yield from _without_elr(image, after, rules_of)
    return ControllerResult(records, FeaturesOutcome())


def raise_to_lowest_level(image: MetadataImage) -> ControllerResult[None]:
    """Raise the data level of an upgraded cluster to `LOWEST_LEVEL`, and note what only its old level shows.

    The other features keep their levels until the operator raises them."""
    records: list[Record] = []
    if image.data_level < LOWEST_LEVEL:
        if predates_http_api(image):
            records.append(ClusterRecord(cluster_id=image.cluster_id, predates_http_api=True))
        records.append(FeatureLevelRecord(name=DATA_VERSION, feature_level=LOWEST_LEVEL))
    return ControllerResult(records, None)


def predates_http_api(image: MetadataImage) -> bool:
    """Whether the cluster began before 0.3.0.

    It is false if 0.3.0 raised the level: that release left no trace of the earlier one, and served the API anyway."""
    return image.predates_http_api or image.data_level < _HTTP_API_LEVEL


def _wrong(update: FeatureUpdate, current: int) -> str | None:
    """Return why an update is invalid, in the words that clients of Apache Kafka look for, or None."""
    if update.upgrade_type not in list(UpgradeType):
        return "The controller does not support the given upgrade type."
    if update.level < 0:
        return "A feature version cannot be less than 0."
    known = SUPPORTED.get(update.name)
    if known is None:
        return "The controller does not support this feature."
    if not is_supported(known, update.level):
        return f"The controller only supports versions {known.lowest}-{known.highest}."
    if update.level < current and update.upgrade_type == UpgradeType.UPGRADE:
        return (
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or "
            "unsafe downgrade."
        )
    if update.level < current and update.name == DATA_VERSION:
        return "Data of the present format may be stored, and an earlier release could not read it."
    if update.level > current and update.upgrade_type != UpgradeType.UPGRADE:
        return "Can't downgrade to a newer version."
    return None


def _without_elr(image: MetadataImage, features: Mapping[str, int], rules_of: RulesOf) -> Steps[list[Record]]:
    eligible_brokers = EligibleBrokers(image.brokers, features)

    def clear(before: PartitionImage, rules: TopicRules) -> PartitionImage:
        if before.isr and not before.eligible_leader_replicas:
            return before
        return next_state(before, eligible_brokers, rules)

    return (yield from change_partitions(image.topics_by_id.values(), rules_of, clear))
