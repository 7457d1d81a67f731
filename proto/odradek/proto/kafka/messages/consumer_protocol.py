"""Derived from kafka-clients-4.4.0: the Kafka messages for ConsumerProtocolSubscription, ConsumerProtocolAssignment.

Written by `proto/tools/derive_messages.py` in the notation of `schema`. Do not edit.
"""

from __future__ import annotations

from odradek.proto.kafka.schema import (
    Message,
    Struct,
    array,
    int32,
    octets,
    string,
)


class ConsumerProtocolSubscription(Message, versions="0-3"):
    topics: list[str] = array(string, "0+")
    user_data: bytes | None = octets("0+", nullable="0+", default=None)
    owned_partitions: list[ConsumerProtocolSubscription.TopicPartition] = array("TopicPartition", "1+")
    generation_id: int = int32("2+", default=-1)
    rack_id: str | None = string("3+", nullable="3+", default=None)

    class TopicPartition(Struct):
        topic: str = string("1+")
        partitions: list[int] = array(int32, "1+")


class ConsumerProtocolAssignment(Message, versions="0-3"):
    assigned_partitions: list[ConsumerProtocolAssignment.TopicPartition] = array("TopicPartition", "0+")
    user_data: bytes | None = octets("0+", nullable="0+", default=None)

    class TopicPartition(Struct):
        topic: str = string("0+")
        partitions: list[int] = array(int32, "0+")
