"""Several nodes' partitions in one process: real logs, replicas, followers and fetches; a controller of a few lines.

Messages are encoded and decoded on their way, links can be cut, nodes crash as in a power cut, images come late where
a test wants that. No sockets, threads or waiting: everything happens in turns of the loop.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

from tests.support.in_process.data_path import Bell, Held, parts, produce_request
from tests.support.in_process.replication_config import replication_config

from odradek.common.slices import finish
from odradek.node.api.kafka.handlers.fetch import fetch
from odradek.node.api.kafka.handlers.partitions import _Deletion, list_offsets
from odradek.node.api.kafka.handlers.produce import produce
from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.replication.replication import Replication
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deferred import Deferred
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.proto.kafka.codec import decode, encode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import AlterPartitionRequest, AlterPartitionResponse
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.record_batch import Record, build_batch, iter_headers
from odradek.proto.kafka.schema import Message
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition.append_result import AppendResult

NOW_MS = 1_700_000_000_000
TURNS_MAX = 20_000


@dataclass(frozen=True)
class Place:
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int = 0
    partition_epoch: int = 0
    eligible_leader_replicas: tuple[int, ...] = ()
    directories: tuple[bytes, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    opening_epoch: int = 0

    needed_in_sync = PartitionImage.needed_in_sync


@dataclass(frozen=True, eq=False)
class Topic:
    name: str
    topic_id: bytes
    partitions: tuple[Place, ...]


@dataclass(frozen=True)
class Broker:
    epoch: int
    rack: str | None = None
    fenced: bool = False
    in_controlled_shutdown: bool = False
    unwritable: tuple[bytes, ...] = ()


@dataclass(frozen=True)
class Image:
    topics_by_id: dict[bytes, Topic] = field(default_factory=dict)
    brokers: dict[int, Broker] = field(default_factory=dict)
    configs: dict[str, LogConfig] = field(default_factory=dict)
    features: dict[str, int] = field(default_factory=dict)
    tiers: dict = field(default_factory=dict)

    def topic(self, name):
        return next((topic for topic in self.topics_by_id.values() if topic.name == name), None)


@dataclass(frozen=True)
class Delta:
    before: Image
    changed_topics: dict[bytes, Topic]
    deleted_topics: dict[bytes, Topic]
    changed_configs: dict[tuple[int, str], object]
    changed_brokers: dict[int, object]
    created_ids: set[bytes]
    deleted_earlier: dict[bytes, str] = field(default_factory=dict)
    remote_storage_url: str = ""

    @property
    def changes_broker_configs(self):
        return any(kind == 4 for kind, _ in self.changed_configs)

    @property
    def reconfigures_topics(self):
        return any(kind == 2 for kind, _ in self.changed_configs)


def delta_between(before, after):
    old, new = before.topics_by_id, after.topics_by_id
    return Delta(
        before,
        {topic_id: topic for topic_id, topic in new.items() if old.get(topic_id) is not topic},
        {topic_id: topic for topic_id, topic in old.items() if topic_id not in new},
        {(2, name): None for name, config in after.configs.items() if before.configs.get(name) != config},
        {one: broker for one, broker in after.brokers.items() if before.brokers.get(one) != broker},
        new.keys() - old.keys(),
    )


class Node:
    """One node of the world, from a start to its end."""

    tiers = None

    def __init__(self, cluster, node_id, disk):
        self.cluster = cluster
        self.node_id = node_id
        self.disk = disk
        self.image = Image()
        self.lease = Held()
        self.bells = []
        self.lost_sources = []
        loop = asyncio.get_running_loop()
        self.dirs = LogDirs(
            disk, cluster.log_dirs, loop.call_soon, flusher=SteppedFlusher, on_log_dir_failure=self._failed
        )
        self.dirs.start(NOW_MS)
        ports = ReplicationPorts(
            image=lambda: self.image,
            log_config=self.log_config,
            throttle_rates=lambda: (2**63 - 1,) * 3,
            clock=lambda: NOW_MS,
            monotonic=lambda: cluster.now_ms,
            call_soon=loop.call_soon,
            new_timer=self._bell,
            is_lease_held=self.lease.is_held,
            broker_epoch=lambda: self.image.brokers[node_id].epoch,
            peers=Link(cluster, node_id),
            memory=MemoryLimit(1 << 30),
            alter_partition=Controller(cluster, node_id).alter_partition,
            on_leader_unreachable=self.lost_sources.append,
            directory_ids=lambda: cluster.directory_ids.get(node_id, {}),
            report_directory=lambda *told, is_damaged=False: cluster.told.append((node_id, *told)),
        )
        self.replication = Replication(node_id, self.dirs, cluster.config, ports)
        for log_dir in self.dirs.dirs:
            log_dir.on_damage = self.replication.on_damage
        self.replicas = self.replication.replicas
        self.node = parts(self.replication, self.topic_name, self._bell, None)
        self.fetches = self.node.fetch

    def _bell(self, on_due):
        self.bells.append(Bell(self.cluster, on_due))
        return self.bells[-1]

    def _failed(self, log_dir, error):
        self.replication.on_log_dir_failure(self.dirs.logs_in(log_dir))

    # -- metadata

    def topic(self, name):
        return self.image.topic(name)

    def topic_name(self, topic_id):
        topic = self.image.topics_by_id.get(topic_id)
        return None if topic is None else topic.name

    def log_config(self, name):
        return self.image.configs.get(name, self.cluster.log_config)

    def broker(self, broker_id):
        return self.image.brokers.get(broker_id)

    def hear(self, image):
        before, self.image = self.image, image
        self.replication.on_image(delta_between(before, image), image)

    # -- use

    def partition(self, topic="t", index=0):
        partition = self.replicas.get(topic, index)
        assert partition is not None, f"{topic}-{index} is not opened on node {self.node_id}"
        return partition

    def produce(self, records, topic="t", index=0, acks=-1, timeout_ms=60_000):
        def results(response):
            if response is None:
                return [AppendResult.succeeded()]
            answer = response.responses[0].partition_responses[0]
            return [
                AppendResult.succeeded(base_offset=answer.base_offset).with_error(
                    ErrorCode(answer.error_code)
                )
            ]

        return produce(
            self.node, CONTEXT, produce_request([(topic, index, records)], acks, timeout_ms), 9
        ).map(results)

    def delete_records(self, offset):
        """A future of the error and the low watermark."""
        outcome = asyncio.get_running_loop().create_future()
        result = SimpleNamespace(partition_index=0)
        _Deletion(self, "t", offset, result).map(
            lambda _: outcome.set_result((result.error_code, result.low_watermark))
        )
        return outcome

    def content(self, topic="t", index=0):
        """(base offset, bytes) of every batch that the log holds."""
        log = self.partition(topic, index).log
        found = []
        offset = log.log_start_offset
        while offset < log.log_end_offset:
            data = log.read(offset, 1 << 20, log.log_end_offset)
            assert not isinstance(data, ErrorCode), data
            whole = bytes(data)
            for at, header in iter_headers(whole):
                found.append((header.base_offset, whole[at : at + header.size]))
                offset = header.last_offset + 1
        return found

    async def handle(self, request, version):
        """As a request of another node: encoded, decoded, handled, encoded, decoded."""
        data = bytearray(b"".join(encode(request, version)))
        decoded = decode(type(request), version, data)
        answer: Any
        response_class: type[Message]
        if isinstance(decoded, FetchRequest):
            answer = fetch(self.node, CONTEXT, decoded, version)
            response_class = FetchResponse
        else:
            assert isinstance(decoded, ListOffsetsRequest), decoded
            answer = finish(list_offsets(self, CONTEXT, decoded, version))
            response_class = ListOffsetsResponse
        if isinstance(answer, Deferred):
            deferred = answer
            try:
                answer = await deferred.wait()
            except asyncio.CancelledError:
                deferred.abandon()  # as a session does whose connection broke
                raise
        return decode(response_class, version, bytearray(b"".join(encode(answer, version))))


CONTEXT = RequestContext("test", "User:ANONYMOUS", "PLAINTEXT", "127.0.0.1", 9092, "c", "127.0.0.1")


class Connection:
    """The `PeerConnection` of a fetcher."""

    usable_until = float("inf")

    def __init__(self, link, node_id):
        self._link = link
        self._node_id = node_id

    def send(self, key, version, body, claim, on_answer):
        self.task = asyncio.create_task(self._ask(decode(FetchRequest, version, body), version, on_answer))
        return True

    async def _ask(self, request, version, on_answer):
        try:
            response = await self._link.request(self._node_id, request, version, 0)
        except ConnectionError as error:
            on_answer(error)
        else:
            on_answer(memoryview(bytearray().join(encode(response, version))))

    def time_out(self):
        """Links break, but are never silent."""


class Link:
    """The `Peers` of one node."""

    def __init__(self, cluster, node_id):
        self._cluster = cluster
        self._node_id = node_id

    async def borrow(self, node_id):
        return Connection(self, node_id)

    def give_back(self, node_id, connection):
        connection.task.cancel()

    async def request(self, node_id, message, version, timeout_ms):
        cluster = self._cluster
        pair = (self._node_id, node_id)
        if not cluster.is_linked(*pair):
            raise ConnectionError(f"node {node_id} cannot be reached")
        cluster.requests.append((self._node_id, node_id, message))
        task = asyncio.get_running_loop().create_task(cluster.nodes[node_id].handle(message, version))
        cluster.under_way.setdefault(task, pair)
        try:
            return await task
        except asyncio.CancelledError:
            asking = asyncio.current_task()
            if task.cancelled() and asking is not None and not asking.cancelling():
                raise ConnectionError(f"the connection to node {node_id} broke") from None
            task.cancel()
            raise
        finally:
            cluster.under_way.pop(task, None)


class Controller:
    """The controller as one node reaches it."""

    def __init__(self, cluster, node_id):
        self._cluster = cluster
        self._node_id = node_id

    async def alter_partition(self, request):
        cluster = self._cluster
        if self._node_id not in cluster.nodes or self._node_id in cluster.cut_from_controller:
            raise ConnectionError("the controller cannot be reached")
        request = decode(AlterPartitionRequest, 3, bytearray(b"".join(encode(request, 3))))
        response = cluster.alter_partition(request)
        return decode(AlterPartitionResponse, 3, bytearray(b"".join(encode(response, 3))))


class ClusterWorld:
    """Nodes 1 to `count`, and what they have agreed on."""

    def __init__(self, count=3, config=None, log_config=None, log_dirs=("d",)):
        self.config = config or replication_config()
        self.log_config = log_config or LogConfig(min_insync_replicas=2)
        self.log_dirs = log_dirs
        self.now_ms = 1_000
        # Followers pause on the loop's clock, which must keep up with `now_ms`. Otherwise, on a fast machine, a pause
        # of 20 ms would cost a follower its place in the ISR.
        loop = asyncio.get_running_loop()
        loop_s = loop.time
        loop.time = lambda: loop_s() + self.now_ms / 1000
        self.image = Image(brokers={node_id: Broker(10 * node_id) for node_id in range(1, count + 1)})
        self.disks = {node_id: MemoryDisk() for node_id in self.image.brokers}
        self.nodes = {}
        self.cut = set()
        self.cut_from_controller = set()
        self.deaf = set()
        """Nodes to which images do not come."""
        self.directory_ids = {}
        """Of the log directories of a node, by path; of a node that is not here they do not matter."""
        self.told = []
        """(node, topic id, partition, directory id) of every report."""
        self.requests = []
        self.under_way = {}
        self._retry_refusal = None
        for node_id in self.disks:
            self.start(node_id)

    # -- life

    def start(self, node_id):
        node = self.nodes[node_id] = Node(self, node_id, self.disks[node_id])
        node.hear(self.image)
        return node

    def crash(self, node_id, rng=None):
        """A power cut: what was not synced is gone."""
        node = self.nodes.pop(node_id)
        node.replication.stop()
        self._break_links()
        for log_dir in node.dirs.dirs:
            log_dir.release_lock()
        self.disks[node_id].crash(rng)

    def restart(self, node_id):
        """It registers anew: another broker epoch."""
        broker = self.image.brokers[node_id]
        self.agree(
            brokers={**self.image.brokers, node_id: replace(broker, epoch=broker.epoch + 1, fenced=False)}
        )
        return self.start(node_id)

    def stop(self):
        for node in self.nodes.values():
            node.replication.stop()
        for task in self.under_way:
            task.cancel()

    def is_linked(self, a, b):
        return a in self.nodes and b in self.nodes and frozenset((a, b)) not in self.cut

    def part(self, a, b):
        self.cut.add(frozenset((a, b)))
        self._break_links()

    def heal(self):
        self.cut.clear()

    def _break_links(self):
        for task, pair in list(self.under_way.items()):
            if not self.is_linked(*pair):
                task.cancel()

    # -- agreement

    def agree(self, **changes):
        self.image = replace(self.image, **changes)
        for node in list(self.nodes.values()):
            if node.node_id not in self.deaf:
                node.hear(self.image)

    def listen(self, node_id):
        self.deaf.discard(node_id)
        self.nodes[node_id].hear(self.image)

    def create(self, name="t", partitions=1, replicas=(1, 2, 3)):
        partition_images = []
        for index in range(partitions):
            turned = replicas[index % len(replicas) :] + replicas[: index % len(replicas)]
            partition_images.append(Place(turned, turned, turned[0]))
        topic = Topic(name, name.encode().ljust(16, b"."), tuple(partition_images))
        self.agree(topics_by_id={**self.image.topics_by_id, topic.topic_id: topic})

    def delete(self, name="t"):
        kept = {topic_id: topic for topic_id, topic in self.image.topics_by_id.items() if topic.name != name}
        self.agree(topics_by_id=kept)

    def partition_image(self, name="t", index=0):
        return self._topic(name).partitions[index]

    def _topic(self, name):
        return next(topic for topic in self.image.topics_by_id.values() if topic.name == name)

    def change(self, name="t", index=0, **changes):
        """Another partition state; the leader epoch follows a change of leader."""
        topic = self._topic(name)
        old = topic.partitions[index]
        new = replace(old, partition_epoch=old.partition_epoch + 1, **changes)
        if new.leader != old.leader and "leader_epoch" not in changes:
            new = replace(new, leader_epoch=old.leader_epoch + 1)
        partition_images = (*topic.partitions[:index], new, *topic.partitions[index + 1 :])
        self.agree(
            topics_by_id={
                **self.image.topics_by_id,
                topic.topic_id: Topic(name, topic.topic_id, partition_images),
            }
        )

    def elect(self, leader, isr, name="t", index=0):
        """As after the loss of a leader: another leader, of another epoch."""
        epoch = self.partition_image(name, index).leader_epoch + 1
        self.change(name, index, leader=leader, isr=isr, leader_epoch=epoch)

    def configure(self, name, config):
        self.agree(configs={**self.image.configs, name: config})

    def fence(self, node_id, *, fenced=True):
        broker = replace(self.image.brokers[node_id], fenced=fenced)
        self.agree(brokers={**self.image.brokers, node_id: broker})

    def alter_partition(self, request):
        topics = []
        changed = dict(self.image.topics_by_id)
        for topic in request.topics:
            known = changed[topic.topic_id]
            partition_images = list(known.partitions)
            answers = [self._alter(partition_images, asked) for asked in topic.partitions]
            if any(new is not old for new, old in zip(partition_images, known.partitions, strict=True)):
                changed[topic.topic_id] = Topic(known.name, known.topic_id, tuple(partition_images))
            topics.append(AlterPartitionResponse.TopicData(topic_id=topic.topic_id, partitions=answers))
        if changed != self.image.topics_by_id:
            self.agree(topics_by_id=changed)
        return AlterPartitionResponse(topics=topics)

    def _alter(self, partition_images, asked):
        partition_image = partition_images[asked.partition_index]
        answer = AlterPartitionResponse.PartitionData(partition_index=asked.partition_index)
        brokers = self.image.brokers
        if asked.leader_epoch < partition_image.leader_epoch:
            answer.error_code = ErrorCode.FENCED_LEADER_EPOCH
        elif asked.partition_epoch < partition_image.partition_epoch:
            answer.error_code = ErrorCode.INVALID_UPDATE_VERSION
        elif any(
            brokers[member.broker_id].fenced
            or member.broker_epoch not in (-1, brokers[member.broker_id].epoch)
            for member in asked.new_isr_with_epochs
        ):
            answer.error_code = ErrorCode.INELIGIBLE_REPLICA
        else:
            isr = tuple(member.broker_id for member in asked.new_isr_with_epochs)
            partition_image = replace(
                partition_image, isr=isr, partition_epoch=partition_image.partition_epoch + 1
            )
            partition_images[asked.partition_index] = partition_image
            answer.isr = list(partition_image.isr)
            answer.leader_id = partition_image.leader
            answer.leader_epoch = partition_image.leader_epoch
            answer.partition_epoch = partition_image.partition_epoch
        return answer

    # -- time

    def pass_time(self, ms):
        for left_ms in range(ms, 0, -100):  # the nodes would take one leap for a pause of their own
            self.now_ms += min(left_ms, 100)
            for node in list(self.nodes.values()):
                for bell in node.bells:
                    bell.on_due(self.now_ms)

    async def settle(self, turns=50):
        """Let what was begun go on for a while."""
        for _ in range(turns):
            await asyncio.sleep(0)

    async def until(self, condition, ms_per_turn=0):
        for _ in range(TURNS_MAX):
            if condition():
                return
            if ms_per_turn:
                self.pass_time(ms_per_turn)
            await asyncio.sleep(0)
        raise AssertionError("it did not come to that")

    async def result(self, deferred):
        await self.until(lambda: deferred.done)
        return deferred.value[0]


def batch(count=1, value=b"v", producer_id=-1, sequence=-1):
    records = [Record(index, NOW_MS, b"k", value, ()) for index in range(count)]
    epoch = 0 if producer_id >= 0 else -1
    return build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
