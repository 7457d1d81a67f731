"""Packs the commits of a snapshot. Flink leaves one for each checkpoint and task, and each backup stores them all."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final

from odradek.v1.backup_service_pb2 import ClusterSnapshot, TransactionCommit, TransactionCommits

COMMITS_AT_ONCE: Final = 2_000
"""The most commits in one pack, and in one call of RestoreCommits."""


def pack(commits: TransactionCommits) -> bytes:
    return zlib.compress(commits.SerializeToString(), level=1)


def commits_in(snapshot: ClusterSnapshot) -> Iterator[TransactionCommit]:
    for packed in snapshot.packed_commits:
        yield from TransactionCommits.FromString(zlib.decompress(packed)).commits
