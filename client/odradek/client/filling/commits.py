"""Tells the cluster which of the source's commits the copy has, for producers such as Flink's that repeat them."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from odradek.client.filling.calls import Calls
from odradek.proto.packed_commits import COMMITS_AT_ONCE
from odradek.v1.backup_service_pb2 import RestoreCommitsRequest, TransactionCommit


async def replace_commits(calls: Calls, commits: Iterable[TransactionCommit]) -> None:
    """Have the cluster answer these commits as done, and all others of the source as lost. Raises OdradekError.

    Call it before the topics open, also without commits: Flink goes on after a lost commit, not an unknown one.
    """
    rest = iter(commits)
    await calls.send(RestoreCommitsRequest(commits=islice(rest, COMMITS_AT_ONCE), replaces=True))
    while some := list(islice(rest, COMMITS_AT_ONCE)):
        await calls.send(RestoreCommitsRequest(commits=some))
