"""Translates what a cluster remembers for queues to and from a backup's `QueueNotes`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.common.slices import Steps
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import check
from odradek.node.metadata.awaited_topics import awaited_topics
from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardResponse,
    RestoreMetadataRequest,
    RestoreShareGroupRequest,
)
from odradek.v1 import backup_service_pb2 as pb


def add_queue_notes(
    notes: pb.QueueNotes, image: MetadataImage, shards: Iterable[ExportShardResponse]
) -> Steps[None]:
    for queue in (queue for shard in shards for queue in shard.deleted_queues):
        added = notes.deleted_queues.add(group_id=queue.group_id)
        for one in queue.offsets:
            if topic := image.topics_by_id.get(one.topic_id):
                added.partitions.add(topic=topic.name, partition=one.partition, offset=one.offset)
            yield
    for awaited in awaited_topics(image):
        notes.awaited_topics.add(topic=awaited.topic, queue=awaited.queue, configs=awaited.configs)
        yield


async def store_queue_notes(own: GrpcCall, notes: pb.QueueNotes) -> None:
    """Send the notes to the controller and the coordinators. Raises StatusError."""
    asked = RestoreMetadataRequest(
        awaited_topics=[_note(one.topic, one.configs, one.queue) for one in notes.awaited_topics]
    )
    response = await own.send(asked)
    check(response.error_code, response.error_message)
    await own.node.current()
    for queue in notes.deleted_queues:
        offsets = {(one.topic, one.partition): max(one.offset, 0) for one in queue.partitions}
        request = RestoreShareGroupRequest(group_id=queue.group_id)
        for topic in filter(None, map(own.node.image.topic, sorted({name for name, _ in offsets}))):
            ends = [offsets.get((topic.name, index), 0) for index in range(len(topic.partitions))]
            request.ends.append(request.End(topic_id=topic.topic_id, offsets=ends))
        if request.ends:
            restored = await own.send(request)
            check(restored.error_code, restored.error_message, group_id=queue.group_id)


def _note(topic: str, configs: Mapping[str, str], queue: str) -> RestoreMetadataRequest.Note:
    names = sorted(configs)
    return RestoreMetadataRequest.Note(
        topic=topic, queue=queue, names=names, values=[configs[one] for one in names]
    )
