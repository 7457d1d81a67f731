"""Defines the transaction coordinator's records in a shard's log. The last record of an id is its whole state."""

from __future__ import annotations

from odradek.node.transactions.states import (
    NO_PARTITIONS,
    Partitions,
    ProducerIdAndEpoch,
    TxnMetadata,
    TxnState,
)
from odradek.proto.kafka.schema import Message, Struct, array, boolean, int8, int16, int32, int64, string


class TransactionRecord(Message, key=5, versions="0", flexible="0+"):
    """Stores the whole state of one transactional id, with the fields of `TxnMetadata`."""

    class Topic(Struct):
        topic: str = string("0+")
        partitions: list[int] = array(int32, "0+")

    transactional_id: str = string("0+")
    producer_id: int = int64("0+")
    producer_epoch: int = int16("0+")
    previous_producer_id: int = int64("0+")
    previous_producer_epoch: int = int16("0+")
    state: int = int8("0+")
    number: int = int32("0+")
    topics: list[TransactionRecord.Topic] = array(Topic, "0+")
    timeout_ms: int = int32("0+")
    start_ms: int = int64("0+")
    update_ms: int = int64("0+")
    has_timed_out: bool = boolean("0+")
    next_topics: list[TransactionRecord.Topic] = array(Topic, "0+")
    is_first_of_epoch: bool = boolean("0+", tag=0)
    """Records from before release 0.5.0 lack it. A backup then lacks the transaction's commit."""


class TransactionTombstone(Message, key=6, versions="0", flexible="0+"):
    """Deletes the state of an expired transactional id."""

    transactional_id: str = string("0+")


def record_of(transactional_id: str, transaction: TxnMetadata) -> TransactionRecord:
    return TransactionRecord(
        transactional_id=transactional_id,
        producer_id=transaction.producer.producer_id,
        producer_epoch=transaction.producer.epoch,
        previous_producer_id=transaction.previous.producer_id,
        previous_producer_epoch=transaction.previous.epoch,
        state=transaction.state,
        number=transaction.number,
        topics=_topics(transaction.partitions),
        timeout_ms=transaction.timeout_ms,
        start_ms=transaction.start_ms,
        update_ms=transaction.update_ms,
        has_timed_out=transaction.has_timed_out,
        next_topics=_topics(transaction.next_partitions),
        is_first_of_epoch=transaction.is_first_of_epoch,
    )


def transaction_of(record: TransactionRecord) -> TxnMetadata:
    return TxnMetadata(
        ProducerIdAndEpoch(record.producer_id, record.producer_epoch),
        ProducerIdAndEpoch(record.previous_producer_id, record.previous_producer_epoch),
        TxnState(record.state),
        record.number,
        _partitions(record.topics),
        record.timeout_ms,
        record.start_ms,
        record.update_ms,
        record.has_timed_out,
        _partitions(record.next_topics),
        record.is_first_of_epoch,
    )


def _topics(partitions: Partitions) -> list[TransactionRecord.Topic]:
    return [
        TransactionRecord.Topic(topic=topic, partitions=sorted(some)) for topic, some in partitions.items()
    ]


def _partitions(topics: list[TransactionRecord.Topic]) -> Partitions:
    return {topic.topic: frozenset(topic.partitions) for topic in topics} or NO_PARTITIONS
