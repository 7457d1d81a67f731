"""What a node says to a reader, shortly."""

from odradek.v1 import record_service_pb2 as pb


def assigned(*places, generation=1, topic="t", is_incremental=False, topic_id=None):
    """Partitions of a topic with the offset that is read next."""
    response = pb.ConsumeResponse()
    response.assigned.generation = generation
    if topic_id:
        response.assigned.topic_ids[topic] = topic_id
    if is_incremental:
        response.assigned.group_protocol = pb.GROUP_PROTOCOL_CONSUMER
    for partition, offset in places:
        response.assigned.partitions.add(topic=topic, partition=partition, offset=offset)
    return response


def records(partition, offsets, topic="t", high_watermark=1000):
    """Records whose value is their offset in digits."""
    response = pb.ConsumeResponse()
    part = response.records.partitions.add(topic=topic, partition=partition, high_watermark=high_watermark)
    for offset in offsets:
        part.records.add(offset=offset, timestamp_ms=offset, value=b"%d" % offset)
    return response


def revoking(*partitions):
    """Without partitions, as in the classic protocol."""
    named = [{"topic": "t", "partition": partition} for partition in partitions]
    return pb.ConsumeResponse(revoking=pb.Revoking(wait_ms=1000, partitions=named))


def seeked(request_id, partition, offset, topic="t"):
    return pb.ConsumeResponse(
        seeked=pb.Seeked(request_id=request_id, topic=topic, partition=partition, offset=offset)
    )


def reset(partition, offset):
    return pb.ConsumeResponse(reset=pb.Reset(topic="t", partition=partition, offset=offset))


def committed(request_id, *outcomes, topic="t"):
    """Partitions with the reason why they were not committed, or an empty one."""
    response = pb.ConsumeResponse()
    response.committed.request_id = request_id
    for partition, reason in outcomes:
        response.committed.partitions.add(topic=topic, partition=partition, reason=reason)
    return response
