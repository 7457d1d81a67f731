"""Tracks the heartbeat sessions of brokers in the memory of the active controller. The caller passes the time in.

After a confirmed heartbeat, a broker may act as a leader for the length of its lease, which it chooses and reports in
each heartbeat. Its session lasts for this controller's timeout, and at least as long as that lease. So no other broker
is elected while this one may still acknowledge writes, whatever the settings of the two nodes are.

The rest of the session is patience with a busy process. So after half a lease without a heartbeat, the controller
probes the broker's machine. If that accepts no connection, or the broker says that it cannot reach the controller, the
session ends with the lease.

A new active controller gives every broker a fresh session and a fresh lease. That outlasts any lease from the previous
controller, which renewed leases only before this election (a quorum confirmed each), and only for a length that is
stored in the metadata. A registration without a lease gets this controller's timeout.

A new process with a registered broker id takes over at once if the old one's session has expired, it was allowed to
shut down, this controller has not heard from it, or its connection is gone. Otherwise the new process waits two
heartbeat intervals. A heartbeat in that time shows that both are alive, which is an operator's mistake. So a killed
process is replaced within half a second, and not only after its session.

Source: KIP-631 (BrokerHeartbeatManager), KIP-841.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

TAKEOVER_HEARTBEATS: Final = 2
"""A new process may take over a broker id after the registered one has missed this many heartbeats."""


@dataclass(slots=True)
class BrokerSession:
    """The active controller's state for one broker. `shutdown_index` is the log entry of its controlled shutdown."""

    epoch: int
    lapses_ms: int
    lease_ends_ms: int = 0
    """No lease that any controller has granted to the broker lasts beyond this time."""
    probe_ms: int | None = None
    """When to probe the broker's machine, unless a heartbeat arrives. None while a probe runs, or could not help."""
    is_cut_off: bool = False
    heard_ms: int = -1
    metadata_offset: int = -1
    is_connection_gone: bool = False
    shutdown_index: int | None = None
    fence_index: int | None = None
    """While the broker is fenced: a log index at or after the entry that fenced it."""
    unwritable_checked_at: tuple[int, frozenset[int]] | None = None
    """The log index and the set of live brokers at the last attempt to remove its unwritable replicas from ISRs."""
    dispensable_at: tuple[int, bool] = (-1, False)
    """A log index, and whether the ISRs could then do without this broker (`slow_brokers`)."""
    sync_ms: int = 0
    """How long a sync usually takes on the broker's slowest disk, or 0."""
    is_shutdown_granted: bool = False
    is_being_fenced: bool = False
    takeover: tuple[bytes, int] | None = None
    """The incarnation id of another process that asks for this broker id, and the time when it first asked."""

    @property
    def heard(self) -> bool:
        return self.heard_ms >= 0


@dataclass(frozen=True, slots=True)
class TakeoverDecision:
    """Says whether a new process may take over a broker id. If `retry_ms` is set, that is undecided until then."""

    is_granted: bool
    retry_ms: int | None = None


class BrokerSessions:
    """Holds each broker's session and finds the expired ones. `timeout_ms` is the shortest session."""

    def __init__(self, timeout_ms: int, heartbeat_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self._heartbeat_ms = heartbeat_ms
        self._by_broker: dict[int, BrokerSession] = {}

    def __len__(self) -> int:
        return len(self._by_broker)

    def get(self, broker_id: int) -> BrokerSession | None:
        return self._by_broker.get(broker_id)

    def begin(self, brokers: Iterable[tuple[int, int, int]], now_ms: int) -> None:
        """Start fresh sessions for the unfenced `brokers`, given as (broker id, epoch, lease length)."""
        self.clear()
        for broker_id, epoch, lease_ms in brokers:
            session = BrokerSession(epoch, 0)
            self._extend(session, now_ms, lease_ms)
            self._by_broker[broker_id] = session

    def clear(self) -> None:
        self._by_broker.clear()

    def open(self, broker_id: int, epoch: int, now_ms: int) -> None:
        """Start the session of a newly registered broker. The registration counts as its first contact."""
        session = BrokerSession(epoch, now_ms + self._timeout_ms, heard_ms=now_ms)
        self._by_broker[broker_id] = session

    def remove(self, broker_id: int) -> None:
        self._by_broker.pop(broker_id, None)

    def touch(
        self, broker_id: int, epoch: int, metadata_offset: int, now_ms: int, lease_ms: int = 0
    ) -> BrokerSession:
        """Extend a broker's session after a heartbeat with the current epoch."""
        session = self._by_broker.get(broker_id)
        if session is None or session.epoch != epoch:
            session = BrokerSession(epoch, 0)
            self._by_broker[broker_id] = session
        self._extend(session, now_ms, lease_ms)
        session.heard_ms = now_ms
        session.metadata_offset = metadata_offset
        session.is_connection_gone = False
        return session

    def _extend(self, session: BrokerSession, now_ms: int, lease_ms: int) -> None:
        lease_ms = lease_ms or self._timeout_ms
        session.lapses_ms = now_ms + max(self._timeout_ms, lease_ms)
        session.lease_ends_ms = now_ms + lease_ms
        session.probe_ms = now_ms + lease_ms // 2 if lease_ms < self._timeout_ms else None
        session.is_cut_off = False

    def pop_silent(self, now_ms: int) -> list[tuple[int, BrokerSession]]:
        """Return the brokers whose machines are to be probed now. Each is returned once, until `on_probed`."""
        silent = []
        for broker_id, session in sorted(self._by_broker.items()):
            if session.probe_ms is not None and session.probe_ms <= now_ms:
                session.probe_ms = None
                silent.append((broker_id, session))
        return silent

    def on_probed(self, session: BrokerSession, heard_ms: int, is_cut_off: bool, now_ms: int) -> None:
        """Apply the result of a probe that began when the broker was last heard at `heard_ms`."""
        if session.heard_ms != heard_ms:
            return
        if is_cut_off:
            session.is_cut_off = True
            session.lapses_ms = session.lease_ends_ms
        else:
            session.probe_ms = now_ms + self._heartbeat_ms

    def heard(self) -> frozenset[int]:
        """Return the brokers that have contacted this controller, and whose connection has not broken since."""
        return frozenset(
            broker_id
            for broker_id, session in self._by_broker.items()
            if session.heard and not session.is_connection_gone
        )

    def next_deadline_ms(self) -> int | None:
        """Return when the next session expires or is probed unless a heartbeat arrives, or None without sessions."""
        sessions = self._by_broker.values()
        deadlines = [session.lapses_ms for session in sessions if not session.is_being_fenced]
        deadlines += [session.probe_ms for session in sessions if session.probe_ms is not None]
        return min(deadlines, default=None)

    def pop_lapsed(self, now_ms: int) -> list[tuple[int, int]]:
        """Return (broker id, epoch) of the expired sessions. Each is returned once, for the caller to fence."""
        lapsed: list[tuple[int, int]] = []
        for broker_id, session in sorted(
            self._by_broker.items(), key=lambda item: (item[1].lapses_ms, item[0])
        ):
            if session.lapses_ms <= now_ms and not session.is_being_fenced:
                session.is_being_fenced = True
                lapsed.append((broker_id, session.epoch))
        return lapsed

    def is_lapsed(self, broker_id: int, now_ms: int) -> bool:
        session = self._by_broker.get(broker_id)
        return session is None or session.lapses_ms <= now_ms

    def watch(self, broker_id: int, now_ms: int) -> None:
        """Resume the session of a broker that was not fenced after all, for at least one heartbeat interval."""
        session = self._by_broker.get(broker_id)
        if session is not None and session.is_being_fenced:
            session.is_being_fenced = False
            session.lapses_ms = max(session.lapses_ms, now_ms + self._heartbeat_ms)

    def decide_takeover(self, broker_id: int, incarnation_id: bytes, now_ms: int) -> TakeoverDecision:
        """Decide whether a new process may take the broker id from the registered one."""
        session = self._by_broker.get(broker_id)
        if (
            session is None
            or not session.heard
            or session.is_connection_gone
            or session.is_shutdown_granted
            or session.lapses_ms <= now_ms
        ):
            return TakeoverDecision(is_granted=True)
        if session.takeover is None or session.takeover[0] != incarnation_id:
            session.takeover = (incarnation_id, now_ms)
        since_ms = session.takeover[1]
        if session.heard_ms > since_ms:
            session.takeover = None
            return TakeoverDecision(is_granted=False)
        until_ms = since_ms + TAKEOVER_HEARTBEATS * self._heartbeat_ms
        return (
            TakeoverDecision(is_granted=True)
            if now_ms >= until_ms
            else TakeoverDecision(is_granted=False, retry_ms=until_ms)
        )

    def may_shut_down(self, broker_id: int, active: Iterable[int]) -> bool:
        """Whether the other active brokers have applied the entry that moved this broker's leaderships away."""
        session = self._by_broker.get(broker_id)
        if session is None or session.shutdown_index is None:
            return True
        return all(
            other.metadata_offset >= session.shutdown_index
            for broker in active
            if broker != broker_id and (other := self._by_broker.get(broker)) is not None and other.heard
        )
