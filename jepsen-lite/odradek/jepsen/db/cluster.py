"""Sets up, queries and tears down the cluster under test.

However a run ends, `cluster` leaves only the nodes' logs and settings on the machine. Nodes are queried from inside
their own network namespaces, so network faults and the proxy do not affect these queries. A query goes to a
process, which is named by its id (see `process_ids`).
"""

from __future__ import annotations

import contextlib
import errno
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import MappingProxyType

from odradek.jepsen.db import control_groups, leftovers, network, requests
from odradek.jepsen.db.image import LoopImage
from odradek.jepsen.db.node import Flavour, ServerNode, await_starts
from odradek.jepsen.db.odradek import CLIENT, CONTROLLER, GRPC
from odradek.jepsen.db.process_ids import node_of, port_of
from odradek.jepsen.db.roles import Roles
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.metadata import MetadataResponse
from odradek.proto.kafka.messages.raft import DescribeQuorumResponse
from odradek.proto.kafka.messages.topics import CreateTopicsResponse
from odradek.proto.kafka.schema import Message

_POLL_S = 0.02
_APART_S = 0.5
_ANSWER_S = 1.0
_FIRST_ANSWER_S = 5.0  # nodes answer slowly when all start at once on few cores
_METADATA, _QUORUM, _CREATE = 7, 0, 5
#: The retriable errors of CreateTopics.
_ASK_AGAIN = {
    ErrorCode.NOT_CONTROLLER,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.INVALID_REPLICATION_FACTOR,  # too few brokers are alive yet
}


class TopicRefused(ValueError):
    """The cluster refused to create a topic; the message has its error."""


class ServerCluster:
    """The cluster under test: its nodes, and the hosts of the clients and of the proxy."""

    def __init__(
        self,
        flavour: Flavour,
        net: network.Network,
        nodes: Mapping[int, ServerNode],
        controllers: int = 0,
        processes: int = 1,
    ) -> None:
        self._flavour = flavour
        self._network = net
        self._nodes = MappingProxyType(dict(nodes))
        self.roles = Roles.of(list(nodes), controllers, processes)
        self.ca = ""
        """The file with the certificate of the nodes if they are secured: see `run.secured`."""

    @property
    def nodes(self) -> Mapping[int, ServerNode]:
        return self._nodes

    @property
    def clients(self) -> network.Host:
        return self._network.clients

    @property
    def proxy(self) -> network.Host:
        return self._network.proxy

    @property
    def flavour(self) -> str:
        """The kind of broker: odradek or kafka."""
        return self._flavour.name

    @property
    def ports(self) -> Mapping[str, int]:
        """The port of each listener, the same on all nodes: CLIENT, INTERNAL, CONTROLLER, and maybe GRPC and AMQP."""
        return self._flavour.ports

    @property
    def bootstrap(self) -> str:
        """The addresses of all brokers' CLIENT listeners, as HOST:PORT,..."""
        return self._addresses(CLIENT)

    @property
    def grpc(self) -> str:
        """The addresses of the gRPC listeners as HOST:PORT,..., or "" if there are none."""
        return self._addresses(GRPC) if GRPC in self.ports else ""

    def _addresses(self, listener: str) -> str:
        return ",".join("{}:{}".format(*self._address(broker, listener)) for broker in self.roles.broker_ids)

    def _address(self, process: int, listener: str) -> tuple[str, int]:
        return self.nodes[node_of(process)].address, port_of(process, self.ports[listener])

    # -- actions

    def start(self, timeout_s: float = 180.0) -> float:
        """Start all nodes, wait until they serve, and return the seconds taken. JVMs on few cores need many."""
        started = time.monotonic()
        for node in self.nodes.values():
            node.spawn()
        self.await_serving(timeout_s=timeout_s)
        return time.monotonic() - started

    def kill_all(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def create_topic(
        self,
        topic: str,
        partitions: int = 1,
        replication: int = 3,
        configs: Mapping[str, str] | None = None,
        timeout_s: float = 30.0,
    ) -> None:
        """Create a topic, and wait until every responding broker knows a leader for each partition.

        Raises TopicRefused, TimeoutError. A topic of that name that is already there is an error only at the first try.
        """
        deadline = time.monotonic() + timeout_s
        request = requests.create_request(topic, partitions, replication, configs or {}, timeout_s)
        for attempt, node in enumerate(self._round_robin(deadline, f"the creation of {topic}")):
            try:
                answer = self.ask(node, request, _CREATE, CreateTopicsResponse, deadline - time.monotonic())
            except OSError:
                continue
            (told,) = answer.topics
            code = ErrorCode(told.error_code)
            if code is ErrorCode.NONE or (attempt and code is ErrorCode.TOPIC_ALREADY_EXISTS):
                break
            if code not in _ASK_AGAIN:
                raise TopicRefused(f"{topic}: {code.name} {told.error_message or ''}")
        self._until(
            lambda: self._all_led({topic: partitions}),
            deadline,
            lambda: f"no leaders of {topic} everywhere",
        )

    # -- queries

    def ask(
        self,
        node: int,
        message: Message,
        version: int,
        expected: type[requests.M],
        timeout_s: float = _ANSWER_S,
    ) -> requests.M:
        """Send a Kafka request to one process and return the response. Raises OSError if none arrives in time."""
        namespace, address = self.nodes[node_of(node)].namespace, self.address_of(node)
        return requests.ask(namespace, address, message, version, expected, timeout_s, self.ca)

    def address_of(self, node: int) -> tuple[str, int]:
        """Return the address for admin requests to a process."""
        return self._address(node, CLIENT if node in self.roles.broker_ids else CONTROLLER)

    def ask_all(
        self,
        message: Message,
        version: int,
        expected: type[requests.M],
        nodes: Iterable[int] | None = None,
        timeout_s: float = _ANSWER_S,
    ) -> dict[int, requests.M]:
        """Send a request to all brokers, or to `nodes`, in parallel. Return the responses that arrive, by node."""

        def one(node: int) -> requests.M | None:
            with contextlib.suppress(OSError):
                return self.ask(node, message, version, expected, timeout_s)
            return None

        named = self.roles.broker_ids if nodes is None else sorted(nodes)
        asked = [process for process in named if self._runs(node_of(process))]
        if not asked:
            return {}
        with ThreadPoolExecutor(len(asked)) as pool:
            answers = dict(zip(asked, pool.map(one, asked)))
        return {node: answer for node, answer in answers.items() if answer is not None}

    def _runs(self, node: int) -> bool:
        return self.nodes[node].pid is not None and not self.nodes[node].paused

    def starting(self) -> list[int]:
        """Return the controllers whose processes run, but do not listen yet.

        A broker's listeners open only after the election and its registration, which belong to recovery."""
        running = [node for node in self.roles.controllers if self.nodes[node].pid is not None]
        return [node for node in running if not self._listens(node)]

    def _listens(self, node: int) -> bool:
        address = (self.nodes[node].address, self.ports[CONTROLLER])
        with network.sockets_in(self.nodes[node].namespace):
            probe = socket.socket()
        with probe:
            probe.settimeout(_ANSWER_S)
            return probe.connect_ex(address) != errno.ECONNREFUSED

    def view(self, topics: Sequence[str]) -> dict[int, dict[str, requests.Seen]]:
        """Return each responding broker's view of the partitions of these topics, by node and key."""
        answers = self.ask_all(requests.metadata_request(topics), _METADATA, MetadataResponse)
        return {node: requests.seen(answer) for node, answer in answers.items()}

    def leader_of(self, key: str) -> int | None:
        """Return the leader of a "topic/partition" in the newest view of any broker, or None if it has none."""
        views = self.view([key.rpartition("/")[0]]).values()
        found = requests.newest(view[key] for view in views if key in view)
        return None if found is None or found.leader < 0 else found.leader

    def controller(self) -> int | None:
        """Return the leader of the metadata quorum, or None if no node names one."""
        answers = self.ask_all(
            requests.quorum_request(), _QUORUM, DescribeQuorumResponse, self.roles.controllers
        )
        return requests.quorum_leader(answers.values())

    def _all_led(self, topics: Mapping[str, int]) -> bool:
        """Return whether every responding broker knows leaders for all partitions. False if none responds."""
        views = self.view(list(topics))
        return bool(views) and all(requests.all_in_sync(view, topics, 1) for view in views.values())

    def in_sync(self, topics: Mapping[str, int], size: int) -> bool:
        """Return whether every broker responds and reports an ISR of at least `size` for each partition."""
        return self._whole_view(topics, size) is not None

    def _whole_view(
        self, topics: Mapping[str, int], size: int
    ) -> Mapping[int, Mapping[str, requests.Seen]] | None:
        views = self.view(list(topics))
        everyone = len(views) == len(self.roles.broker_ids)
        return (
            views if everyone and all(requests.all_in_sync(v, topics, size) for v in views.values()) else None
        )

    def await_in_sync(self, topics: Mapping[str, int], size: int, timeout_s: float = 60.0) -> None:
        """Wait until all nodes serve and report full ISRs, in two identical views half a second apart.

        A single view may predate a fault. Raises TimeoutError with the nodes' views, or at once if a node has exited.
        """
        deadline = time.monotonic() + timeout_s
        self.await_serving(timeout_s=timeout_s)

        def look() -> bool:
            before = self._whole_view(topics, size)
            if before is None:
                return False
            time.sleep(_APART_S)
            return self._whole_view(topics, size) == before

        self._until(look, deadline, lambda: str(self.view(list(topics))))

    def await_serving(self, nodes: Sequence[int] | None = None, timeout_s: float = 60.0) -> None:
        """Wait until all processes of the nodes serve. Raises TimeoutError, at once if a node has exited.

        A node that is only a controller serves when it responds and has caught up with the quorum's log.
        """
        named = self.nodes if nodes is None else nodes
        left = {process for node in named for process in self.roles.ids_on(node)}
        wanted = left & set(self.roles.broker_ids)

        def look() -> bool:
            ended = [node for node in set(map(node_of, left)) if self.nodes[node].pid is None]
            if ended:
                status = {node: self.nodes[node].exit_status for node in ended}
                raise TimeoutError(f"nodes do not run (exit status {status})\n{self.log_tails(ended)}")
            request = requests.metadata_request([])
            answers = self.ask_all(request, _METADATA, MetadataResponse, left & wanted, _FIRST_ANSWER_S)
            for node, answer in answers.items():
                if wanted <= {broker.node_id for broker in answer.brokers}:
                    left.discard(node)
            if left - wanted:
                told = self.ask_all(
                    requests.quorum_request(),
                    _QUORUM,
                    DescribeQuorumResponse,
                    self.roles.controllers,
                    _FIRST_ANSWER_S,
                )
                left.difference_update(requests.caught_up(told.values()) & told.keys())
            return not left

        self._until(
            look, time.monotonic() + timeout_s, lambda: f"{sorted(left)} do not serve\n{self.log_tails(left)}"
        )

    def log_tails(self, nodes: Iterable[int] | None = None, size: int = 2000) -> str:
        chosen = self.nodes if nodes is None else sorted(set(map(node_of, nodes)))
        return "\n".join(f"-- node {node}\n{self.nodes[node].log_tail(size)}" for node in chosen)

    def _until(self, look: Callable[[], bool], deadline: float, what: Callable[[], str]) -> None:
        while not look():
            if time.monotonic() > deadline:
                raise TimeoutError(what())
            time.sleep(_POLL_S)

    def _round_robin(self, deadline: float, what: str) -> Iterator[int]:
        while True:
            for node in self.roles.brokers:
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{what}: no answer that counts")
                if self._runs(node):
                    yield node
            time.sleep(_POLL_S)


@contextlib.contextmanager
def cluster(
    flavour: Flavour,
    nodes: int,
    folder: Path,
    tag: str,
    image_mib: int = 128,
    controllers: int = 0,
    processes: int = 1,
) -> Iterator[ServerCluster]:
    """Set up a cluster in `folder`/node<id> without starting it, and tear it down on exit.

    Logs and settings stay; disk images are deleted. Raises TagTaken if a live run uses the tag, and OSError.
    """
    made: list[ServerNode] = []
    with claimed_network(nodes, folder, tag) as net:
        try:
            addresses = {node: host.address for node, host in net.nodes.items()}
            for node, host in net.nodes.items():
                own = folder.resolve() / f"node{node}"
                image = LoopImage(own / leftovers.IMAGE, own / leftovers.MOUNT_POINT, image_mib)
                made.append(ServerNode(node, host, own, image, flavour, addresses, controllers, processes))
                image.create()
                image.mount()
            yield ServerCluster(flavour, net, {node.id: node for node in made}, controllers, processes)
        finally:
            with leftovers.uninterrupted():
                await_starts()
                for one in made:
                    one.kill()


@contextlib.contextmanager
def claimed_network(nodes: int, folder: Path, tag: str) -> Iterator[network.Network]:
    """Sweep dead runs and create a cluster's namespaces. On exit, remove them and the images below `folder`."""
    leftovers.sweep()
    control_groups.sweep()
    net = network.plan(tag, nodes)
    with leftovers.claimed(tag, folder):
        network.set_up(net)
        yield net
