"""Lists the levels of the feature `odradek.data.version`, which says what data the nodes of a cluster may write.

A node stops at a level that its release does not know. So what an earlier release would misread is written only from
the level of the release that adds it. `image.data_level` is the cluster's level, and `cluster/data_format` raises it.

A release adds at most one data format (`storage/README.md`). The format is also a level if any of it must lock out the
release before. A level only has to tell releases apart, so the format stays open until its release ships. Builds
between two releases thus claim the same level for different data, and must not share a cluster.
"""

from __future__ import annotations

from typing import Final, NamedTuple

DATA_VERSION: Final = "odradek.data.version"

LOWEST_LEVEL: Final = 23
"""The level that all code assumes. `server/data_level` raises a cluster to it before a node does any work."""

# -- open until its release ships

RELEASE_0_7_LEVEL: Final = 24
"""The level for everything new that release 0.6.0 would misread. Nothing needs it yet, so no node supports it."""

# -- closed: released nodes claim these levels, so nothing new may depend on one. Each says what is allowed from it on.

TRANSACTIONS_LEVEL: Final = 3
"""Logs may hold transactions, and be compacted."""
TABLES_LEVEL: Final = 4
"""The metadata may hold ACLs, users, tokens and quotas (`metadata/tables`)."""
ENVELOPES_LEVEL: Final = 4
"""Any node may be sent an Envelope. An earlier release accepts one only as the active controller."""
ACL_CHANGES_LEVEL: Final = 6
"""A record may list only the changed ACLs of a resource, not all of them."""
JOURNAL_LEVEL: Final = 7
"""Acknowledged records may be only in a log directory's journal."""
GROUPS_LEVEL: Final = 8
"""The coordinator shards may hold consumer groups, streams groups and the history of rebalances (types 9 to 15)."""
SHARE_LEVEL: Final = 9
"""The coordinator shards may hold share groups and their state (record types 16 and up), and the metadata may hold the
configs `odradek.queue.*` and `odradek.share.*`."""
ARRIVAL_LEVEL: Final = 11
"""Batches of queue topics may hold the time of their arrival. An earlier release would derive other due times from
them, and as a leader skip records."""
AMQP_LEVEL: Final = 14
"""The metadata may hold AMQP's queues, exchanges and bindings."""
SCHEMAS_LEVEL: Final = 15
"""The cluster may have the topic of the schema registry, which an earlier release would let clients change, and the
notes of `odradek migrate`."""
DERIVED_EPOCHS_LEVEL: Final = 16
"""A member of a group may have a later epoch than its record. An earlier release would fence it as the coordinator."""
DELIVERY_BOUND_LEVEL: Final = 17
"""An AMQP queue's state may say how far its leader delivers without a write. An earlier release would deliver further,
and the next leader would not flag those messages as redelivered."""
REVOCATIONS_LEVEL: Final = 17
"""A broker that supports it may be sent RevokeTasks, whatever the cluster's level is."""
QUEUES_LEVEL: Final = 18
"""Nodes may share requests and connections among queues, and remove finished messages from the middle of a log. An
earlier release knows neither those requests nor such gaps in a queue."""
RULES_LEVEL: Final = 19
"""The metadata may hold policies, virtual hosts and consistent-hash exchanges, and a queue may have a length limit, a
single active consumer or order by key. An earlier release would ignore them."""
VALIDATION_LEVEL: Final = 20
"""A topic may require its records to have the id of a registered schema. An earlier release would accept any record."""
MOVES_LEVEL: Final = 21
"""A restored or migrated partition may continue its source's leader epochs, and a transactional id may have come from
another cluster. An earlier release would know neither."""
AWS_LEVEL: Final = 22
"""The metadata may hold SQS's queues, SNS's topics and access keys, and a queue's state may hold messages in
flight. An earlier release would serve such a queue as one of AMQP."""
RELEASE_0_6_LEVEL: Final = 23
"""The metadata may hold tiered storage."""


class ReleaseData(NamedTuple):
    """The newest data format that a release writes, and the highest level that it supports."""

    format: int
    level: int


RELEASES: Final = {
    "0.1.0": ReleaseData(format=1, level=0),
    "0.2.0": ReleaseData(format=4, level=4),
    "0.3.0": ReleaseData(format=9, level=9),
    "0.4.0": ReleaseData(format=15, level=15),
    "0.5.0": ReleaseData(format=22, level=22),
    "0.6.0": ReleaseData(format=23, level=23),
    "0.7.0": ReleaseData(format=24, level=23),
}
HIGHEST_LEVEL: Final = max(release.level for release in RELEASES.values())
"""The highest level that this node supports, at which a new cluster begins."""
