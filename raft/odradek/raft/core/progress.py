"""A Raft leader's record of one follower's log, and the flow control of appends to that follower.

Invariants: match_index < next_index. match_index only grows, unless the follower reports that it lost its log. It is
then 0 until the follower has recovered, so that the follower counts towards no quorum.

Source: Raft thesis 3.5, 10.2.1; the names of the states are those of etcd's `tracker`.
"""

from collections import deque
from enum import IntEnum

from odradek.raft.core.types import SnapshotMeta


class ProgressState(IntEnum):
    """How a leader sends to a follower: one append at a time until one is accepted (PROBE), a window of pipelined
    appends (REPLICATE), or one snapshot chunk at a time, because the entries are compacted (SNAPSHOT)."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class PeerProgress:
    """Tracks how much of the leader's log one follower has, and what is in flight to it, for one term."""

    __slots__ = (
        "_inflight",
        "_inflight_bytes",
        "_seen_last_index",
        "_seen_ms",
        "caught_up_ms",
        "contact_ms",
        "held_index",
        "match_index",
        "next_index",
        "probe_sent",
        "recovery_index",
        "sent_commit",
        "snapshot",
        "snapshot_offset",
        "state",
        "was_heard",
    )

    def __init__(self, next_index: int, now_ms: int) -> None:
        self.state = ProgressState.PROBE
        self.match_index = 0
        self.next_index = next_index
        self.probe_sent = False
        self.sent_commit = 0
        # The time of the follower's last response, or of the start of tracking.
        self.contact_ms = now_ms
        self.was_heard = False
        # When the follower last had the leader's whole log; None if not in this term.
        self.caught_up_ms: int | None = None
        # The leader's last index at an earlier contact. Reaching it later counts as caught up at that time.
        self._seen_last_index = 0
        self._seen_ms = now_ms
        self.snapshot: SnapshotMeta | None = None
        self.snapshot_offset = 0
        # For a follower that lost its log: how far it is refilled, and the entry that it and enough other voters must
        # have before it counts again. Otherwise 0.
        self.held_index = 0
        self.recovery_index = 0
        self._inflight: deque[tuple[int, int]] = deque()
        self._inflight_bytes = 0

    def on_contact(self, now_ms: int, last_index: int) -> None:
        """Note the time of a response, after it was handled. `last_index` is the end of the leader's log."""
        assert self.match_index < self.next_index, f"match {self.match_index}, next {self.next_index}"
        assert not (self.recovery_index and self.match_index), (
            f"a follower counts up to {self.match_index}, although it lost its log before {self.recovery_index}"
        )
        self.contact_ms = now_ms
        self.was_heard = True
        if self.match_index >= last_index:
            self.caught_up_ms = now_ms
        elif self._seen_last_index:
            if self.match_index < self._seen_last_index:
                return
            self.caught_up_ms = self._seen_ms
        self._seen_last_index, self._seen_ms = last_index, now_ms

    def is_paused(self, appends_max: int, bytes_max: int) -> bool:
        """Whether the leader has to wait for a response before it sends more to this follower."""
        if self.state == ProgressState.REPLICATE:
            return len(self._inflight) >= appends_max or self._inflight_bytes >= bytes_max
        return self.probe_sent

    def on_sent(self, last_index: int, size: int, commit: int) -> None:
        """Note that an append was sent to the follower, with `size` bytes of entries that end at `last_index`."""
        self.sent_commit = max(self.sent_commit, commit)
        if self.state == ProgressState.REPLICATE:
            if last_index >= self.next_index:
                self._inflight.append((last_index, size))
                self._inflight_bytes += size
                self.next_index = last_index + 1
        else:
            self.probe_sent = True

    def on_accepted(self, index: int) -> bool:
        """Note that the follower has synced its log up to `index`. Return whether `match_index` advanced."""
        while self._inflight and self._inflight[0][0] <= index:
            self._inflight_bytes -= self._inflight.popleft()[1]
        news = index > self.match_index
        if news:
            self.match_index = index
        self.next_index = max(self.next_index, index + 1)
        if self.state == ProgressState.PROBE or (
            self.state == ProgressState.SNAPSHOT
            and self.snapshot is not None
            and index >= self.snapshot.index
        ):
            self._enter(ProgressState.REPLICATE)
        return news

    def on_rejected(self, prev_index: int, next_index: int) -> bool:
        """Rewind to `next_index` after the follower rejected an append at `prev_index`. Return False if that is stale.

        Responses may be late or duplicated. While appends are pipelined, only a rejection above `match_index` is
        current. While they are sent one at a time, only the rejection of the last one is.
        """
        if self.state == ProgressState.REPLICATE:
            if prev_index <= self.match_index:
                return False
            self._enter(ProgressState.PROBE)
        elif self.state == ProgressState.SNAPSHOT or prev_index != self.next_index - 1:
            return False
        self.next_index = max(min(next_index, prev_index), self.match_index + 1)
        self.probe_sent = False
        return True

    def on_log_lost(self, prev_index: int, recovery_index: int) -> None:
        """Reset the progress of a follower that reports that it lost its log, and probe it again at `prev_index`. It
        does not count towards a quorum at least until it has the entry `recovery_index`."""
        self.match_index = self.held_index = 0
        self.next_index = prev_index + 1
        self.recovery_index = recovery_index
        if self.state != ProgressState.SNAPSHOT:
            self._enter(ProgressState.PROBE)

    def on_refilled(
        self, prev_index: int, hint_index: int, is_held: bool, next_index: int, last_index: int
    ) -> None:
        """Note that a follower that lost its log has received it again up to `hint_index`, and choose what to send
        next. `is_held`: its entry at that index matches the leader's."""
        if is_held:
            self.held_index = max(self.held_index, hint_index)
        if self.snapshot is not None and hint_index >= self.snapshot.index:
            self._enter(ProgressState.PROBE)
        elif self.state != ProgressState.PROBE or prev_index != self.next_index - 1:
            # This does not answer the probe in flight. Reacting to it would multiply the probes.
            return
        self.next_index = next_index
        # An empty probe would only get the same response again, in a tight loop.
        self.probe_sent = next_index > last_index

    def on_uncounted(self, index: int) -> None:
        """Send the entries after `index` next, but leave `match_index`: the follower's copy is not safely on disk."""
        if self.snapshot is not None:
            if index >= self.snapshot.index:
                self._enter(ProgressState.PROBE)
                self.next_index = max(index, self.match_index) + 1
        elif index >= self.next_index:
            self.next_index = index + 1
            self.probe_sent = False

    def on_recovered(self) -> None:
        """Let a follower that lost its log count towards a quorum again. The next append tells it so."""
        self.held_index = self.recovery_index = 0
        self.probe_sent = False

    def on_heartbeat_response(self) -> None:
        """Let the leader send one more append to the follower, which is alive: those in flight may have been lost."""
        self.probe_sent = False
        if self.state == ProgressState.REPLICATE and self._inflight:
            self._inflight_bytes -= self._inflight.popleft()[1]

    def begin_snapshot(self, snapshot: SnapshotMeta) -> None:
        self._enter(ProgressState.SNAPSHOT)
        self.snapshot = snapshot
        self.snapshot_offset = 0

    def on_snapshot_progress(self, index: int, next_offset: int) -> bool:
        """Note that the follower has the snapshot up to `next_offset`. Return False for a stale response."""
        if self.snapshot is None or self.snapshot.index != index or next_offset > self.snapshot.size:
            return False
        self.snapshot_offset = next_offset
        self.probe_sent = False
        return True

    def abort_snapshot(self) -> None:
        """Go back to probing, because the snapshot that is being sent cannot be read any more."""
        if self.state == ProgressState.SNAPSHOT:
            self._enter(ProgressState.PROBE)

    def _enter(self, state: ProgressState) -> None:
        self.state = state
        self.probe_sent = False
        self.snapshot = None
        self._inflight.clear()
        self._inflight_bytes = 0
        if state == ProgressState.REPLICATE:
            self.next_index = self.match_index + 1
