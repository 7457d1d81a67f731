"""Defines the records of the metadata log, and encodes and decodes them.

One Raft entry, and one snapshot, is a *frame*: a list of records that take effect together. Its layout is int8 format
(0), then per record: unsigned varint type, version and length, and the body. A body uses the notation of
`odradek.proto.kafka.schema` and is always flexible, so that older nodes can skip tagged fields that are added later.

Invariants: a type number is never reused; a record of an unknown type or version stops the node (it would
otherwise disagree silently with the others), so a new one is written only at a level of a feature that every node
supports (`metadata/data_levels`); encoding is deterministic.

Partitions are written as runs of equal neighbours, so that a topic's record does not grow with its partitions
while they are equal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import groupby
from typing import Final, Generic, Self, TypeVar

from odradek.common.slices import Steps, collect
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord, AmqpPolicyUseRecord
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.image import PARTITIONS_PER_STEP, BrokerImage, ListenerEndpoint, PartitionImage
from odradek.node.metadata.move_tasks import MoveTasksRecord
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SnsTopicRecord
from odradek.node.metadata.tables import (
    AccessKeyRecord,
    AclsRecord,
    ControllerRecord,
    QuotaRecord,
    Row,
    ScramRecord,
    TokenRecord,
)
from odradek.node.metadata.tiers import RemoteStorageRecord, TierChangeRecord, TierRecord
from odradek.proto.kafka.codec import decode_exactly, decode_from, decode_steps, encode_steps
from odradek.proto.kafka.primitives import DecodeError, read_uvarint, uvarint
from odradek.proto.kafka.schema import (
    Message,
    Struct,
    array,
    boolean,
    int8,
    int16,
    int32,
    int64,
    octets,
    string,
    uuid,
)
from odradek.raft.ports import LaterReleaseError

R = TypeVar("R")

FRAME_FORMAT: Final = 0
EMPTY_FRAME: Final = bytes((FRAME_FORMAT,))
RECORD_VERSION: Final = 0
SHARED_RUNS_MAX: Final = 4096
_LONG_RECORD_BYTES: Final = 4096
_NO_ELEMENTS: Final = b"\x01"


class ClusterRecord(Message, versions="0", flexible="0+"):
    """Sets the cluster id. It is the first record of every metadata log.

    It is written again with `predates_http_api` when the feature levels no longer show the cluster's age."""

    cluster_id: str = string("0+")
    predates_http_api: bool = boolean("0+", tag=0)


class FeatureLevelRecord(Message, versions="0", flexible="0+"):
    """Sets the finalized level of a feature. Level 0 removes the feature."""

    name: str = string("0+")
    feature_level: int = int16("0+")


class RegisterBrokerRecord(Message, versions="0", flexible="0+"):
    """Registers a broker, replacing an earlier registration. The broker epoch is the index of the log entry."""

    class EndpointField(Struct):
        name: str = string("0+")
        host: str = string("0+")
        port: int = int32("0+")
        security_protocol: str = string("0+")

    broker_id: int = int32("0+")
    incarnation_id: bytes = uuid("0+")
    broker_epoch: int = int64("0+", default=-1)
    endpoints: list[EndpointField] = array("EndpointField", "0+")
    rack: str | None = string("0+", nullable="0+", default=None)
    fenced: bool = boolean("0+")
    in_controlled_shutdown: bool = boolean("0+")
    directories: list[bytes] = array(uuid, "0+")
    lease_ms: int = int32("0+", tag=0)
    unwritable: list[bytes] = array(uuid, "0+", tag=1)
    coordinator_settings: list[str] = array(string, "0+", tag=2)
    first_process_id: int = int32("0+", default=-1, tag=3)
    has_http: bool = boolean("0+", tag=4)
    default_replication_factor: int = int32("0+", tag=5)
    sets_min_insync_replicas: bool = boolean("0+", tag=6)

    @classmethod
    def of(cls, broker: BrokerImage) -> Self:
        return cls(
            broker_id=broker.broker_id,
            incarnation_id=broker.incarnation_id,
            broker_epoch=broker.epoch,
            endpoints=[
                cls.EndpointField(
                    name=name,
                    host=endpoint.host,
                    port=endpoint.port,
                    security_protocol=endpoint.security_protocol,
                )
                for name, endpoint in broker.endpoints.items()
            ],
            rack=broker.rack,
            fenced=broker.fenced,
            in_controlled_shutdown=broker.in_controlled_shutdown,
            directories=list(broker.directories),
            lease_ms=broker.lease_ms,
            unwritable=list(broker.unwritable),
            coordinator_settings=list(broker.coordinator_settings),
            first_process_id=broker.first_process_id,
            has_http=broker.has_http,
            default_replication_factor=broker.default_replication_factor,
            sets_min_insync_replicas=broker.sets_min_insync_replicas,
        )

    def image(self, index: int) -> BrokerImage:
        """Return the broker's registration. Unless the record has a broker epoch, that is `index`, the log index."""
        return BrokerImage(
            broker_id=self.broker_id,
            epoch=index if self.broker_epoch == -1 else self.broker_epoch,
            incarnation_id=self.incarnation_id,
            endpoints={
                point.name: ListenerEndpoint(point.host, point.port, point.security_protocol)
                for point in self.endpoints
            },
            rack=self.rack,
            fenced=self.fenced,
            in_controlled_shutdown=self.in_controlled_shutdown,
            directories=tuple(self.directories),
            lease_ms=self.lease_ms,
            unwritable=tuple(self.unwritable),
            coordinator_settings=tuple(self.coordinator_settings),
            first_process_id=self.first_process_id,
            has_http=self.has_http,
            default_replication_factor=self.default_replication_factor,
            sets_min_insync_replicas=self.sets_min_insync_replicas,
        )


class UnregisterBrokerRecord(Message, versions="0", flexible="0+"):
    """Removes the registration of a broker."""

    broker_id: int = int32("0+")


class BrokerChangeRecord(Message, versions="0", flexible="0+"):
    """Changes a broker's registration. A field that is -1 or null is unchanged; the two flags are otherwise 1 or 0.
    `directories` has the usable log directories, `unwritable` those of them that take no writes."""

    broker_id: int = int32("0+")
    broker_epoch: int = int64("0+")
    fenced: int = int8("0+", default=-1)
    in_controlled_shutdown: int = int8("0+", default=-1)
    directories: list[bytes] | None = array(uuid, "0+", nullable="0+", default=None, tag=0)
    lease_ms: int = int32("0+", default=-1, tag=1)
    unwritable: list[bytes] | None = array(uuid, "0+", nullable="0+", default=None, tag=2)


class PartitionRun(Message, versions="0", flexible="0+"):
    """Describes `count` consecutive partitions with equal state, inside a record. A null `isr` means all replicas."""

    count: int = int32("0+")
    replicas: list[int] = array(int32, "0+")
    isr: list[int] | None = array(int32, "0+", nullable="0+", default=None)
    leader: int = int32("0+")
    leader_epoch: int = int32("0+")
    partition_epoch: int = int32("0+")
    directories: list[bytes] = array(uuid, "0+")
    adding_replicas: list[int] = array(int32, "0+", tag=0)
    removing_replicas: list[int] = array(int32, "0+", tag=1)
    eligible_leader_replicas: list[int] = array(int32, "0+", tag=2)
    last_known_elr: list[int] = array(int32, "0+", tag=3)
    opening_epoch: int = int32("0+", tag=4)

    @classmethod
    def of(cls, count: int, partition: PartitionImage) -> Self:
        return cls(
            count=count,
            replicas=list(partition.replicas),
            isr=None if partition.isr == partition.replicas else list(partition.isr),
            leader=partition.leader,
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            directories=list(partition.directories),
            adding_replicas=list(partition.adding_replicas),
            removing_replicas=list(partition.removing_replicas),
            eligible_leader_replicas=list(partition.eligible_leader_replicas),
            last_known_elr=list(partition.last_known_elr),
            opening_epoch=partition.opening_epoch,
        )

    def image(self) -> PartitionImage:
        replicas = tuple(self.replicas)
        return PartitionImage(
            replicas=replicas,
            isr=replicas if self.isr is None else tuple(self.isr),
            leader=self.leader,
            leader_epoch=self.leader_epoch,
            partition_epoch=self.partition_epoch,
            directories=tuple(self.directories),
            adding_replicas=tuple(self.adding_replicas),
            removing_replicas=tuple(self.removing_replicas),
            eligible_leader_replicas=tuple(self.eligible_leader_replicas),
            last_known_elr=tuple(self.last_known_elr),
            opening_epoch=self.opening_epoch,
        )


_shared_run = lru_cache(SHARED_RUNS_MAX)(PartitionRun.of)


def runs_of(partitions: Iterable[PartitionImage]) -> Steps[list[PartitionRun]]:
    """Compress consecutive equal partitions into runs. Equal runs are one object, which the caller must not change."""
    return collect(_shared_run(len(list(same)), one) for one, same in groupby(partitions))


class TopicRecord(Message, versions="0", flexible="0+"):
    """Creates a topic with its initial partitions."""

    name: str = string("0+")
    topic_id: bytes = uuid("0+")
    partitions: list[PartitionRun] = array(PartitionRun, "0+")


class PartitionsRecord(Message, versions="0", flexible="0+"):
    """Adds partitions to a topic. `first_partition` must equal the topic's current number of partitions."""

    topic_id: bytes = uuid("0+")
    first_partition: int = int32("0+")
    partitions: list[PartitionRun] = array(PartitionRun, "0+")


class PartitionChangesRecord(Message, versions="0", flexible="0+"):
    """Changes the leader, ISR or replicas of many partitions of any topics, grouped by identical change.

    A null field is unchanged. Each partition epoch grows by one, and the leader epoch too unless `leader` is -2, so
    partitions with different epochs can share a change. `partition_changes.decode_indexes` decodes `partitions`.
    """

    class Change(Struct):
        leader: int = int32("0+", default=-2)
        isr: list[int] | None = array(int32, "0+", nullable="0+", default=None)
        topics: list[PartitionChangesRecord.Partitions] = array("Partitions", "0+")
        eligible_leader_replicas: list[int] | None = array(int32, "0+", nullable="0+", default=None, tag=0)
        last_known_elr: list[int] | None = array(int32, "0+", nullable="0+", default=None, tag=1)
        replicas: list[int] | None = array(int32, "0+", nullable="0+", default=None, tag=2)
        adding_replicas: list[int] | None = array(int32, "0+", nullable="0+", default=None, tag=3)
        removing_replicas: list[int] | None = array(int32, "0+", nullable="0+", default=None, tag=4)
        directories: list[bytes] | None = array(uuid, "0+", nullable="0+", default=None, tag=5)
        opening_epoch: int = int32("0+", tag=6)
        """Unless it is 0, the leader epoch jumps to it."""

    class Partitions(Struct):
        topic_id: bytes = uuid("0+")
        partitions: bytes = octets("0+")

    changes: list[Change] = array("Change", "0+")


class RemoveTopicRecord(Message, versions="0", flexible="0+"):
    """Deletes a topic and its configs."""

    topic_id: bytes = uuid("0+")


class ConfigRecord(Message, versions="0", flexible="0+"):
    """Changes configs of one resource. A null value removes a config, and configs that are not named stay."""

    class Change(Struct):
        name: str = string("0+")
        value: str | None = string("0+", nullable="0+", default=None)

    resource_type: int = int8("0+")
    resource_name: str = string("0+")
    changes: list[Change] = array("Change", "0+")

    @classmethod
    def of(cls, resource_type: int, name: str, changes: Mapping[str, str | None] | Mapping[str, str]) -> Self:
        return cls(
            resource_type=int(resource_type),
            resource_name=name,
            changes=[cls.Change(name=config, value=value) for config, value in changes.items()],
        )


class ProducerIdsRecord(Message, versions="0", flexible="0+"):
    """Marks all producer ids below `next_producer_id` as allocated."""

    broker_id: int = int32("0+")
    next_producer_id: int = int64("0+")


class SnapshotRecord(Message, versions="0", flexible="0+"):
    """Begins a metadata snapshot and names the last log entry that it covers. It never appears in the log."""

    applied_index: int = int64("0+")


Record = (
    SnapshotRecord
    | ClusterRecord
    | FeatureLevelRecord
    | RegisterBrokerRecord
    | UnregisterBrokerRecord
    | TopicRecord
    | PartitionsRecord
    | RemoveTopicRecord
    | ConfigRecord
    | ProducerIdsRecord
    | BrokerChangeRecord
    | PartitionChangesRecord
    | AclsRecord
    | AmqpPolicyUseRecord
    | RemoteStorageRecord
    | TierChangeRecord
    | TierRecord
    | Row
)

_CLASSES: Final[dict[int, type[Record]]] = {
    1: ClusterRecord,
    2: FeatureLevelRecord,
    3: RegisterBrokerRecord,
    4: UnregisterBrokerRecord,
    5: TopicRecord,
    6: PartitionsRecord,
    7: RemoveTopicRecord,
    8: ConfigRecord,
    9: ProducerIdsRecord,
    10: SnapshotRecord,
    11: BrokerChangeRecord,
    12: PartitionChangesRecord,
    13: AclsRecord,
    14: ScramRecord,
    15: TokenRecord,
    16: QuotaRecord,
    17: ControllerRecord,
    18: DeclaredQueueRecord,
    19: AmqpExchangeRecord,
    20: AmqpBindingRecord,
    21: AmqpPolicyRecord,
    22: AmqpPolicyUseRecord,
    23: AmqpVhostRecord,
    24: SnsTopicRecord,
    25: SnsSubscriptionRecord,
    26: MoveTasksRecord,
    27: AccessKeyRecord,
    28: RemoteStorageRecord,
    29: TierChangeRecord,
    30: TierRecord,
}
_TYPES: Final = {cls: number for number, cls in _CLASSES.items()}


@dataclass(frozen=True, slots=True)
class ControllerResult(Generic[R]):
    """The result of a controller operation: the records to commit, and the response to send once they are committed.
    The operation itself changes nothing. Even without records, the response waits for earlier operations to commit."""

    records: Sequence[Record]
    response: R


def append_records(frame: bytearray, records: Iterable[Record]) -> Steps[None]:
    """Encode records and append them to the bytes of a log entry or snapshot, which begin with `EMPTY_FRAME`."""
    for record in records:
        body = b"".join((yield from encode_steps(record, RECORD_VERSION)))
        frame += uvarint(_TYPES[type(record)])
        frame += uvarint(RECORD_VERSION)
        frame += uvarint(len(body))
        frame += body
        yield


def read_records(frame: bytes, take: Callable[[Record], Steps[None]]) -> Steps[None]:
    """Decode a log entry or snapshot and call `take` with each record. Raises `LaterReleaseError` for an unknown format
    or record type, and `DecodeError` for corrupt bytes."""
    if not frame:
        raise DecodeError("metadata frame without a byte")
    if frame[0] != FRAME_FORMAT:
        raise LaterReleaseError(f"format {frame[0]} of the metadata")
    position, end = 1, len(frame)
    runs = _RunReader()
    while position < end:
        number, position = _read_varint(frame, position)
        version, position = _read_varint(frame, position)
        length, position = _read_varint(frame, position)
        cls = _CLASSES.get(number)
        if cls is None or version != RECORD_VERSION:
            raise LaterReleaseError(f"metadata records of type {number}, version {version}")
        if length > end - position:
            raise DecodeError(f"metadata record of {length} bytes where {end - position} are left")
        body = frame[position : position + length]
        position += length
        record: Record
        if cls is TopicRecord or cls is PartitionsRecord:
            record = yield from runs.record(cls, body)
        elif length > _LONG_RECORD_BYTES:
            record = yield from decode_steps(cls, version, body)
        else:
            record = decode_exactly(cls, version, body)
        yield from take(record)
        yield


class _RunReader:
    """Decodes topic records, with a cache for repeated partition states, whose decoding would dominate a start."""

    def __init__(self) -> None:
        self._known: dict[bytes, PartitionRun] = {}
        self._lengths: set[int] = set()

    def record(self, cls: type[TopicRecord | PartitionsRecord], body: bytes) -> Steps[Record]:
        start = 16 + 4  # topic_id, first_partition
        if cls is TopicRecord:
            length, start = _read_varint(body, 0)
            start += length - 1 + 16  # name, topic_id
        count, position = _read_varint(body, start)
        runs = []
        for _ in range(count - 1):
            # No encoded run is the beginning of another, so a match of any length is the run.
            for length in self._lengths:
                if (run := self._known.get(body[position : position + length])) is not None:
                    position += length
                    break
            else:
                run, position = self._decode(body, position)
                yield
            runs.append(run)
            if len(runs) % PARTITIONS_PER_STEP == 0:
                yield
        record = decode_exactly(cls, RECORD_VERSION, body[:start] + _NO_ELEMENTS + body[position:])
        record.partitions = runs
        return record

    def _decode(self, body: bytes, position: int) -> tuple[PartitionRun, int]:
        run, end = decode_from(PartitionRun, RECORD_VERSION, body, position)
        if len(self._known) < SHARED_RUNS_MAX:
            self._known[body[position:end]] = run
            self._lengths.add(end - position)
        return run, end


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    try:
        return read_uvarint(data, position)
    except IndexError:
        raise DecodeError("metadata frame ends inside a number") from None
