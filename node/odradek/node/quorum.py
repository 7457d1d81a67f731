"""Consensus on this node: the host of all Raft groups, its ways to the other voters, and where groups are led.

Decides which groups there are (0 is the metadata, then one per coordinator shard), when this node's metadata is as new
as the cluster's, and that the shards' leaders are spread over the voters: shard i belongs at voter i modulo their
number, and moves there when that voter is caught up and has been back for a while, because clients notice a move.
The voters may change while the cluster runs; the shards follow the metadata group (`interbroker.voters`). A changed
`controller.quorum.voters` is carried out that way (`interbroker.voter_setting`); where the stored voters cannot agree
to it, the node does not start. Does not decide what the machines of the groups do.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.identity import METADATA_FOLDER
from odradek.node.config.known_voters import KnownVoters, read_known_voters, write_known_voters
from odradek.node.config.listeners import Voter, format_address
from odradek.node.config.shard_count import check_shard_count, note_shard_count
from odradek.node.coordinator.loading import ShardLoading
from odradek.node.interbroker.leader_watch import LeaderWatch
from odradek.node.interbroker.voter_setting import VoterSetting
from odradek.node.interbroker.voters import VoterChanges, follow
from odradek.node.net.raft_relay import LOOPBACK, RaftRelay
from odradek.node.ports import Address, Batch, NodePorts, OnAsk, RaftTransport
from odradek.proto.durations import Durations
from odradek.raft.greeting import History
from odradek.raft.group import RaftGroup
from odradek.raft.host import HostSettings, RaftHost
from odradek.raft.ports import LaterReleaseError, NotAskedError, RaftError, RaftStoppedError, StateMachine
from odradek.raft.wal_format import WalFormatError
from odradek.storage.disk import Disk, DiskFullError, DiskLockedError

log = logging.getLogger(__name__)

METADATA_GROUP: Final = 0
_RETRY_S: Final = 0.02
_READ_TIMEOUT_S: Final = 2
_REMINDER_S: Final = 30
_BALANCE_INTERVAL_S: Final = 1.0
_HEARTBEATS_PER_TIMEOUT: Final = 5
_INFLIGHT_BYTES: Final = 128 * 1024
"""For each group and follower. A voter that returns gets so much of every shard in one turn, in small entries."""
_SETTLED_S: Final = 20.0
"""How long a voter that was lost must have been back to be given leadership; one that was never lost need not wait."""


_WATCH_S: Final = 3.0
"""How long a forced node listens for a leader: two election timeouts at least, and the time to connect."""
_PATIENCE_S: Final = 30.0
"""How long a node waits at its start for voters that its setting leaves out."""
_WAY_OUT: Final = (
    "If they are lost for good, `odradek start --force-voters` continues with the data of this node. Data that only the"
    " others had is lost, and they may return only with empty directories"
)


class Quorum:
    """Use: `await start()`, `open`, `await current()` whenever it matters, `await stop()`."""

    def __init__(
        self,
        config: NodeConfig,
        ports: NodePorts,
        disk: Disk,
        cluster_id: Callable[[], str],
        on_failure: Callable[[BaseException], None],
        on_peer_lost: Callable[[int], None],
        on_ask: OnAsk | None = None,
        known: KnownVoters | None = None,
        on_removed: Callable[[frozenset[int]], None] = lambda former: None,
    ) -> None:
        """`on_ask` answers requests of other nodes. `known`: the voters that the settings and the last start name.
        `on_removed` is called when the voters that the setting leaves out are removed."""
        self._config = config
        self._disk = disk
        self._known = known or read_known_voters(disk, config)
        self._loop = asyncio.get_running_loop()
        self._on_peer_lost = on_peer_lost
        self.relay = RaftRelay()
        self._transport: RaftTransport | None = None
        has_peers = any(voter.node_id != config.node_id for voter in config.quorum_voters)
        # Nodes that were given up may come back, and must learn that.
        if has_peers or (self._known.had_others and config.controller_listeners):
            connect: Callable[..., RaftTransport] = ports.raft_transport
            if on_ask is not None:
                connect = partial(connect, on_ask=on_ask)
            self._transport = connect(
                config.node_id,
                cluster_id,
                _addresses((*config.quorum_voters, *self._known.given_up)),
                self._receive,
                self._lost,
                self._found,
            )
        self._host = RaftHost(
            config.node_id,
            disk,
            f"{config.metadata_log_dir}/{METADATA_FOLDER}",
            transport=self._transport,
            flusher=ports.flusher,
            settings=_host_settings(config, ports),
            random=ports.random,
            on_failure=on_failure,
            on_membership=self._on_membership,
        )
        self._metadata: RaftGroup | None = None
        self._shards: list[RaftGroup] = []
        self.voter_changes: VoterChanges | None = None
        """Changes the voters, once the groups are open; None where there is only one voter."""
        self._balancing: asyncio.TimerHandle | None = None
        self._loading: ShardLoading | None = None
        self._announced_id: int | None = None
        """The active controller that the log names."""
        self.balance_interval_s = _BALANCE_INTERVAL_S
        self.settled_after_s = _SETTLED_S
        self.patience_s = _PATIENCE_S
        self._returned_s: dict[int, float] = {}
        """When a voter that was lost was found again; infinity while it is lost."""
        self._reachable = {config.node_id}
        self._setting: VoterSetting | None = None
        """While a changed controller.quorum.voters is carried out."""
        self._on_removed = on_removed
        self._was_current = False
        self._watch: LeaderWatch | None = None
        """While a forced node listens for the voters that it would give up."""

    @property
    def is_alone(self) -> bool:
        """No other node belongs to the cluster."""
        return self._known.is_alone

    @property
    def metadata(self) -> RaftGroup:
        assert self._metadata is not None, "open comes first"
        return self._metadata

    @property
    def shards(self) -> Sequence[RaftGroup]:
        return self._shards

    @property
    def groups(self) -> Sequence[RaftGroup]:
        """All of them; none before `open`."""
        return [] if self._metadata is None else [self._metadata, *self._shards]

    @property
    def sync_durations(self) -> Mapping[str, Durations]:
        """How long syncs took, by what was synced."""
        return self._host.sync_durations

    # -- life

    async def start(self, metadata_dir: str | None = None) -> None:
        """`metadata_dir` has the metadata, if that is not where the settings put it.

        Raises ConfigError where it cannot listen for the other controllers, or for the data of another node, DiskError.
        """
        if metadata_dir is not None:
            self._host.path = f"{metadata_dir}/{METADATA_FOLDER}"
        try:
            await self._host.start()
        except (DiskLockedError, WalFormatError) as error:
            raise ConfigError(f"the metadata in {self._host.path} cannot be used: {error}") from None
        if self._host.given_up and not self._known.is_forced:
            raise ConfigError(self._host.given_up)
        if self._transport is None:
            return
        if not self._config.controller_listeners:
            raise ConfigError(
                f"controller.quorum.voters does not name node {_listed(self._known.former)}, but the metadata in"
                f" {self._host.path} belongs to a cluster with it: start with the cluster's settings. To leave the"
                " cluster, name only this node there, and keep its controller listener until the change is complete"
            )
        history = self._host.history
        # A forced node starts even if the others have given it up, and takes no history over.
        self._transport.history = History(history.ids, history.is_blank) if self._known.given_up else history
        self._transport.former_peers = _addresses(self._known.moved_from)
        self._transport.relay = self.relay
        try:
            unrelayed = None if self.relay.dialer else self._config.controller_listeners[0]
            if unrelayed:
                self._transport.relay = None
            await self._transport.start(*(unrelayed[1:3] if unrelayed else (LOOPBACK, 0)))
        except OSError as error:
            raise ConfigError(f"Raft needs a port on {LOOPBACK}: {error}") from None
        self.relay.port = self._transport.port
        if self._known.given_up:
            await self._refuse_to_give_up_a_quorum()
            self._transport.set_peers(_addresses(self._config.quorum_voters))
            self._transport.history = history

    async def _refuse_to_give_up_a_quorum(self) -> None:
        """Raises ConfigError where the voters that `--force-voters` gives up are not lost: they would have to stop."""
        self._watch = LeaderWatch()
        leader_id = await self._watch.leader(_WATCH_S)
        self._watch = None
        if leader_id is not None:
            raise ConfigError(
                f"--force-voters is only for lost voters, but node {leader_id} runs and leads the others: start without"
                " this option"
            )

    def open(self, metadata: StateMachine, shards: Sequence[StateMachine], *, may_found: bool = True) -> None:
        """Bring all groups back. Without `may_found` this node only joins a cluster that exists, and waits for it.

        Raises ConfigError for a log that lost what only it had, needs a later release or has another number of shards,
        DiskError, ApplyError."""
        check_shard_count(self._disk, self._host.path, len(shards))
        machines = [metadata, *shards]
        try:
            groups = [
                self._host.open_group(
                    METADATA_GROUP + number,
                    sorted(self._known.named),
                    machine,
                    may_found=may_found,
                    only_here=self._known.is_forced,
                    load=machine is metadata,
                )
                for number, machine in enumerate(machines)
            ]
            # With the default limit, the start waits about a third of a second at most.
            self._loading = ShardLoading(groups[1:], self._host.settings.snapshot_log_bytes // 2)
        except LaterReleaseError as error:
            raise ConfigError(str(error)) from None
        for group in groups:
            if group.damaged and self.is_alone:
                raise ConfigError(
                    f"the Raft log in {self._host.path} has lost acknowledged entries (group"
                    f" {group.group_id}): restore the directory from a copy. Without one,"
                    " `odradek start --force-voters` continues with what can still be read"
                )
        self._metadata, self._shards = groups[0], groups[1:]
        self._compare_voters(self._metadata)
        if not self.is_alone:
            reached = frozenset(voter.node_id for voter in self._config.quorum_voters)
            self.voter_changes = VoterChanges(self._metadata, reached | self._known.named, self._shards)
            if self._known.added or self._known.former:
                self._setting = VoterSetting(
                    self._config.node_id,
                    self._known.added,
                    self._known.former,
                    groups,
                    self.voter_changes,
                    self._reachable,
                    self._loop.time,
                )
            self._balancing = self._loop.call_later(self.balance_interval_s, self._balance)

    def on_joined(self) -> None:
        """This node belongs to the cluster, which has as many shards. Raises DiskError."""
        note_shard_count(self._disk, self._host.path, len(self._shards))
        if self._loading is not None:
            self._loading.load()

    def _compare_voters(self, metadata: RaftGroup) -> None:
        """The setting with the stored voters. Raises ConfigError where those can never agree to it."""
        stored = metadata.membership
        has_log = metadata.status().last_index > 0
        known = self._known.since(stored.members if has_log else self._known.named)
        addresses = {voter.node_id for voter in self._config.quorum_voters} | {self._config.node_id}
        if has_log and 2 * len(stored.incoming & addresses) <= len(stored.incoming):
            raise ConfigError(
                f"controller.quorum.voters names node {_listed(known.named)}, but the metadata in {self._host.path} has"
                f" the voters {_listed(stored.incoming)}, and this node does not know the addresses of the"
                f" others: start it once with the old setting, and change it then. {_WAY_OUT}"
            )
        if not self._known.is_alone:
            self._known = known
            write_known_voters(self._disk, self._host.path, known)

    async def current(self) -> None:
        """Return when the metadata machine has applied everything that was committed before the call.

        The only voter also waits for small shards. It raises what stopped its groups, such as a DiskError."""
        if self.is_alone:
            try:
                for group in self.groups if self._loading and self._loading.is_small else [self.metadata]:
                    await group.wait_until_leader()
            except RaftStoppedError as error:
                raise error.__cause__ or error from None
            return
        began_s = self._loop.time()
        told_s = began_s + _READ_TIMEOUT_S - _REMINDER_S  # nodes that start together need a moment
        while True:
            try:
                async with asyncio.timeout(_READ_TIMEOUT_S):
                    await self.metadata.read_index()
                self._was_current = True
                return
            except (RaftError, TimeoutError):
                now_s = self._loop.time()
                if now_s - began_s >= self.patience_s:
                    self._give_up()
                if now_s - told_s >= _REMINDER_S:
                    told_s = now_s
                    log.warning("not ready after %d s: %s", now_s - began_s, self._what_is_missing())
            await asyncio.sleep(_RETRY_S)

    def _give_up(self) -> None:
        """Raises ConfigError where the node waits for voters that its setting leaves out: they may be switched off."""
        stored = self.metadata.membership.voters
        away = stored - self._reachable
        if not self._was_current and away & self._known.former:
            raise ConfigError(
                f"controller.quorum.voters names node {_listed(self._known.named)} only, but the metadata in"
                f" {self._host.path} has the voters {_listed(stored)}, most of which have to agree, and node"
                f" {_listed(away)} does not answer: start the other voters until this node serves. {_WAY_OUT}"
            )

    def _what_is_missing(self) -> str:
        """Why there is no leader, for the operator."""
        voters = self.metadata.membership.voters
        away = voters - self._reachable
        who = f"; no answer from node {_listed(away)}" if away else ""
        if self.metadata.damaged:
            return (
                f"the Raft log in {self._host.path} has lost entries. A leader restores them, which needs a majority"
                f" of the voters {_listed(voters)} with complete logs{who}. If most of them have lost entries, restore"
                " their logs from copies, or continue with one node: `odradek start --force-voters`"
            )
        if self.metadata.status().last_index == 0 and self.metadata.raft.config.may_found:
            return f"a new cluster needs all voters of controller.quorum.voters{who}"
        own = self.address_of(self._config.node_id)
        if not away and own is not None:
            who = f"; all answer, and must reach this node at {format_address(*own)} (controller.quorum.voters there)"
        return f"the cluster has no leader, which needs a majority of the voters {_listed(voters)}{who}"

    async def hand_over(self) -> None:
        """Have other voters lead the groups that are led here, as far as they are there: for a node that will stop."""
        transfers = [
            group.transfer_leadership(to)
            for group in (self.metadata, *self._shards)
            if group.leader_id == self._config.node_id and (to := self._successor(group)) is not None
        ]
        for outcome in await asyncio.gather(*transfers, return_exceptions=True):
            if isinstance(outcome, BaseException):
                log.info("no other node takes over the leadership of a Raft group: %s", outcome)

    async def stop(self) -> None:
        """Make everything durable, end. Raises DiskError."""
        if self._balancing is not None:
            self._balancing.cancel()
        if self._loading is not None:
            self._loading.stop()
        if self.voter_changes is not None:
            self.voter_changes.stop()
        try:
            await self._host.stop()
        finally:
            self.relay.port = 0
            if self._transport is not None:
                await self._transport.stop()

    # -- the other nodes

    async def ask(self, node_id: int, frame: bytes, timeout_ms: int) -> bytes:
        """See `RaftTransport.ask`."""
        if self._transport is None:
            raise NotAskedError("this node is the only controller")
        return await self._transport.ask(node_id, frame, timeout_ms)

    def address_of(self, node_id: int) -> Address | None:
        """Where a node listens for the other controllers; None where that is not known."""
        if self._transport is not None and node_id != self._config.node_id:
            return self._transport.address_of(node_id)
        voters = self._config.quorum_voters
        return next(((voter.host, voter.port) for voter in voters if voter.node_id == node_id), None)

    @property
    def voters(self) -> frozenset[int]:
        return self._known.named if self._metadata is None else self._metadata.membership.voters

    def _receive(self, batch: Batch) -> None:
        if self._watch is not None:
            self._watch.on_batch(batch)
        if self._loading is not None:
            self._loading.on_batch(batch)
        self._host.receive(batch)

    def _found(self, node_id: int) -> None:
        self._reachable.add(node_id)
        if node_id in self._returned_s:
            self._returned_s[node_id] = self._loop.time()
        self._host.on_peer_found(node_id)

    def _lost(self, node_id: int) -> None:
        self._reachable.discard(node_id)
        self._returned_s[node_id] = math.inf
        self._host.on_peer_lost(node_id)
        self._on_peer_lost(node_id)

    # -- leadership

    def _balance(self) -> None:
        """Why by a timer: whether a follower is caught up changes with every entry, and a move is not urgent."""
        self._balancing = self._loop.call_later(self.balance_interval_s, self._balance)
        self._follow()
        if self._setting is not None and self._setting.look():
            self._on_carried_out()
        elif self.voter_changes is not None:
            self.voter_changes.forget_former_members()
        self._announce_controller()
        moves: list[str] = []
        for number, group in enumerate(self._shards):
            voters = sorted(group.membership.incoming)
            preferred = voters[number % len(voters)]
            if (
                group.is_leader
                and preferred != self._config.node_id
                and self._is_settled(preferred)
                and self._is_ready(group, preferred)
            ):
                moves.append(f"{number} to node {preferred}")
                group.transfer_leadership(preferred).add_done_callback(_look_at_outcome)
        if moves:
            log.info("moving coordinators of consumer groups: shard %s", ", ".join(moves))

    def _announce_controller(self) -> None:
        leader_id = self.metadata.status().leader_id
        if leader_id is not None and leader_id != self._announced_id:
            self._announced_id = leader_id
            log.info("node %d is the active controller", leader_id)

    def _on_carried_out(self) -> None:
        """The changed setting is in force: the next start compares with it."""
        former, known = self._known.former, self._known.carried_out()
        try:
            write_known_voters(self._disk, self._host.path, known)
        except DiskFullError:
            return  # the next look tries again
        self._known, self._setting = known, None
        log.info(
            "the change of controller.quorum.voters is complete: the voters are %s",
            _listed(self._known.named),
        )
        if former:
            self._on_removed(former)

    def _on_membership(self, _: RaftGroup) -> None:
        if self.voter_changes is not None:
            self._loop.call_soon(self._follow)

    def _follow(self) -> None:
        for group in self._shards:
            follow(self.metadata, group)

    def _is_settled(self, node_id: int) -> bool:
        return self._loop.time() - self._returned_s.get(node_id, -math.inf) >= self.settled_after_s

    def _successor(self, group: RaftGroup) -> int | None:
        others = [voter for voter in sorted(group.membership.incoming) if voter != self._config.node_id]
        return next((voter for voter in others if self._is_ready(group, voter)), None)

    def _is_ready(self, group: RaftGroup, node_id: int) -> bool:
        """A follower has all that this leader has, and answered lately."""
        status = group.status()
        return any(
            member.node_id == node_id and member.answers and member.match_index >= status.last_index
            for member in status.members
        )


def _host_settings(config: NodeConfig, ports: NodePorts) -> HostSettings:
    timeout_ms = config.quorum_fetch_timeout_ms
    raft = replace(
        ports.raft_limits.raft,
        election_timeout_ms=timeout_ms,
        heartbeat_interval_ms=max(1, timeout_ms // _HEARTBEATS_PER_TIMEOUT),
        append_bytes_max=min(ports.raft_limits.raft.append_bytes_max, _INFLIGHT_BYTES // 2),
        inflight_bytes_max=min(ports.raft_limits.raft.inflight_bytes_max, _INFLIGHT_BYTES),
    )
    return replace(ports.raft_limits, raft=raft, threaded=ports.is_threaded)


def _addresses(voters: Iterable[Voter]) -> dict[int, Address]:
    return {voter.node_id: (voter.host, voter.port) for voter in voters}


def _listed(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(nodes)))


def _look_at_outcome(transfer: asyncio.Future[None]) -> None:
    """A transfer that failed is tried again at the next look."""
    if not transfer.cancelled() and (error := transfer.exception()) is not None:
        log.debug("a coordinator was not moved: %s", error)
