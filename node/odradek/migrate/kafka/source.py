"""Reads from the source's brokers by Kafka's protocol. Client libraries would hide batches and transaction markers."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.exits import CommandError
from odradek.common.addresses import format_address
from odradek.migrate.kafka.client_properties import SourceDialer
from odradek.node.net.peer import PeerConnection, PeerUnavailableError, api_key_of
from odradek.node.security.authentication.sasl import LoginError
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import RETRIABLE, ErrorCode
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.configs import DescribeConfigsRequest, DescribeConfigsResponse
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest
from odradek.proto.kafka.messages.log_dirs import DescribeLogDirsRequest
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse
from odradek.proto.kafka.messages.transactions import DescribeProducersRequest
from odradek.proto.kafka.schema import Request, ResponseT
from odradek.proto.kafka.timestamps import EARLIEST, EARLIEST_LOCAL
from odradek.raft.ports import Address

Key = tuple[str, int]
"""A topic's name and the index of a partition."""
ConfigEntry = DescribeConfigsResponse.DescribeConfigsResourceResult
"""One setting of a topic, group or broker."""

_FIRST_WITH_LOCAL_START: Final = 8
"""The version of ListOffsets that came with tiered storage."""
_VERSIONS: Final = {
    ApiKey.API_VERSIONS: 3,
    ApiKey.CONSUMER_GROUP_DESCRIBE: 0,
    ApiKey.DESCRIBE_ACLS: 3,
    ApiKey.DESCRIBE_CLIENT_QUOTAS: 0,
    ApiKey.DESCRIBE_CONFIGS: 2,
    ApiKey.DESCRIBE_GROUPS: 4,
    ApiKey.DESCRIBE_LOG_DIRS: 1,
    ApiKey.DESCRIBE_PRODUCERS: 0,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: 1,
    ApiKey.DESCRIBE_TRANSACTIONS: 0,
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: 0,
    ApiKey.FETCH: 10,  # a later one may be redirected to a follower
    ApiKey.FIND_COORDINATOR: 2,
    ApiKey.LIST_GROUPS: 5,
    ApiKey.LIST_OFFSETS: _FIRST_WITH_LOCAL_START,
    ApiKey.LIST_TRANSACTIONS: 0,
    ApiKey.METADATA: 10,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.SHARE_GROUP_DESCRIBE: 1,
}
"""The only requests that the source gets, each with the highest version to use. None of them writes."""
_OWN_PREFIXES: Final = ("__", "_schemas", "_confluent")
"""Those of the topics of brokers and registries."""
_CLIENT_ID: Final = "odradek-migrate"
_CONNECT_S: Final = 10
_REQUEST_MS: Final = 30_000
_REMOTE_READ_S: Final = 20.0
"""For how long the source may answer without the records that it has in tiered storage."""
_REMOTE_PAUSE_S: Final = 0.05


class TryAgainError(CommandError):
    """A broker is down, a leader has moved, or something has changed during a pass. The next may succeed."""

    def __init__(self, message: str) -> None:
        super().__init__(message, exits.UNREACHABLE)


class SourceRefusalError(CommandError):
    """The source has answered with an error that another attempt would get too."""


def check(code: int, what: str) -> None:
    """Raise the CommandError for an error code of the source."""
    if code:
        raise error_of(code, what)


def error_of(code: int, what: str) -> TryAgainError | SourceRefusalError:
    name = next((one.name for one in ErrorCode if one == code), f"error {code}")
    text = f"the source answers {name} for {what}"
    if code in RETRIABLE or code == ErrorCode.UNKNOWN_SERVER_ERROR:
        return TryAgainError(text)
    return SourceRefusalError(text, exits.DENIED if "AUTHORIZATION" in name else exits.FAILED)


def _has_live_broker(metadata: MetadataResponse) -> bool:
    """Whether a listed broker is unfenced. While none is, an Odradek lists only itself, and names no controller."""
    if len(metadata.brokers) == 1:
        return metadata.controller_id >= 0
    return bool(metadata.brokers)


class KafkaSource:
    """The connections to the source, and its metadata as of the last `refresh`. Its methods raise CommandError."""

    def __init__(self, bootstrap: Sequence[Address], dialer: SourceDialer, rate: int) -> None:
        self.bootstrap = bootstrap
        self._dialer = dialer
        self._answering = bootstrap[0]
        self._buffer = memoryview(bytearray(256 * 1024))
        self._idle: defaultdict[Address, list[PeerConnection]] = defaultdict(list)
        self._versions: dict[Address, dict[int, int]] = {}
        self._broken: Counter[Address | None] = Counter()
        self._rate, self._free_s = rate, 0.0  # bytes a second, or 0 for no limit
        self.cluster_id = ""
        self.is_odradek = False
        self.brokers: dict[int, Address] = {}
        self.topics: dict[str, MetadataResponse.MetadataResponseTopic] = {}

    def close(self) -> None:
        for connection in (one for idle in self._idle.values() for one in idle):
            connection.close()

    @property
    def has_delete_horizons(self) -> bool:
        """Whether a tombstone's retention counts from its first compaction. Before Kafka 3.1, its age counted."""
        return self._versions[self._answering][ApiKey.FETCH] >= 13

    async def recognize(self) -> None:
        """Find out whether the source is an Odradek. Its features say so to every user."""
        request = ApiVersionsRequest(client_software_name=_CLIENT_ID, client_software_version="1")
        response = await self.ask(request)
        features = [one.name for one in response.supported_features]
        features += [one.name for one in response.finalized_features]
        self.is_odradek = any(name.startswith("odradek.") for name in features)

    async def refresh(self) -> None:
        failures = []
        for address in dict.fromkeys([self._answering, *self.brokers.values(), *self.bootstrap]):
            try:
                found = await self._ask_at(
                    address, MetadataRequest(topics=None, allow_auto_topic_creation=False)
                )
                check(0 if _has_live_broker(found) else ErrorCode.LEADER_NOT_AVAILABLE, "its metadata")
                break
            except TryAgainError as error:
                failures.append(error)
        else:
            raise failures[0]
        self._answering, self.cluster_id = address, found.cluster_id or "unknown"
        self.brokers = {one.node_id: (one.host, one.port) for one in found.brokers}
        self.topics = {one.name: one for one in found.topics if one.name is not None}
        for topic in found.topics:
            topic.partitions.sort(key=lambda one: one.partition_index)

    def leader(self, key: Key) -> tuple[int, int]:
        """Return a partition's leader and its epoch."""
        partition = self.topics[key[0]].partitions[key[1]]
        return partition.leader_id, partition.leader_epoch

    def leadership(self, key: Key) -> tuple[int, int]:
        """Return a value that changes if the log may have been truncated: by an election or a restart."""
        leader, epoch = self.leader(key)
        return epoch, self._broken[self.brokers.get(leader)]

    def by_leader(self, keys: Iterable[Key]) -> dict[int, list[Key]]:
        led = defaultdict(list)
        for key in keys:
            led[self.leader(key)[0]].append(key)
        return led

    async def offsets(
        self, keys: Iterable[Key], timestamp: int, *, committed: bool = False
    ) -> tuple[dict[Key, int], dict[Key, CommandError]]:
        """Return the offsets of the partitions for which the source tells them, and the errors of the others."""
        found = {}
        errors: dict[Key, CommandError] = {}

        async def ask(leader: int, led: list[Key]) -> None:
            request = ListOffsetsRequest(replica_id=-1, isolation_level=int(committed))
            for name, index in led:
                if not request.topics or request.topics[-1].name != name:
                    request.topics.append(request.ListOffsetsTopic(name=name))
                request.topics[-1].partitions.append(
                    request.ListOffsetsPartition(
                        partition_index=index,
                        timestamp=timestamp,
                        current_leader_epoch=self.leader((name, index))[1],
                    )
                )
            try:
                check(0 if leader in self.brokers else ErrorCode.LEADER_NOT_AVAILABLE, f"{name}/{index}")
                topics = (await self.ask(request, leader)).topics
            except TryAgainError as error:
                errors.update(dict.fromkeys(led, error))
                return
            for topic in topics:
                for one in topic.partitions:
                    key = (topic.name, one.partition_index)
                    if one.error_code:
                        errors[key] = error_of(one.error_code, f"{topic.name}/{one.partition_index}")
                    else:
                        found[key] = one.offset

        await asyncio.gather(*(ask(*one) for one in self.by_leader(sorted(keys)).items()))
        return found, errors

    async def all_offsets(
        self, keys: Iterable[Key], timestamp: int, *, committed: bool = False
    ) -> dict[Key, int]:
        found, errors = await self.offsets(keys, timestamp, committed=committed)
        if errors:
            raise next(iter(errors.values()))
        return found

    async def local_starts(self, keys: Iterable[Key]) -> dict[Key, int]:
        """Return the first offsets that the leaders have on their disks. Earlier records are in tiered storage."""
        versions = (one[ApiKey.LIST_OFFSETS] for one in self._versions.values())
        has_tiers = min(versions) >= _FIRST_WITH_LOCAL_START
        return await self.all_offsets(keys, EARLIEST_LOCAL if has_tiers else EARLIEST)

    async def has_transactions(self, name: str) -> bool:
        """Whether a topic's leaders remember a producer that has used a transaction there."""
        keys = [(name, one.partition_index) for one in self.topics[name].partitions]
        for leader, led in self.by_leader(keys).items():
            asked = DescribeProducersRequest.TopicRequest(
                name=name, partition_indexes=[key[1] for key in led]
            )
            (topic,) = (await self.ask(DescribeProducersRequest(topics=[asked]), leader)).topics
            for partition in topic.partitions:
                check(partition.error_code, f"the producers of {name}")
                for one in partition.active_producers:
                    if one.coordinator_epoch >= 0 or one.current_txn_start_offset >= 0:
                        return True
        return False

    async def configs(
        self,
        resource_type: int,
        names: Iterable[str],
        keys: list[str] | None = None,
        broker: int | None = None,
    ) -> list[DescribeConfigsResponse.DescribeConfigsResult]:
        """Return the result of DescribeConfigs for each resource, with its own error code."""
        request = DescribeConfigsRequest()
        request.resources = [
            request.DescribeConfigsResource(
                resource_type=resource_type, resource_name=name, configuration_keys=keys
            )
            for name in names
        ]
        return list((await self.ask(request, broker)).results)

    async def sizes(self) -> dict[Key, int]:
        """Return the bytes that each partition has on one disk, if the source tells them. Its leader's counts."""
        sizes: dict[Key, int] = {}
        with suppress(SourceRefusalError):
            for broker in self.brokers:
                for directory in (await self.ask(DescribeLogDirsRequest(topics=None), broker)).results:
                    for topic in directory.topics:
                        for one in topic.partitions:
                            key = (topic.name, one.partition_index)
                            if key not in sizes or self._is_leader(broker, key):
                                sizes[key] = one.partition_size
        return sizes

    def _is_leader(self, broker: int, key: Key) -> bool:
        name, index = key
        is_known = name in self.topics and index < len(self.topics[name].partitions)
        return is_known and self.leader(key)[0] == broker

    async def hidden_topics(self) -> set[str]:
        """Return the applications' topics that ACLs hide from this user. Raises SourceRefusalError.

        DescribeLogDirs needs only Describe on the cluster, and names them all."""
        names = set()
        for broker in list(self.brokers):
            response = await self.ask(DescribeLogDirsRequest(topics=None), broker)
            if not response.results:
                raise SourceRefusalError("the source does not describe its log directories to this user")
            names |= {topic.name for directory in response.results for topic in directory.topics}
        return {name for name in names - self.topics.keys() if not name.startswith(_OWN_PREFIXES)}

    async def fetch(
        self, offsets: Mapping[Key, int], max_bytes: int, *, committed: bool = False, waits: bool = True
    ) -> dict[Key, FetchResponse.PartitionData]:
        """Fetch partitions of one leader, in the epochs that the metadata has. The first batch comes whole."""
        max_bytes = min(max_bytes, self._rate // 8 or max_bytes)
        request = FetchRequest(
            max_wait_ms=500, min_bytes=int(waits), max_bytes=max_bytes, isolation_level=int(committed)
        )
        for key, offset in offsets.items():
            leader, epoch = self.leader(key)
            partition = request.FetchPartition(
                partition=key[1],
                current_leader_epoch=epoch,
                fetch_offset=offset,
                partition_max_bytes=max_bytes,
            )
            request.topics.append(request.FetchTopic(topic=key[0], partitions=[partition]))
        while True:
            response = await self.ask(request, leader)
            check(response.error_code, "a Fetch")
            await asyncio.sleep(response.throttle_time_ms / 1000)
            if topics := response.responses:  # a client beyond its quota gets none
                if self._rate:
                    size = sum(len(one.records or b"") for topic in topics for one in topic.partitions)
                    self._free_s = max(self._free_s, time.monotonic() - 0.1) + size / self._rate
                    await asyncio.sleep(self._free_s - time.monotonic())
                return {
                    (topic.topic, one.partition_index): one for topic in topics for one in topic.partitions
                }

    async def fetch_one(
        self, key: Key, offset: int, max_bytes: int, *, committed: bool = False
    ) -> FetchResponse.PartitionData:
        """Fetch one partition. It has no records only at an error, at its end, or in a hole before its end.

        A broker also answers without records while it reads from tiered storage. That Fetch is repeated."""
        now_s = asyncio.get_running_loop().time
        give_up_s = now_s() + _REMOTE_READ_S
        while True:
            found = (await self.fetch({key: offset}, max_bytes, committed=committed))[key]
            end = found.last_stable_offset if committed else found.high_watermark
            if found.error_code or found.records or offset >= end:
                return found
            if offset >= (await self.local_starts([key]))[key]:
                return found
            if now_s() > give_up_s:
                raise TryAgainError(
                    f"the source does not get offset {offset} of {key[0]}/{key[1]} from its tiered storage in time:"
                    " check that, or raise remote.fetch.max.wait.ms on its brokers"
                )
            await asyncio.sleep(_REMOTE_PAUSE_S)

    async def ask(self, request: Request[ResponseT], broker: int | None = None) -> ResponseT:
        """Return the response of a broker, by default of any."""
        if broker is not None and broker not in self.brokers:
            raise TryAgainError(f"broker {broker} of the source is down")
        return await self._ask_at(self._answering if broker is None else self.brokers[broker], request)

    async def _ask_at(self, address: Address, request: Request[ResponseT]) -> ResponseT:
        key = api_key_of(request)
        idle = self._idle[address]
        while idle and not (idle[-1].is_open and asyncio.get_running_loop().time() < idle[-1].usable_until):
            self._broken[address] += not idle[-1].is_open
            idle.pop().close()
        is_new = not idle
        connection = PeerConnection(self._buffer) if is_new else idle.pop()
        try:
            if is_new:
                await self._connect(connection, address)
            response = None
            if key in self._versions[address]:
                version = min(_VERSIONS[key], self._versions[address][key])
                response = await connection.request(request, version, _REQUEST_MS, _CLIENT_ID)
        except BaseException as error:
            connection.close()
            self._broken[address] += 1
            where = f"the source at {format_address(*address)}"
            if isinstance(error, (LoginError, ssl.SSLCertVerificationError)):
                raise CommandError(f"cannot log in to {where}: {error}", exits.DENIED) from None
            if isinstance(error, OSError):
                text = f"cannot reach {where}: {str(error) or 'no answer'}"
                if not self.cluster_id and isinstance(
                    error, (PeerUnavailableError, ConnectionResetError, ssl.SSLError)
                ):
                    text += f" (is it a Kafka listener with {self._dialer.protocol}? See --source-config)"
                elif address not in (*self.bootstrap, *self._versions):
                    text += " (that address is from its advertised.listeners)"
                raise TryAgainError(text) from None
            raise
        idle.append(connection)
        if response is None:  # not above, where it would count as a broken connection and change `leadership`
            raise error_of(ErrorCode.UNSUPPORTED_VERSION, key.name)
        return response

    async def _connect(self, connection: PeerConnection, address: Address) -> None:
        async with asyncio.timeout(_CONNECT_S):
            await self._dialer.connect(connection, address)
            served = await connection.request(ApiVersionsRequest(), 0, _REQUEST_MS, _CLIENT_ID)
        versions = self._versions[address] = {one.api_key: one.max_version for one in served.api_keys}
        if versions.get(ApiKey.LIST_GROUPS, 0) < 4:  # the first with the states of groups
            raise CommandError(f"{format_address(*address)} is no broker of Kafka 2.8 or later")
        if self.cluster_id:
            await self._check_cluster(connection, address)

    async def _check_cluster(self, connection: PeerConnection, address: Address) -> None:
        """Refuse a broker of another cluster, to which an advertised address may lead behind a forwarded port."""
        version = min(_VERSIONS[ApiKey.METADATA], self._versions[address][ApiKey.METADATA])
        request = MetadataRequest(topics=[], allow_auto_topic_creation=False)
        found = await connection.request(request, version, _REQUEST_MS, _CLIENT_ID)
        if (found.cluster_id or "unknown") != self.cluster_id:
            raise TryAgainError(
                f"the broker at {format_address(*address)} belongs to cluster {found.cluster_id}, and the source is"
                f" cluster {self.cluster_id}: see the source's advertised.listeners"
            )
