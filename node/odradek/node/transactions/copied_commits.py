"""Answers the commits that producers repeat after their topics were copied from another cluster.

Flink repeats its last commits at each start, with the producer ids of the cluster that it had used. The coordinator
would answer INVALID_PRODUCER_ID_MAPPING, on which Flink fails at each attempt. So a restore or a migration stores the
commits whose transactions the copy has as a whole. These are answered as done. All others get PRODUCER_FENCED, like the
commit of a transaction that has timed out.

A commit also gets PRODUCER_FENCED if the cluster cannot be sure, although it may have all the records:

* The producer had begun another transaction with the same id, or the backup has several transactions of one epoch.
* Flink 2 committed on Kafka 4, which raises the epoch at each commit. Kafka itself gives the same answer.
* The backup is partial or too old to list commits, or `restore --topic` left out a topic that has records.
* `migrate finish` ran with `--force`, Kafka is older than 3.0, or its ACLs hide the transactional id, a topic or the
  cluster from the user.
* Kafka keeps some topics, and the commit is older than its `producer.id.expiration.ms`.

Backups include the commits, and each restore or migration replaces those of the previous one. `restore --topic` changes
none if it uses `--as` or restores into the backup's own cluster. A commit names only its producer and epoch, so that of
a producer that runs on through the move and reuses its epoch can be mistaken for an earlier one.

The commits are kept apart from the transactional ids of this cluster. So an old producer id can begin, write and fence
nothing, and a job can start from the same savepoint again after it has used the id here.

The commit of an unknown id gets PRODUCER_FENCED too. So a missing entry is always safe: a restore or a migration drops
what it cannot prove, and replaces the whole table.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.common.slices import Steps
from odradek.node.transactions.states import NO_PRODUCER, UNKNOWN, TxnMetadata, TxnState
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import CopiedCommit
from odradek.proto.kafka.schema import Message, array, boolean, int64

NEVER: Final = -1
_COMMITS_PER_RECORD: Final = 1_000


class CopiedCommitsRecord(Message, key=18, versions="0", flexible="0+"):
    """Adds commits of another cluster to a shard. It needs level 21 of `odradek.data.version`."""

    time_ms: int = int64("0+")
    """When the commits were copied, or NEVER in the record with which they expire."""
    replaces: bool = boolean("0+")
    commits: list[CopiedCommit] = array(CopiedCommit, "0+")


class CopiedCommits:
    """The commits of one shard that the last restore or migration has brought. They expire together."""

    def __init__(self) -> None:
        self.time_ms = NEVER
        self._commits: dict[tuple[str, int], CopiedCommit] = {}

    def apply(self, record: CopiedCommitsRecord) -> None:
        self.time_ms = record.time_ms
        if record.replaces:
            self._commits = {}
        for commit in record.commits:
            self._commits[commit.transactional_id, commit.producer_id] = commit

    def all(self) -> list[CopiedCommit]:
        return list(self._commits.values())

    def records(self) -> list[CopiedCommitsRecord]:
        """Return the records that rebuild this state."""
        if self.time_ms == NEVER:
            return []
        commits = self.all()
        return [
            CopiedCommitsRecord(time_ms=self.time_ms, commits=commits[first : first + _COMMITS_PER_RECORD])
            for first in range(0, max(1, len(commits)), _COMMITS_PER_RECORD)
        ]

    def has(self, transactional_id: str, producer_id: int) -> bool:
        return (transactional_id, producer_id) in self._commits

    def answer(self, transactional_id: str, producer_id: int, epoch: int, *, bumps_epoch: bool) -> ErrorCode:
        """Answer a commit whose producer id this cluster has not given to the transactional id."""
        if self.time_ms == NEVER:
            return ErrorCode.INVALID_PRODUCER_ID_MAPPING
        commit = self._commits.get((transactional_id, producer_id))
        if commit is None:
            return ErrorCode.PRODUCER_FENCED
        if bumps_epoch and commit.may_be_bumped:
            epoch += 1
        return ErrorCode.NONE if epoch == commit.producer_epoch else ErrorCode.PRODUCER_FENCED


def commits_for_backup(own: Mapping[str, TxnMetadata], copied: CopiedCommits) -> Steps[list[CopiedCommit]]:
    """Return the commits of a shard's own transactional ids, and those that it has from another cluster."""
    commits = []
    for commit in copied.all():
        if own.get(commit.transactional_id, UNKNOWN).producer.producer_id != commit.producer_id:
            commits.append(commit)
        yield
    for transactional_id, transaction in own.items():
        if last := _last_commit(transactional_id, transaction):
            commits.append(last)
        yield
    return commits


def _last_commit(transactional_id: str, transaction: TxnMetadata) -> CopiedCommit | None:
    """Return an id's last transaction, if it is committed and a producer id and epoch identify it.

    In protocol V1, a producer that has used its epoch twice has probably used it again after the backup. The commit of
    that later transaction would look the same."""
    if transaction.state not in (TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT):
        return None
    if transaction.previous.producer_id == transaction.producer.producer_id:
        producer = transaction.previous
    elif transaction.previous == NO_PRODUCER and (transaction.is_first_of_epoch or transaction.number == 1):
        producer = transaction.producer
    else:
        return None
    return CopiedCommit(
        transactional_id=transactional_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        number=transaction.number,
    )
