"""The Raft groups of a controller node: group 0 for the metadata, and one group for each coordinator shard.

The voters may change while the cluster runs: first in the metadata group, then in the shards (module `voters`). Editing
`controller.quorum.voters` starts such a change (`voter_setting`). A node does not start if it cannot reach a majority
of the old voters to commit that. `server/dynamic_quorum` finds controllers that the setting does not name.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.common.addresses import format_address
from odradek.common.durations import Durations
from odradek.node.cluster.service_state import ServiceState
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.coordinator.loading import ShardLoading
from odradek.node.coordinator.shard_count import check_shard_count, note_shard_count, stored_shard_count
from odradek.node.log_dirs.identity import METADATA_FOLDER
from odradek.node.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.node.ports import NodePorts, OnAsk, RaftTransport
from odradek.node.quorum import shard_leaders
from odradek.node.quorum.broker_contact import BrokerContact
from odradek.node.quorum.known_voters import KnownVoters, VotersFile, read_known_voters, write_known_voters
from odradek.node.quorum.raft_peers import RaftPeers
from odradek.node.quorum.voter_setting import VoterSetting
from odradek.node.quorum.voters import VoterChanges, follow, listed
from odradek.raft.group import RaftGroup
from odradek.raft.host import HostSettings, RaftHost
from odradek.raft.ports import (
    Address,
    Batch,
    LaterReleaseError,
    NotAskedError,
    RaftError,
    RaftStoppedError,
    StateMachine,
)
from odradek.raft.store.wal_format import WalFormatError
from odradek.raft.store.wal_writer import WalWriter
from odradek.raft.transport.handshake import History
from odradek.storage.disk.port import Disk, DiskLockedError

log = logging.getLogger(__name__)

METADATA_GROUP: Final = 0
_RETRY_S: Final = 0.02
_READ_TIMEOUT_S: Final = 2
_REMINDER_S: Final = 30
_BALANCE_INTERVAL_S: Final = 1.0
_HEARTBEATS_PER_TIMEOUT: Final = 5
_ELECTIONS_PER_SILENCE: Final = 4
"""The default then gives a heartbeat every 100 ms."""
_SHARD_SILENCES: Final = 3
"""A coordinator moves about when its broker is fenced, as in Kafka. The active controller must be replaced sooner,
because the brokers' leases lapse without it."""
_INFLIGHT_BYTES: Final = 128 * 1024
"""The most unacknowledged bytes of entries per Raft group and follower. It is small because a voter that comes back
gets this much from every shard at once, and handles it in one turn of its event loop."""
_SETTLED_S: Final = 20.0
"""How long a voter must have been reachable again after a disconnect, before shard leaders are moved back to it."""
_PATIENCE_S: Final = 30.0
"""How long a starting node waits for a quorum that needs voters dropped from its `controller.quorum.voters`."""
_FIRST_ELECTIONS_S: Final = 5.0
"""The longest wait for the shards' first elections. A voter may have failed, and partitions work without shards."""
_FORCE_VOTERS_HINT: Final = (
    "If they are lost for good, `odradek start --force-voters` continues with the data of this node. Data that only the"
    " others had is lost, and they may return only with empty directories"
)


class LocalQuorum:
    """Opens and runs this controller's Raft groups, connects them to the other voters, and balances their leaders."""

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
        """Construct this node's Raft, without starting it. The callback `on_ask` answers Kafka requests from other
        controllers. `on_removed` gets the voters dropped from `controller.quorum.voters` once they are gone."""
        self._config = config
        self._disk = disk
        connect: Callable[..., RaftTransport] = partial(ports.raft_transport, config.node_id, cluster_id)
        if on_ask is not None:
            connect = partial(connect, on_ask=on_ask)
        known = known or read_known_voters(disk, config)
        self.peers = RaftPeers(config, known, connect, self._receive, self._lost, self._found)
        self.connections = self.peers.connections
        self._loop = asyncio.get_running_loop()
        self._voters_file = VotersFile(disk, self._loop.call_soon_threadsafe)
        self._on_peer_lost = on_peer_lost
        self._on_failure = on_failure
        self.first_voters = frozenset() if self._known.asks_others else self._known.named
        """The voters to use until the Raft log has a configuration. Empty while they are unknown."""
        self.directory_id = b""
        """The id of the metadata directory, once it is known."""
        self.has_stored_shards = False
        self._registered: frozenset[int] = frozenset()
        """The controllers that are registered in the metadata. Each is a member of the groups."""
        self._host = RaftHost(
            config.node_id,
            disk,
            f"{config.metadata_log_dir}/{METADATA_FOLDER}",
            transport=self.peers.transport,
            flusher=ports.flusher,
            settings=_host_settings(config, ports),
            random=ports.random,
            on_failure=on_failure,
            on_membership=self._on_membership,
        )
        self._metadata: RaftGroup | None = None
        self._shards: list[RaftGroup] = []
        self.voter_changes: VoterChanges | None = None
        """Changes the voters, once the groups are open; None without a controller listener."""
        self._balancing: asyncio.TimerHandle | None = None
        self._loading: ShardLoading | None = None
        self._announced_id: int | None = None
        """The active controller that was last logged."""
        self._image: Callable[[], MetadataImage] = lambda: EMPTY_IMAGE
        self._service_state: ServiceState | None = None
        self.broker_contact = BrokerContact(config.node_id)
        self.balance_interval_s = _BALANCE_INTERVAL_S
        self.settled_after_s = _SETTLED_S
        self.patience_s = _PATIENCE_S
        self._setting: VoterSetting | None = None
        """Carries out a changed `controller.quorum.voters`; None if there is no such change."""
        self._on_removed = on_removed
        self._was_current = False

    @property
    def _known(self) -> KnownVoters:
        return self.peers.known

    @property
    def is_alone(self) -> bool:
        return self._known.is_alone

    @property
    def is_seeking(self) -> bool:
        """Whether this node has no Raft log, and must ask the bootstrap servers who votes. Valid after `start`."""
        return self._known.asks_others and self.history.is_blank() and not self._known.is_forced

    @property
    def history(self) -> History:
        return self._host.history

    @property
    def voters(self) -> frozenset[int]:
        return self.first_voters if self._metadata is None else self._metadata.membership.voters

    @property
    def hears_leader(self) -> bool:
        return self.metadata.leader_id in self.peers.reachable

    @property
    def metadata(self) -> RaftGroup:
        assert self._metadata is not None, "open comes first"
        return self._metadata

    @property
    def shards(self) -> Sequence[RaftGroup]:
        return self._shards

    @property
    def groups(self) -> Sequence[RaftGroup]:
        """The metadata Raft group and the coordinator shards; empty before `open`."""
        return [] if self._metadata is None else [self._metadata, *self._shards]

    @property
    def sync_durations(self) -> Mapping[str, Durations]:
        """The durations of Raft's fsyncs, for the write-ahead log and for snapshots."""
        return self._host.sync_durations

    @property
    def wal_writer(self) -> WalWriter | None:
        return self._host.writer

    # -- life

    async def start(self, metadata_dir: str | None = None) -> None:
        """Recover the Raft log, from `metadata_dir` if given, and listen for other controllers if there may be any.

        Raises ConfigError if it cannot listen or the data is another node's, and DiskError.
        """
        if metadata_dir is not None:
            self._host.path = f"{metadata_dir}/{METADATA_FOLDER}"
        try:
            await self._host.start()
        except (DiskLockedError, WalFormatError) as error:
            raise ConfigError(f"the metadata in {self._host.path} cannot be used: {error}") from None
        if self._host.given_up and not self._known.is_forced:
            raise ConfigError(self._host.given_up)
        # Listen even when alone: nodes that `--force-voters` dropped may come back, and must be told.
        is_expected = self._known.had_others and self._config.controller_listeners
        if self.is_seeking or not (is_expected or self.peers.addresses.keys() - {self._config.node_id}):
            return
        if not self._config.controller_listeners:
            raise ConfigError(
                f"controller.quorum.voters does not name node {listed(self._known.former)}, but the metadata in"
                f" {self._host.path} belongs to a cluster with it: start with the cluster's settings. To leave the"
                " cluster, name only this node there, and keep its controller listener until the change is complete"
            )
        await self.peers.listen(self.history)

    def open(self, metadata: StateMachine, shards: Sequence[StateMachine], *, may_found: bool = True) -> None:
        """Open all Raft groups. With `may_found=False` this node never starts a new cluster, but waits to join one.

        Raises DiskError, ApplyError, and ConfigError if the only voter's log has lost entries, or the log needs a later
        release or has another number of coordinator shards.
        """
        check_shard_count(self._disk, self._host.path, len(shards))
        self.has_stored_shards = bool(self.stored_shard_count())
        machines, silence_ms = [metadata, *shards], self._config.quorum_fetch_timeout_ms
        try:
            groups = [
                self._host.open_group(
                    METADATA_GROUP + number,
                    sorted(self.first_voters or self._known.named),
                    machine,
                    may_found=may_found,
                    only_here=self._known.is_forced,
                    load=machine is metadata,
                    announces_commits=machine is metadata,  # only its leader reads from a shard
                    silence_ms=silence_ms if machine is metadata else _SHARD_SILENCES * silence_ms,
                )
                for number, machine in enumerate(machines)
            ]
            # Small shards are loaded before the node is ready, which takes a third of a second at most by default.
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
        if self._config.controller_listeners:
            reached = frozenset(voter.node_id for voter in self._config.quorum_voters)
            self.voter_changes = VoterChanges(self._metadata, reached | self._known.named, self._shards)
            if self._known.added or self._known.former:
                self._setting = VoterSetting(
                    self._config.node_id,
                    self._known.added,
                    self._known.former,
                    groups,
                    self.voter_changes,
                    self.peers.reachable,
                    self._loop.time,
                )
        if not self.is_alone:
            self._balancing = self._loop.call_later(self.balance_interval_s, self._balance)

    def has_applied_log(self) -> bool:
        """Whether the metadata image has caught up with the commit index that was on this node's disk at its start.
        Also True before the Raft groups are open, because only a node without a log stays in that state for long."""
        return self._metadata is None or self._metadata.applied_index >= self._metadata.commit_at_start

    def stored_shard_count(self) -> int:
        """The number of coordinator shards with which this node has joined its cluster, or 0. Raises DiskError."""
        return stored_shard_count(self._disk, self._host.path)

    def on_joined(self) -> None:
        """Record the number of coordinator shards and load them, now that this node has joined. Raises DiskError."""
        note_shard_count(self._disk, self._host.path, len(self._shards))
        self.has_stored_shards = True
        if self._loading is not None:
            self._loading.load()

    def _compare_voters(self, metadata: RaftGroup) -> None:
        """Compare `controller.quorum.voters` with the voters in the Raft log, and store the difference. Raises
        ConfigError if this node lacks the addresses of a majority of the log's voters."""
        stored = metadata.membership
        has_log = metadata.status().last_index > 0
        known = self._known.since(stored.members if has_log else self._known.named)
        addresses = self.peers.addresses.keys() | {self._config.node_id}
        if has_log and not known.asks_others and 2 * len(stored.incoming & addresses) <= len(stored.incoming):
            raise ConfigError(
                f"controller.quorum.voters names node {listed(known.named)}, but the metadata in {self._host.path} has"
                f" the voters {listed(stored.incoming)}, and this node does not know the addresses of the"
                f" others: start it once with the old setting, and change it then. {_FORCE_VOTERS_HINT}"
            )
        if self.is_alone:
            self.peers.known = replace(self._known, settled=known.settled)
        else:
            self.peers.known = known
            write_known_voters(self._disk, self._host.path, known)

    async def current(self) -> None:
        """Wait until this node has applied all metadata that was committed before the call. A single node also waits
        for its coordinator shards if they are small, and raises the error that stopped Raft, such as a DiskError."""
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

    async def wait_for_first_elections(self) -> None:
        """Wait until each coordinator shard of a new cluster has had a leader. Before that, a shard's election needs
        all voters, so the cluster could not lose one."""
        if self.is_alone or self._config.node_id not in self.voters:
            return
        until_s = self._loop.time() + _FIRST_ELECTIONS_S
        while any(group.raft.hard_state.incomplete for group in self._shards):
            if self._loop.time() >= until_s:
                log.warning("a coordinator shard has not had its first election, which needs all voters")
                return
            await asyncio.sleep(_RETRY_S)

    def _give_up(self) -> None:
        """Raise ConfigError if the start waits for an unreachable voter that `controller.quorum.voters` drops."""
        stored = self.metadata.membership.voters
        away = stored - self.peers.reachable
        if not self._was_current and away & self._known.former:
            raise ConfigError(
                f"controller.quorum.voters names node {listed(self._known.named)} only, but the metadata in"
                f" {self._host.path} has the voters {listed(stored)}, most of which have to agree, and node"
                f" {listed(away)} does not answer: start the other voters until this node serves. {_FORCE_VOTERS_HINT}"
            )

    def _what_is_missing(self) -> str:
        """Explain to the operator why this node cannot learn what the metadata group has committed."""
        voters = self.metadata.membership.voters
        away = voters - self.peers.reachable
        who = f"; no answer from node {listed(away)}" if away else ""
        if self.metadata.damaged:
            return (
                f"the Raft log in {self._host.path} has lost entries. A leader restores them, which needs a majority"
                f" of the voters {listed(voters)} with complete logs{who}. If most of them have lost entries, restore"
                " their logs from copies, or continue with one node: `odradek start --force-voters`"
            )
        if self.metadata.status().last_index == 0 and self.metadata.raft.config.may_found:
            setting = "bootstrap.servers" if self._known.is_dynamic else "voters"
            return f"a new cluster needs all voters of controller.quorum.{setting}{who}"
        if self.hears_leader:
            return (
                f"node {self.metadata.leader_id} is the active controller, but a read of its metadata takes too long:"
                f" the voters may be short of CPU time, or have slow disks{who}"
            )
        own = self.address_of(self._config.node_id)
        if not away and own is not None:
            setting = "advertised.listeners" if self._known.is_dynamic else "controller.quorum.voters there"
            who = f"; all answer, and must reach this node at {format_address(*own)} ({setting})"
        return f"this node knows no leader of the cluster, which needs a majority of the voters {listed(voters)}{who}"

    async def hand_over(self) -> None:
        """Transfer the leadership of this node's Raft groups to other voters that are ready, before a shutdown."""
        await shard_leaders.hand_over(self._config.node_id, self.groups)

    async def stop(self) -> None:
        """Stop the Raft groups, sync their log, and close the transport. Raises DiskError."""
        if self._balancing is not None:
            self._balancing.cancel()
        if self._loading is not None:
            self._loading.stop()
        if self.voter_changes is not None:
            self.voter_changes.stop()
        self._voters_file.close()
        try:
            await self._host.stop()
        finally:
            await self.peers.stop()

    # -- the other nodes

    async def ask(self, node_id: int, frame: bytes, timeout_ms: int) -> bytes:
        """Send a Kafka request to another controller over Raft's connection, and return the response."""
        if self.peers.transport is None:
            raise NotAskedError("this node is the only controller")
        return await self.peers.transport.ask(node_id, frame, timeout_ms)

    def address_of(self, node_id: int) -> Address | None:
        """Where a node listens for the other controllers; None where that is not known."""
        if self.peers.transport is not None and node_id != self._config.node_id:
            return self.peers.transport.address_of(node_id)
        return self.peers.addresses.get(node_id)

    def learn(self, addresses: Mapping[int, Address], registered: frozenset[int] | None = None) -> None:
        """Set the addresses of controllers found at run time, connect to them, and store them for the next start."""
        self._registered = self._registered if registered is None else registered
        if not self.peers.learn(addresses):
            return
        if self.peers.listening is None:
            self.peers.listen(self.history).add_done_callback(self._on_listening)
        if self._metadata is None:
            return
        self._voters_file.store(self._host.path, self._known)
        if self._balancing is not None:
            self._balancing.cancel()
        self._balancing = self._loop.call_later(0, self._balance)

    def _on_listening(self, start: asyncio.Task[None]) -> None:
        if not start.cancelled() and (error := start.exception()) is not None:
            self._on_failure(error)

    def _receive(self, batch: Batch) -> None:
        if self._loading is not None:
            self._loading.on_batch(batch)
        self._host.receive(batch)

    def _found(self, node_id: int) -> None:
        self._host.on_peer_found(node_id)

    def _lost(self, node_id: int) -> None:
        self._host.on_peer_lost(node_id)
        self._on_peer_lost(node_id)

    # -- leadership

    def watch_health(self, image: Callable[[], MetadataImage], service_state: ServiceState) -> None:
        """From now on, keep the coordinator shards away from voters that are fenced or out of service."""
        self._image = image
        self._service_state = service_state
        service_state.subscribe(self.place_shards)

    def _balance(self) -> None:
        """Advance changes of the voters, and move coordinator shards to their preferred leaders. It runs on a timer,
        because whether a follower is caught up changes with every entry, and a move can wait."""
        self._balancing = self._loop.call_later(self.balance_interval_s, self._balance)
        self._follow()
        if self._setting is not None and self._setting.advance():
            self._on_carried_out()
        elif self.voter_changes is not None:
            self.voter_changes.remove_former_learners(self._registered | self.peers.learned.keys())
        if self.voter_changes is not None and self.metadata.is_leader:
            self.voter_changes.add_learners(self._registered)
        self._announce_controller()
        live_brokers = {broker.broker_id for broker in self._image().live_brokers}
        self.broker_contact.check(live_brokers - self.metadata.membership.members)
        self.place_shards()

    def place_shards(self) -> None:
        """Start to move this node's coordinator shards to their preferred leaders, or all away if it may lead none."""
        node_id = self._config.node_id
        if self._may_coordinate(node_id):
            shard_leaders.balance(node_id, self._shards, self._is_settled)
        else:
            shard_leaders.give_up(node_id, self._shards, self._may_take_over)

    def _announce_controller(self) -> None:
        leader_id = self.metadata.status().leader_id
        if leader_id is not None and leader_id != self._announced_id:
            self._announced_id = leader_id
            log.info("node %d is the active controller", leader_id)

    def _on_carried_out(self) -> None:
        """Store that the changed `controller.quorum.voters` is in force, so that the next start does not redo it."""
        former, known = self._known.former, self._known.carried_out()
        if not self._voters_file.store(self._host.path, known):
            return  # the next `_balance` tries again
        self.peers.known, self._setting = known, None
        log.info(
            "the change of controller.quorum.voters is complete: the voters are %s",
            listed(self._known.named),
        )
        if former:
            self._on_removed(former)

    def _on_membership(self, _: RaftGroup) -> None:
        if self.voter_changes is not None:
            self._loop.call_soon(self._follow)

    def _follow(self) -> None:
        for group in self._shards:
            follow(self.metadata, group)

    def _may_coordinate(self, node_id: int) -> bool:
        """Whether a voter may lead coordinator shards: it is in service, as far as this node knows."""
        if node_id == self._config.node_id and self._service_state and self._service_state.why_out:
            return False
        broker = self._image().brokers.get(node_id)
        if broker is None:
            return not self.broker_contact.is_cut_off(node_id)
        return not broker.fenced

    def _is_settled(self, node_id: int) -> bool:
        return self._may_coordinate(node_id) and self.peers.back_for_s(node_id) >= self.settled_after_s

    def _may_take_over(self, node_id: int) -> bool:
        return self._may_coordinate(node_id) and node_id in self.peers.reachable


def _host_settings(config: NodeConfig, ports: NodePorts) -> HostSettings:
    silence_ms, usual_ms = config.quorum_fetch_timeout_ms, ports.raft_limits.raft.election_timeout_ms
    timeout_ms = max(min(silence_ms, usual_ms), silence_ms // _ELECTIONS_PER_SILENCE)
    raft = replace(
        ports.raft_limits.raft,
        election_timeout_ms=timeout_ms,
        heartbeat_interval_ms=max(1, timeout_ms // _HEARTBEATS_PER_TIMEOUT),
        append_bytes_max=min(ports.raft_limits.raft.append_bytes_max, _INFLIGHT_BYTES // 2),
        inflight_bytes_max=min(ports.raft_limits.raft.inflight_bytes_max, _INFLIGHT_BYTES),
    )
    return replace(ports.raft_limits, raft=raft, threaded=ports.is_threaded)
