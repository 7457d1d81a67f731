"""Planted faults of consensus: Raft, its files, and who votes; see `mutants`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from tests.sim.cluster import Patches

from odradek.node.quorum import quorum as node_quorum
from odradek.node.requests.router import Router
from odradek.raft import group as raft_group
from odradek.raft.core import election, following, quorum, raft, replication
from odradek.raft.core.damage import RecoveredGroup
from odradek.raft.core.election import ElectionState
from odradek.raft.core.log_view import LogView
from odradek.raft.core.types import NO_NODE
from odradek.raft.store import wal_recovery
from odradek.raft.store.wal import Wal
from odradek.storage.disk.memory_disk import MemoryFile


def vote_not_persisted(patch: Patches) -> None:
    original = Wal.append

    def forgetful(self: Wal, listener: Any, number: int, group_id: int, hard_state: Any, *rest: Any) -> None:
        kept = None if hard_state is None else hard_state._replace(vote=NO_NODE)
        original(self, listener, number, group_id, kept, *rest)

    patch.setattr(Wal, "append", forgetful)


def wal_sync_confirms_later_writes(patch: Patches) -> None:
    original = Wal.on_flushed
    patch.setattr(Wal, "on_flushed", lambda self, batch, generation: original(self, self._batch, generation))


def wal_takes_a_torn_tail_for_zeros(patch: Patches) -> None:
    """A start does not cut it off, and new writes go over it."""
    patch.setattr(MemoryFile, "truncate", lambda self, size: None)


def wal_ends_at_the_first_zeros(patch: Patches) -> None:
    patch.setattr(wal_recovery, "find_frame", lambda data, position, marker: None)


def wal_resumes_at_a_frame_without_the_marker(patch: Patches) -> None:
    original = wal_recovery.find_frame
    patch.setattr(wal_recovery, "find_frame", lambda data, position, marker: original(data, position, 0))


def wal_without_entries_gets_zeros(patch: Patches) -> None:
    patch.setattr(Wal, "_fill_ahead", lambda self, file: file.append((bytes(file.size),)))


def raft_acknowledges_before_it_is_durable(patch: Patches) -> None:
    original = raft.Raft.ready

    def hasty(self: raft.Raft) -> Any:
        ready = original(self)
        if ready is None:
            return None
        now = [*ready.messages_now, *ready.messages_after_durable]
        return ready._replace(messages_now=now, messages_after_durable=())

    patch.setattr(raft.Raft, "ready", hasty)


def leader_counts_itself_before_it_is_durable(patch: Patches) -> None:
    original = LogView.take_unwritten

    def optimistic(self: LogView, number: int) -> Any:
        taken = original(self, number)
        self.durable_index = self.last_index
        return taken

    patch.setattr(LogView, "take_unwritten", optimistic)


def commit_by_count_of_an_older_term(patch: Patches) -> None:
    def committable(self: replication.RaftReplicator) -> int:
        own, progress = self._log.durable_index, self.progress
        index = self._membership.configuration.quorum_value(
            lambda voter: progress[voter].match_index if voter in progress else own
        )
        return max(index, self._log.commit)

    patch.setattr(replication.RaftReplicator, "committable_index", committable)


def even_quorum_arithmetic(patch: Patches) -> None:
    patch.setattr(quorum, "quorum_size", lambda voters: (voters + 1) // 2)


def previous_entry_not_compared(patch: Patches) -> None:
    original = following.answer_append

    def trusting(log: LogView, membership: Any, message: Any, log_lost: bool) -> Any:
        index = min(message.prev_index, log.last_index)
        known = replace(message, prev_index=index, prev_term=log.term_at(index) or 0)
        return original(log, membership, known, log_lost)

    patch.setattr(following, "answer_append", trusting)


def vote_for_a_shorter_log(patch: Patches) -> None:
    patch.setattr(election, "is_up_to_date", lambda log, last_index, last_term: True)


def snapshot_without_the_tail_behind_it(patch: Patches) -> None:
    original = RecoveredGroup.restored

    def short(record: RecoveredGroup, snapshot: Any, *, only_here: bool) -> Any:
        log, hard_state = original(record, snapshot, only_here=only_here)
        if snapshot is not None:
            log = LogView(snapshot.index, snapshot.term, [])
        return log, hard_state

    patch.setattr(RecoveredGroup, "restored", short)


def stale_leader_acknowledges_proposals(patch: Patches) -> None:
    original = raft_group.RaftGroup.propose_many

    def eager(self: raft_group.RaftGroup, proposals: Sequence[bytes]) -> Any:
        future = original(self, proposals)
        if not future.done():
            future.set_result(self.raft.log.last_index)
        return future

    patch.setattr(raft_group.RaftGroup, "propose_many", eager)


def metadata_taken_from_where_the_settings_put_it(patch: Patches) -> None:
    original = node_quorum.LocalQuorum.start

    async def deaf(self: node_quorum.LocalQuorum, metadata_dir: str | None = None) -> None:
        await original(self)

    patch.setattr(node_quorum.LocalQuorum, "start", deaf)


def vote_of_an_emptied_log_counts_as_any_other(patch: Patches) -> None:
    original = ElectionState.record

    def record(self: ElectionState, voter: int, granted: bool, incomplete: bool) -> None:
        original(self, voter, granted, False)

    patch.setattr(ElectionState, "record", record)


def requests_to_the_controller_go_to_its_listener_for_brokers(patch: Patches) -> None:
    original = Router.__init__

    def construct(self: Router, *arguments: Any, **keywords: Any) -> None:
        original(self, *arguments, **keywords)
        self._controllers = self._brokers

    patch.setattr(Router, "__init__", construct)
