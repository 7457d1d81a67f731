"""How a controller finds its quorum by `controller.quorum.bootstrap.servers`, and stays in touch with it (KIP-853).

A node without a Raft log queries every address. If a controller there has a log, the node joins that quorum. Otherwise
it starts a new one, but only when all addresses answer and all name the same initial voters. The first election needs
the vote of each, so a voter whose disk was emptied cannot start a second cluster.

The controller then registers its address in the metadata, where all nodes learn it, and is made an observer. A node
without contact to a leader queries the addresses again, because the voters may have changed while it was away.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from odradek.common.addresses import format_address
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import ConfigError
from odradek.node.config.bootstrap import other_controllers
from odradek.node.controller.features import KRAFT_VERSION
from odradek.node.log_dirs.identity import NodeIdentity
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.tables import ControllerRecord
from odradek.node.node import Node
from odradek.node.quorum.voters import listed
from odradek.node.requests.router import after
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import FindQuorumResponse
from odradek.proto.kafka.messages.raft import AddRaftVoterRequest, UpdateRaftVoterRequest
from odradek.raft.ports import Address
from odradek.raft.transport.peer_addresses import is_useless

_ASK_AGAIN_S: Final = 0.2
_CHECK_INTERVAL_S: Final = 1.0
_QUIET_S: Final = 2.0
"""No warning is logged for so long, because nodes that start together need a moment."""
_REQUEST_TIMEOUT_MS: Final = 15_000

Answers = dict[Address, FindQuorumResponse]

log = logging.getLogger(__name__)


class DynamicQuorum:
    """Finds the controller quorum through the bootstrap servers or starts a new one, and keeps this controller
    registered in it. `find_quorum` runs after the Raft log is recovered, and before the Raft groups are opened."""

    def __init__(self, node: Node) -> None:
        config = self._config = node.config
        self._node_id = config.node_id
        self._quorum = node.quorum
        self._controller = node.controller
        self._router = node.router
        self._others = other_controllers(config)
        self._silent: dict[Address, str] = {}
        """Addresses that did not answer last time, with the reason."""
        self._registered: Mapping[int, ControllerRecord] | None = None
        """The registered controllers; None until the first metadata image of the cluster has arrived."""
        self._has_news = asyncio.Event()
        self._wants_to_vote = bool(config.value("controller.quorum.auto.join.enable"))
        self._users = node.authenticator.users
        self._tasks: list[asyncio.Task[None]] = []
        self._warnings = RateLimitedLog(log)
        self._has_warned_of_settings = False

    # -- before the groups are open

    async def find_quorum(self, identity: NodeIdentity) -> bool:
        """If this node has no Raft log, get the voters from the bootstrap servers. Return whether it may take part in
        the first election of a new Raft group. Raises ConfigError if those servers belong to another cluster."""
        self._quorum.directory_id = identity.metadata_directory_id
        may_found = not identity.lost_metadata
        if not self._quorum.is_seeking:
            return may_found
        quiet_until = after(_QUIET_S)
        while True:
            answers = await self._ask(self._others)
            running = [answer for answer in answers.values() if answer.has_log]
            if running:
                best = max(running, key=lambda answer: answer.leader_id >= 0)
                reason = await self._join_running_quorum(best, answers, identity.cluster_id)
                self._quorum.first_voters = frozenset(best.voters)
                # Some shards may not have had their first election. That needs the vote of the node that answered.
                may_join_founding = may_found and {self._node_id, best.node_id} <= set(best.voters)
            else:
                reason = (
                    self._check_founders(answers) if may_found else "no controller there has the metadata"
                )
                may_join_founding = True
            if reason is None:
                self._quorum.learn(self._addresses(answers))
                return may_join_founding
            if after(0) >= quiet_until:
                text = "this node waits for the controllers of controller.quorum.bootstrap.servers: %s"
                self._warnings.warn(reason, text, reason)
            await asyncio.sleep(_ASK_AGAIN_S)

    def _check_founders(self, answers: Answers) -> str | None:
        """Return why the bootstrap servers cannot start a new cluster together yet, or None if they can."""
        if self._silent:
            silent = "; ".join(f"{format_address(*at)}: {why}" for at, why in self._silent.items())
            return f"a new cluster needs all of them, and a running one needs one ({silent})"
        nodes = {(answer.node_id, answer.directory_id) for answer in answers.values()}
        nodes.add((self._node_id, self._quorum.directory_id))
        founders = frozenset(node_id for node_id, _ in nodes)
        if len(founders) < len(nodes):
            return "two of them have the same node.id"
        if len(founders) == 1:
            return "only this node answers there; for a cluster of one, put that address into advertised.listeners"
        self._quorum.first_voters = founders
        for answer in answers.values():
            if not answer.voters:
                return f"node {answer.node_id} has not found all of them"
            if set(answer.voters) != founders:
                return (
                    f"node {answer.node_id} founds a cluster of the nodes {listed(answer.voters)}. This node joins it"
                    f" when that runs. To found it with the nodes {listed(founders)}, use the same setting on all"
                )
        return None

    async def _join_running_quorum(
        self, found: FindQuorumResponse, answers: Answers, cluster_id: str
    ) -> str | None:
        """Register with the leader of a running quorum. Return why that failed, or None."""
        if cluster_id and found.cluster_id not in ("", cluster_id):
            raise ConfigError(
                f"controller.quorum.bootstrap.servers names controllers of cluster {found.cluster_id}, but this node"
                f" belongs to cluster {cluster_id} by its data or by odradek.cluster.id"
            )
        leader = self._addresses(answers).get(found.leader_id)
        if leader is None:  # the election may need the vote of this node
            return None if self._node_id in found.voters else "they have no leader"
        reason = await self._register(leader)
        if reason is None:
            await asyncio.sleep(_ASK_AGAIN_S)  # followers reject this node until they have its record
        return reason

    # -- while the node runs

    def start(self) -> None:
        if self._config.controller_listeners:
            self._controller.subscribe(self._on_image)
            self._tasks = [asyncio.create_task(work) for work in (self._run(), self._learn_users())]

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _learn_users(self) -> None:
        """Fetch the other controllers' own SCRAM credentials, so that they can authenticate to this node before it has
        loaded the metadata."""

        async def ask(address: Address) -> None:
            with suppress(OSError, DecodeError):
                self._users.on_peer_user((await self._quorum.connections.find_quorum(address)).own_user)

        while await self._users.needs_peer_users.wait():
            self._users.needs_peer_users.clear()
            peers = map(self._quorum.address_of, self._quorum.peers.addresses.keys() - {self._node_id})
            await asyncio.gather(*map(ask, sorted({*self._others, *filter(None, peers)})))
            await asyncio.sleep(_ASK_AGAIN_S)

    def _on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        before, now = self._registered, image.controllers
        if now is before:
            return
        self._registered = now
        self._has_news.set()
        quorum = self._quorum
        kept = quorum.metadata.membership.members - ((before or {}).keys() - now.keys())
        addresses = {node_id: address for node_id, address in quorum.peers.learned.items() if node_id in kept}
        for row in now.values():
            known = quorum.peers.learned.get(row.node_id)
            told = row.addresses.get(self._config.controller_listener_names[0]) or known
            if told is not None:
                addresses[row.node_id] = known if known and is_useless(told[0], known[0]) else told
        quorum.learn(addresses, registered=frozenset(now))

    async def _run(self) -> None:
        if self._quorum.peers.known.is_dynamic:
            await self._warn_of_other_clusters()
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(_CHECK_INTERVAL_S):
                    await self._has_news.wait()
            self._has_news.clear()
            self._warn_of_founding_alone()
            if (reason := await self._maintain()) is not None:
                self._warnings.warn(reason, "this controller cannot join the quorum yet: %s", reason)

    async def _maintain(self) -> str | None:
        quorum, image = self._quorum, self._controller.image
        registers = bool(self._config.quorum_bootstrap_servers)
        if not quorum.hears_leader:
            if not (registers or quorum.peers.learned or image.features.get(KRAFT_VERSION)):
                return None
            answers = await self._ask({*self._others, *quorum.peers.addresses.values()})
            answers = {at: one for at, one in answers.items() if self._is_ours(one)}
            addresses = self._addresses(answers)
            quorum.learn({**quorum.peers.learned, **addresses})
            leaders = [addresses[one.leader_id] for one in answers.values() if one.leader_id in addresses]
            return await self._register(leaders[0]) if registers and leaders else None
        if not registers or self._registered is None:
            return None
        row = image.controllers.get(self._node_id)
        if row is None or (row.directory_id, row.addresses) != (
            quorum.directory_id,
            quorum.peers.own_addresses,
        ):
            return await self._register(None)
        return await self._become_voter()

    async def _become_voter(self) -> str | None:
        """Send AddRaftVoter if auto-join is on. It succeeds only once per start, so that a removed voter stays out."""
        self._wants_to_vote &= self._node_id not in self._quorum.voters
        if not self._wants_to_vote:
            return None
        request = AddRaftVoterRequest(
            cluster_id=None,
            timeout_ms=_REQUEST_TIMEOUT_MS,
            voter_id=self._node_id,
            voter_directory_id=self._quorum.directory_id,
        )
        response = await self._router.send(self._router.own, request, after(_REQUEST_TIMEOUT_MS / 1000))
        self._wants_to_vote = bool(response.error_code)
        return str(response.error_message) if response.error_code else None

    def _warn_of_founding_alone(self) -> None:
        known = self._quorum.peers.known
        others = self._quorum.voters - known.former - {self._node_id}
        if others and known.founds_alone and not self._has_warned_of_settings:
            self._has_warned_of_settings = True
            log.warning(
                "the settings of this node name no other controller, but node %s votes: with an empty disk this node"
                " would found a second cluster. Put the addresses of all voters into"
                " controller.quorum.bootstrap.servers, and delete controller.quorum.voters",
                listed(others),
            )

    async def _warn_of_other_clusters(self) -> None:
        for address, answer in (await self._ask(self._others)).items():
            if answer.has_log and not self._is_ours(answer):
                log.warning(
                    "controller.quorum.bootstrap.servers names %s, where node %d belongs to another cluster than the"
                    " data of this node. To make one cluster, start one of the two with empty directories",
                    format_address(*address),
                    answer.node_id,
                )

    def _is_ours(self, answer: FindQuorumResponse) -> bool:
        """Whether the responding controller is in this cluster: its cluster id and the lineage of its Raft log
        match."""
        cluster_id, history = self._controller.image.cluster_id, self._quorum.history
        is_same_id = not cluster_id or answer.cluster_id in ("", cluster_id)
        return answer.has_log and is_same_id and (history.is_blank() or answer.history == history.ids)

    # -- requests

    async def _ask(self, addresses: Iterable[Address]) -> Answers:
        answers: Answers = {}
        self._silent = {}

        async def ask(address: Address) -> None:
            try:
                answers[address] = await self._quorum.connections.find_quorum(address)
            except OSError as error:
                self._silent[address] = str(error) or "no answer"

        await asyncio.gather(*map(ask, sorted(addresses)))
        return answers

    def _addresses(self, answers: Answers) -> dict[int, Address]:
        """Return the other controllers' addresses from their responses. The address that a controller gives for itself
        wins, unless it is a wildcard or loopback: then the one that was dialled is used."""
        addresses = {
            one.node_id: (one.host, one.port) for answer in answers.values() for one in answer.controllers
        }
        for dialled, answer in answers.items():
            own = next(one for one in answer.controllers if one.node_id == answer.node_id)
            addresses[own.node_id] = dialled if is_useless(own.host, dialled[0]) else (own.host, own.port)
        addresses.pop(self._node_id, None)
        return addresses

    async def _register(self, leader: Address | None) -> str | None:
        """Register this controller's addresses (UpdateRaftVoter), and return why that failed, or None. `leader` is the
        address to send it to while Raft has no connection to the active controller."""
        request = UpdateRaftVoterRequest(
            cluster_id=self._controller.image.cluster_id or None,
            voter_id=self._node_id,
            voter_directory_id=self._quorum.directory_id,
            listeners=[
                UpdateRaftVoterRequest.Listener(name=name, host=host, port=port)
                for name, (host, port) in self._quorum.peers.own_addresses.items()
            ],
        )
        if leader is None:
            response = await self._router.send(self._router.own, request, after(_REQUEST_TIMEOUT_MS / 1000))
        else:
            try:
                response = await self._quorum.connections.request(leader, request, 0, _REQUEST_TIMEOUT_MS)
            except OSError as error:
                return f"the active controller at {format_address(*leader)} does not answer: {error}"
        code = ErrorCode(response.error_code)
        if code is ErrorCode.DUPLICATE_VOTER:
            return f"another running node has node.id={self._node_id}"
        return f"the active controller answers {code.name}" if code else None
