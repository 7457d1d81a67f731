"""The client's gRPC connections to the nodes of one cluster, with failover from one address to the next.

The first node that answers at a bootstrap address decides the cluster. Each new connection is checked against that
cluster id, and each call carries it, so that a node of another cluster refuses the call. Every failure is raised as an
`OdradekError`. A node that has lately refused a call is chosen only if no other is connected.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from random import Random
from typing import TYPE_CHECKING, Final

import grpc.aio

from odradek.client.connecting.defaults import ClusterAccess, default_access
from odradek.client.connection.local_cluster import stand_ins
from odradek.client.connection.node_link import CallMetadata, ClientIdentity, NodeLink, other_cluster
from odradek.client.connection.rpc import GrpcRequest, ResponseT, Rpc, rpc_of
from odradek.client.errors import CallTimeoutError, ClosedError, OdradekError, unavailable
from odradek.client.runtime import forking
from odradek.client.runtime.event_loop import check_loop
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.security import Security
from odradek.common.addresses import format_address, split_address
from odradek.proto.call_metadata import LEADER_ID_KEY
from odradek.v1.cluster_service_pb2 import GetClusterRequest, GetClusterResponse

if TYPE_CHECKING:
    from odradek.client.connection.node_link import Stream

DEFAULT_CLIENT_ID: Final = "odradek-python"
DEFAULT_TIMEOUT_MS: Final = 30_000
CONNECT_TIMEOUT_MS: Final = 5_000
"""The timeout of one attempt of a call that any node can answer, if there is another node to try."""
REPEAT_WARNING_S: Final = 30.0
"""While no node answers, each cause is logged again after this time."""
_CAUSES_MAX: Final = 4
"""The most warnings about one address within that time."""
_LAST_CHANCE_S: Final = 1.0
"""How long the nodes of a cluster have to answer before the client follows its bootstrap address to another."""
_DISCOVERY_TIMEOUT_MS: Final = 2_000
_GET_CLUSTER: Final = rpc_of(GetClusterRequest)
_BROKEN: Final = ("UNAVAILABLE", "DEADLINE_EXCEEDED")
_RETRY_BACKOFF_MS: Final = 50
_RETRY_BACKOFF_MAX_MS: Final = 1_000

log = logging.getLogger(__name__)


def parse_addresses(bootstrap: str) -> tuple[str, ...]:
    """Split `host:port[,host:port...]` into addresses without duplicates. Raises ValueError for any other form."""
    if not isinstance(bootstrap, str):
        raise TypeError(f'expected addresses as one str, such as "a:50051,b:50051", not {bootstrap!r}')
    addresses: dict[str, None] = {}
    for part in bootstrap.split(","):
        address = part.strip()
        if not address:
            continue
        host, port = split_address(address)
        is_url = address.startswith(("http://", "https://"))
        if is_url or not host or not port:
            raise ValueError(f"{address!r} is not an address of the form host:port")
        addresses[address] = None
    if not addresses:
        raise ValueError("no address given: expected host:port, for example localhost:50051")
    return tuple(addresses)


class ClusterConnection:
    """Holds one link for each address, and chooses the node for a call. Only one event loop may use it.

    It starts with the `bootstrap` addresses (`host:port[,host:port...]`), and callers add those from metadata. It is an
    async context manager, and closing it ends all calls in progress. Without `bootstrap`, it asks `connecting/defaults`
    at its first use, so that a client can be created before the environment is complete.

    `cluster_id` changes if the cluster at the bootstrap addresses is replaced. A caller whose request depends on
    earlier answers passes the id under which it got them, and then the request never reaches the new cluster."""

    def __init__(
        self,
        bootstrap: str | None,
        *,
        client_id: str = DEFAULT_CLIENT_ID,
        security: Security | None = None,
        random: Random | None = None,
    ) -> None:
        if not isinstance(security, Security | None):
            raise TypeError(f"security must be a Security, not {type(security).__name__}")
        self._client_id = client_id
        self._security = security
        self._access = None if bootstrap is None else ClusterAccess(parse_addresses(bootstrap), security)
        self.has_given_address = bootstrap is not None
        self._learnt: tuple[str, ...] = ()
        self._random = random or Random()
        if self.has_given_address:
            _ = self._preferred  # a seeded `random` is shared, so the order of its draws matters
        self._links: dict[str, NodeLink] = {}
        self._closed = False
        self._loop: asyncio.AbstractEventLoop | None = None
        self._warned_s: dict[str, dict[str, float]] = {}
        """When each recent cause was logged, by address."""

    def access(self) -> ClusterAccess:
        """Return the addresses and the login, which the first call finds if none were given. Raises SettingsError."""
        if self._access is None:
            self._access = default_access(self._security)
        return self._access

    @cached_property
    def _client(self) -> ClientIdentity:
        return ClientIdentity(self._client_id, self.access().security or Security(tls=False))

    @cached_property
    def _bootstrap(self) -> tuple[str, ...]:
        return self.access().servers

    @cached_property
    def _preferred(self) -> str:
        return self._random.choice(self._bootstrap)

    async def __aenter__(self) -> ClusterConnection:
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all channels. Calls under way fail."""
        self._closed = True
        if forking.is_grpc_inherited:  # the channels are those of the parent
            return
        for link in self._links.values():
            await link.close()

    @property
    def cluster_id(self) -> str:
        """The id of the cluster that serves the calls; empty until a node has answered."""
        return self._client.cluster_id

    @property
    def addresses(self) -> tuple[str, ...]:
        """The bootstrap addresses, followed by those learnt from metadata."""
        return tuple(dict.fromkeys(self._bootstrap + self._learnt))

    def learn(self, addresses: Iterable[str]) -> None:
        """Replace the addresses that were learnt from metadata with those of the nodes that are alive now."""
        self._learnt = tuple(addresses)

    def learn_nodes(self, cluster: GetClusterResponse) -> None:
        """Learn the gRPC addresses of the nodes that are alive."""
        listeners = [one for node in cluster.nodes if node.alive for one in node.listeners]
        self.learn(format_address(one.host, one.port) for one in listeners if one.name == "GRPC")

    @property
    def preferred(self) -> str:
        """The address that the next call tries first: one that has answered before, if any has."""
        return self._preferred

    def avoid(self, address: str) -> None:
        """Prefer the next address, if there is one, because `address` did not answer."""
        if address != self._preferred:
            return
        addresses = self.addresses
        at = addresses.index(address) if address in addresses else -1
        self._preferred = addresses[(at + 1) % len(addresses)]

    def explain(self) -> str:
        """Return a suffix for timeout messages that says which addresses do not serve, and why; "" if all do."""
        text = ""
        for link in self._links.values():
            if link.fault:
                text += f"; no answer from {link.address}: {link.fault}"
            elif refusal := link.refusal:
                text += f"; {link.address} refuses calls: {refusal}"
        return text

    # -- calls

    async def call(
        self,
        method: Rpc[ResponseT],
        request: GrpcRequest[ResponseT],
        *,
        timeout_ms: int = DEFAULT_TIMEOUT_MS,
        is_repeatable: bool = True,
        cluster_id: str = "",
    ) -> ResponseT:
        """Send a request to any node, and try other nodes after UNAVAILABLE until `timeout_ms` has passed.

        With `is_repeatable=False`, only a node's explicit refusal (UNAVAILABLE with a reason) is retried: after a
        broken connection the request may have been carried out. Raises the last OdradekError, or an earlier one if the
        deadline cut off the last attempt of a repeatable call.
        """
        deadline_s = _after(timeout_ms)
        attempt = 0
        met: OdradekError | None = None
        while True:
            try:
                link = await self._any_link(deadline_s)
                has_others = len(self.addresses) > 1 and is_repeatable
                until_s = min(deadline_s, _after(CONNECT_TIMEOUT_MS)) if has_others else deadline_s
                try:
                    return await self._send(link, method, request, until_s, cluster_id)
                except OdradekError as error:
                    if error.status in _BROKEN:
                        self.avoid(link.address)
                    raise
            except OdradekError as error:
                is_refused = error.status == "UNAVAILABLE" and error.reason != "UNAVAILABLE"
                if not (is_refused or (error.status in _BROKEN and is_repeatable)):
                    raise
                if self.is_replaced(cluster_id) or self.has_only_wrong_ports():
                    raise
                if error.status != "DEADLINE_EXCEEDED":
                    met = error
                attempt += 1
                # Try each node once without a pause; back off only in later rounds.
                pause_ms = 0.0
                if attempt >= len(self.addresses):
                    pause_ms = self.backoff_ms(attempt - len(self.addresses), error.retry_after_ms)
                if _after(pause_ms) >= deadline_s:
                    raise (met or error) from None
            await asyncio.sleep(pause_ms / 1000)

    def backoff_ms(self, attempt: int, asked_for_ms: int | None = None) -> float:
        """Return the backoff after attempt 0, 1, 2, ...: it doubles from 50 ms to 1 s, less a jitter of up to half."""
        wait = min(_RETRY_BACKOFF_MAX_MS, _RETRY_BACKOFF_MS * 2 ** min(attempt, 10))
        if asked_for_ms is not None:
            wait = max(wait, min(asked_for_ms, _RETRY_BACKOFF_MAX_MS))
        return float(wait * (0.5 + self._random.random() / 2))

    async def choose(self, timeout_ms: float = DEFAULT_TIMEOUT_MS) -> str:
        """Return the address of a connected node. Raises OdradekError if one attempt at each address has failed."""
        return (await self._any_link(_after(timeout_ms))).address

    async def call_at(
        self,
        address: str,
        method: Rpc[ResponseT],
        request: GrpcRequest[ResponseT],
        *,
        timeout_ms: float = DEFAULT_TIMEOUT_MS,
        cluster_id: str = "",
    ) -> ResponseT:
        """Send a request to the node at `address`, without retries. Raises OdradekError."""
        deadline_s = _after(timeout_ms)
        link = self._link(address)
        if not (self.cluster_id or link.is_given):
            await self._any_link(deadline_s)  # only a bootstrap address may decide the cluster
        try:
            await self._connect(link, deadline_s)
        except OdradekError:
            if not (link.is_given and link.other_cluster_id):
                raise
            await self._any_link(deadline_s)  # it follows a cluster that was replaced
            await self._connect(link, deadline_s)
        return await self._send(link, method, request, deadline_s, cluster_id)

    async def call_leader(
        self,
        node_id: int,
        address: str,
        method: Rpc[ResponseT],
        request: GrpcRequest[ResponseT],
        *,
        timeout_ms: float = DEFAULT_TIMEOUT_MS,
        cluster_id: str = "",
    ) -> ResponseT:
        """Send a request to the leader of its partitions, without retries. Raises OdradekError.

        If the leader is not to be found at its advertised `address`, another node forwards the request."""
        deadline_s = _after(timeout_ms)
        link = await self._link_to_leader(node_id, address, deadline_s)
        return await self._send(
            link, method, request, deadline_s, cluster_id, ((LEADER_ID_KEY, str(node_id)),)
        )

    def open_stream(self, address: str, method: Rpc[ResponseT]) -> Stream[ResponseT]:
        """Open a bidirectional stream to the node that `choose` has just returned.

        Raises OdradekError. The stream itself raises `AioRpcError`, which `on_failure` converts."""
        return self._link(address).open_stream(method, self._client.metadata(self.cluster_id))

    def on_failure(self, address: str, failed: grpc.aio.AioRpcError) -> OdradekError:
        return self._links[address].on_failure(failed)

    def is_replaced(self, cluster_id: str) -> bool:
        """Whether the cluster with this id, if it is one, has been replaced by another."""
        return cluster_id not in ("", self._client.cluster_id)

    async def _send(
        self,
        link: NodeLink,
        method: Rpc[ResponseT],
        request: GrpcRequest[ResponseT],
        deadline_s: float,
        cluster_id: str,
        more: CallMetadata = (),
    ) -> ResponseT:
        if self.is_replaced(cluster_id):
            raise other_cluster(f"cluster {cluster_id} was replaced by cluster {self.cluster_id}")
        metadata = self._client.metadata(self.cluster_id) + more
        try:
            response = await link.call(method, request, metadata, max(0.001, deadline_s - _after(0)))
        except grpc.aio.AioRpcError as failed:
            error = link.on_failure(failed)
        except grpc.aio.UsageError as failed:
            raise _closed_error() from failed
        except asyncio.CancelledError:
            # A channel that closes cancels its calls, which is not this task being cancelled.
            if self._closed and not _is_cancelling():
                raise _closed_error() from None
            raise
        else:
            return response
        raise error  # outside the handler: gRPC's exception would keep the channel alive

    # -- finding a node

    def _link(self, address: str) -> NodeLink:
        check_loop(self._loop)
        if self._closed:
            raise _closed_error()
        link = self._links.get(address)
        if link is None:
            self._loop = asyncio.get_running_loop()
            is_given = address in self._bootstrap
            link = NodeLink(
                address, self._client, self._on_fault, is_given=is_given, is_any_ready=self._is_any_ready
            )
            self._links[address] = link
        return link

    def _is_any_ready(self) -> bool:
        return _ready_one(self._links.values()) is not None

    async def _link_to_leader(self, node_id: int, address: str, deadline_s: float) -> NodeLink:
        direct = self._link(address)
        for link in (direct, *self._links.values()):
            if link.node.answered_by == node_id and link.is_ready:
                return link
        if await direct.is_ready_soon() and direct.node.answered_by == node_id:
            return direct
        return await self._any_link(deadline_s)

    async def _connect(self, link: NodeLink, deadline_s: float) -> None:
        if not link.is_ready:
            await self._wait({link.connect()}, deadline_s)
        if not link.is_ready:
            raise self._why_none_is_ready([link])

    async def _any_link(self, deadline_s: float) -> NodeLink:
        """Return a connected link, and prefer it from now on. An address that is slow to connect holds up no other."""
        preferred = self._link(self._preferred)
        if preferred.is_ready and preferred.refusal is None:
            return preferred
        links = self._candidates()
        found = await self._first_ready(links, deadline_s)
        if found is not None and found.refusal is not None:
            # While the given node answers all calls, stay with it: an operator may want to examine that very node.
            if found.has_refused and not self._learnt:
                await self._ask_for_nodes(found, deadline_s)
            links = self._candidates()
            found = await self._first_ready(links, deadline_s)
        if found is None and (successor := self._successor()) and _after(0) < deadline_s:
            self._follow(successor)
            links = [self._link(address) for address in self._bootstrap]
            found = await self._first_ready(links, deadline_s)
        if found is None and self.access().is_default and not self.cluster_id:
            found = await self._stand_in(deadline_s)
        if found is None:
            raise self._why_none_is_ready(links)
        self._preferred = found.address
        return found

    def _candidates(self) -> list[NodeLink]:
        """Return the links of all addresses, beginning with the preferred one. Nodes that refuse calls come last."""
        addresses = self.addresses
        at = addresses.index(self._preferred) if self._preferred in addresses else 0
        links = [self._link(address) for address in addresses[at:] + addresses[:at]]
        return sorted(links, key=lambda link: link.refusal is not None)

    async def _ask_for_nodes(self, link: NodeLink, deadline_s: float) -> None:
        """Learn the other nodes from one that refuses calls. Its metadata is stale, but addresses seldom change."""
        until_s = min(deadline_s, _after(_DISCOVERY_TIMEOUT_MS))
        with suppress(OdradekError):
            self.learn_nodes(await self._send(link, _GET_CLUSTER, GetClusterRequest(), until_s, ""))

    async def _stand_in(self, deadline_s: float) -> NodeLink | None:
        """Connect to another node of the cluster on this machine, whose node at the default address is down."""
        [default] = self._bootstrap
        if _is_refusal(self._link(default).error):
            return None
        with suppress(TimeoutError):
            async with TimeLimit(deadline_s - asyncio.get_running_loop().time()):
                addresses = await stand_ins(default, self._client_id, self._client.security)
            if addresses:
                self.learn(addresses)
                return await self._first_ready([self._link(address) for address in addresses], deadline_s)
        return None

    async def _first_ready(self, links: list[NodeLink], deadline_s: float) -> NodeLink | None:
        """Give each link a head start over the next, and then wait until one is ready or all have failed."""
        attempts: set[asyncio.Task[None]] = set()
        for link in links:
            earlier_error = link.error
            if len(links) > 1 and await link.is_ready_soon():
                return link
            self._check_open()
            if link.error is earlier_error and not link.is_ready:
                attempts.add(link.connect())
            elif not self.cluster_id and _is_refusal(link.error):
                return None  # the other nodes would count a wrong password too
        while attempts and _after(0) < deadline_s and not _ready_one(links):
            if self._successor():
                deadline_s = min(deadline_s, _after(_LAST_CHANCE_S * 1000))
            attempts = await self._wait(attempts, deadline_s)
        return _ready_one(links)

    async def _wait(self, attempts: set[asyncio.Task[None]], deadline_s: float) -> set[asyncio.Task[None]]:
        """Wait until one of the attempts has ended, and return the others."""
        timeout_s = max(0, deadline_s - _after(0))
        ended, others = await asyncio.wait(attempts, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        self._check_open()
        for attempt in ended:
            attempt.result()  # raises what is no failure to connect, such as a bug
        return others

    def _check_open(self) -> None:
        if self._closed:
            raise _closed_error()

    def _successor(self) -> str:
        """Return the id of another cluster that has taken at least half of the working bootstrap addresses, or ""."""
        given = [link for link in self._links.values() if link.is_given]
        working = sum(link.has_answered or bool(link.other_cluster_id) for link in given)
        counts = Counter(link.other_cluster_id for link in given if link.other_cluster_id)
        return next((found for found, count in counts.most_common(1) if 2 * count >= working), "")

    def _follow(self, cluster_id: str) -> None:
        log.warning(
            "cluster %s does not answer, and %s now leads to cluster %s: continuing with that one",
            self.cluster_id,
            ",".join(self._bootstrap),
            cluster_id,
        )
        self._client.cluster_id = cluster_id
        self._learnt = ()
        for link in self._links.values():
            link.disconnect()
            link.other_cluster_id = ""
            link.fault = ""

    # -- failures

    def _why_none_is_ready(self, links: list[NodeLink]) -> OdradekError:
        """Return the most telling error of links that were tried."""
        if self.has_only_wrong_ports():
            return unavailable("; ".join(self._links[address].fault for address in self.addresses))
        # An advertised address that has never answered may lead anywhere, so its refusal must not end the client.
        known = [link for link in links if link.is_given or link.has_answered] or links
        errors = [link.error for link in known if link.error is not None]
        if self.cluster_id and len(links) > 1:  # TLS has worked with another node, which may come back
            errors = [unavailable(one.message) if one.reason == "TLS_FAILED" else one for one in errors]
        if errors:
            chosen = min(errors, key=lambda error: error.status in _BROKEN)
            own = copy.copy(chosen)  # several calls share an attempt, and each may change its error
            own.__cause__ = chosen.__cause__
            return own
        text = f"{', '.join(link.address for link in links)}: no connection in time"
        return CallTimeoutError("DEADLINE_EXCEEDED", text, is_retriable=True, status="DEADLINE_EXCEEDED")

    def has_only_wrong_ports(self) -> bool:
        return all(one in self._links and self._links[one].is_wrong_port for one in self.addresses)

    def _on_fault(self, link: NodeLink, why: str) -> None:
        """Log why an address does not answer: once if another node can stand in, and otherwise again and again."""
        is_first = not link.fault
        link.fault = why
        is_served = self._is_any_ready()
        if self._closed or (is_served and not is_first):
            return
        if is_served and not (link.is_given or link.has_answered):  # usual behind a forwarded port
            log.info("the advertised address %s cannot be used: %s", link.address, why)
            return
        now_s = _after(0)
        warned_s = self._warned_s.get(link.address, {})
        recent = {cause: at_s for cause, at_s in warned_s.items() if now_s < at_s + REPEAT_WARNING_S}
        if why not in recent and len(recent) < _CAUSES_MAX:
            self._warned_s[link.address] = recent | {why: now_s}
            log.warning("no answer from %s: %s", link.address, why)


def _ready_one(links: Iterable[NodeLink]) -> NodeLink | None:
    return next((link for link in links if link.is_ready), None)


def _is_refusal(error: OdradekError | None) -> bool:
    """Whether a node has answered, and has refused the client."""
    return error is not None and error.status not in _BROKEN and error.reason != "TLS_FAILED"


def _after(ms: float) -> float:
    """Return the event loop's time in seconds, `ms` from now."""
    return asyncio.get_running_loop().time() + ms / 1000


def _closed_error() -> OdradekError:
    return ClosedError("the client is closed")


def _is_cancelling() -> bool:
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
