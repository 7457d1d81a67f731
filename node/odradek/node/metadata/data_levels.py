"""Lists the levels of the feature `odradek.data.version`, which says what data the nodes of a cluster may write.

A node stops at a level that its release does not know. So what an earlier release would misread is written only from
the level of the release that adds it. `image.data_level` is the cluster's level. A feature that needs a higher one is
refused until the operator has raised it.

A release adds at most one data format (`storage/README.md`). The format is also a level if any of it must lock out the
release before. A level only has to tell releases apart, so the format stays open until its release ships. Builds
between two releases thus claim the same level for different data, and must not share a cluster.
"""

from __future__ import annotations

from typing import Final, NamedTuple

DATA_VERSION: Final = "odradek.data.version"

LOWEST_LEVEL: Final = 23
"""The last release's level, which all code assumes. `server/data_level` raises a cluster to it."""

RELEASE_0_7_LEVEL: Final = 24
"""The open level, for all that release 0.6.0 would misread. Nothing needs it yet, so no node supports it."""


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
