"""Refuses more partitions for a compacted topic that has records.

Most keys would map to another partition. Compaction works within one partition, so their new values and tombstones
would never replace the old values. Kafka's CreatePartitions does not pass here, because its clients expect no refusal.
"""

from __future__ import annotations

from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.calls.leader_offsets import list_offsets
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import CreatePartitionsRequest
from odradek.proto.kafka.timestamps import EARLIEST, LATEST


async def check_growth(call: ClientCall, asked: CreatePartitionsRequest.CreatePartitionsTopic) -> None:
    """Raise CallError if the topic is compacted and has records, or if its leaders cannot tell."""
    await call.ports.current()
    name = asked.name
    topic = call.ports.image().topic(name)
    if topic is None or not call.ports.log_config(name).is_compacted:
        return
    # The controller's refusals come first, so that a client without permission learns nothing about the topic.
    trial = CreatePartitionsRequest(topics=[asked], timeout_ms=call.timeout_ms(), validate_only=True)
    (tried,) = (await call.send(trial)).results
    check(tried.error_code, tried.error_message, topic=name)
    partitions = [(name, index) for index in range(len(topic.partitions))]
    starts = await list_offsets(call, partitions, EARLIEST)
    ends = await list_offsets(call, partitions, LATEST)
    if any(starts[key].offset < ends[key].offset for key in partitions):
        raise CallError(
            ErrorCode.POLICY_VIOLATION,
            f"topic '{name}' is compacted and has records: with more partitions, new values and tombstones would miss"
            f" the old records of their keys. Copy the records to a new topic:"
            f" `odradek topic create NEW -p {asked.count} -c cleanup.policy=compact`, then"
            f" `odradek consume {name} -e -f json | odradek produce NEW -f json --partitioner murmur2`",
            topic=name,
        )
