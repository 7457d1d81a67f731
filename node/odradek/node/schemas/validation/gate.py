"""Decides on each batch for a topic that validates schema ids, on the partition's leader, before it is appended.

The batches of all protocols come here, because such a topic has no fast path of Produce. Transaction markers, a
follower's copies and restored batches do not. A batch is appended or refused as a whole. The refusal names the invalid
records, and `queues/publishing/writer` or the Python producer sends the others again.

The node's own writes get no exception, or a dead-letter exchange would be a way around the rule. So a dead-letter topic
cannot validate.
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.dataplane.produce import ProduceService, Records, run_alone
from odradek.node.partition.partition import LocalPartition
from odradek.node.schemas.topic import SchemaTopic
from odradek.node.schemas.validation.ids import IdCheck
from odradek.node.schemas.validation.registry_reads import RegistryReads
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import parse_header
from odradek.storage.validation.batch_validator import Rejected, check_without_records, refused_records


class SchemaGate:
    """The validation of the partitions that one node leads, which handlers get as `node.schema_gate`."""

    def __init__(self, produce: ProduceService, registry: SchemaTopic) -> None:
        self.reads = RegistryReads(registry)
        self._produce = produce
        self._registry = registry

    def refusal(
        self, partition: LocalPartition, records: Records, version: int, reads_at_arrival: int
    ) -> Steps[Rejected | None]:
        """Return why a batch must not be appended, or None. The partition can then take an append without a pause.

        `reads_at_arrival` is what `reads.begun` was when the request arrived."""
        rejected = yield from check_without_records(records, partition.log.config, version)
        if rejected is not None:
            return rejected
        is_current = self.reads.ended > reads_at_arrival and self.reads.has_succeeded
        check = yield from self._check(partition, records)
        if check.has_unknown_id and not is_current:
            yield from self.reads.await_later_than(reads_at_arrival)
            is_current = self.reads.has_succeeded
            check = yield from self._check(partition, records)
        yield from self._await_turn(partition)
        return _decide(partition, records, check, is_current=is_current)

    def _check(self, partition: LocalPartition, records: Records) -> Steps[IdCheck]:
        """Check the records. Only one batch of a partition is decompressed at a time, which bounds the memory."""
        yield from self._await_turn(partition)
        check = IdCheck(partition.topic, partition.log.config, self._registry.state)
        yield from run_alone(partition, check.run(records))
        assert check.is_over, f"{partition}: failed in another request's step"
        return check

    def _await_turn(self, partition: LocalPartition) -> Steps[None]:
        yield from self._produce.find(partition.topic, partition.index)


def _decide(
    partition: LocalPartition, records: Records, check: IdCheck, *, is_current: bool
) -> Rejected | None:
    if partition.is_closed:
        return Rejected(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the partition has left this node")
    header = parse_header(records)
    producer = partition.log.producer(header.producer_id)
    if producer is not None and producer.has_batch(header):  # accepted under earlier settings or schemas
        return None
    if check.has_unknown_id and not is_current:
        # All producers retry after this error, and none looks for another leader.
        message = f"Topic '{partition.topic}' validates schema ids, and the schema registry is not available"
        return Rejected(ErrorCode.NOT_ENOUGH_REPLICAS, message)
    rejected = refused_records(ErrorCode.INVALID_RECORD, check.faults, check.invalid_records, header)
    if rejected is None and partition.sequence_gaps.is_of_failed_txn(header, producer):
        # It would get an error about its sequence, which is fatal for its producer. Java's commit shows the last error.
        message = f"Topic '{partition.topic}' validates schema ids, and has refused an earlier batch of the transaction"
        rejected = Rejected(ErrorCode.INVALID_RECORD, message)
    if rejected is not None:
        partition.sequence_gaps.on_given_up(header, partition.log.offsets.log_end)
        partition.traffic.invalid_schema_ids += check.invalid_records
    return rejected
