from tests.unit.client.responses import assigned, records

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.partition import UNKNOWN, FetchBuffer, TopicPartitionState
from odradek.client.consumer.state import ConsumerState
from odradek.client.records import ConsumerRecord, Position, TopicPartition
from odradek.v1 import record_pb2
from odradek.v1 import record_service_pb2 as pb

TP = TopicPartition("t", 0)


def arrived(*offsets, partition=0):
    return records(partition, offsets).records.partitions[0]


def taken(buffer):
    found = []
    while (one := buffer.take(2)) is not None:
        found += [record.offset for record in one[1]]
    return found


def test_what_was_there_already_is_dropped():
    buffer, progress = FetchBuffer(), TopicPartitionState(TP, 0)
    buffer.add(progress, arrived(0, 1, 2))
    assert buffer.add(progress, arrived(1, 2)) == 2
    assert buffer.add(progress, arrived(2, 3)) == 1
    assert taken(buffer) == [0, 1, 2, 3]


def test_an_unknown_position_is_that_of_the_first_record():
    buffer, progress = FetchBuffer(), TopicPartitionState(TP, UNKNOWN)
    assert progress.resume_position is None
    buffer.add(progress, arrived(40))
    assert progress.position == 40


def test_where_a_seek_leads_is_where_it_is_read_on():
    progress = TopicPartitionState(TP, 3)
    assert progress.resume_position == Position.at(3)
    progress.seek = 1, Position.latest()
    assert progress.resume_position == Position.latest()


def test_absent_is_not_empty():
    raw = record_pb2.ConsumedRecord(offset=4, timestamp_ms=-1, key=b"")
    raw.headers.add(key="a", value=b"")
    raw.headers.add(key="b")
    buffer = FetchBuffer()
    buffer.add(TopicPartitionState(TP, 0), pb.PartitionRecords(records=[raw]))
    assert buffer.peek(5) == [ConsumerRecord("t", 0, 4, -1, b"", None, (("a", b""), ("b", None)))]


def test_a_place_that_is_gone_is_replaced_by_the_nodes_word():
    state = ConsumerState(ConsumerConfig(topics=("t",)))
    state.on_response(assigned((0, 100)))
    state.on_response(pb.ConsumeResponse(reset=pb.Reset(topic="t", partition=0, offset=7)))
    assert state.progress(TopicPartition("t", 0)).position == 7
    state.on_response(records(0, [7, 8]))
    state.on_response(pb.ConsumeResponse(reset=pb.Reset(topic="t", partition=0, offset=50)))
    state.on_response(records(0, [50]))
    found = [record for _ in range(3) for record in state.take()]
    assert [record.offset for record in found] == [7, 8, 50], "what waits comes first"
