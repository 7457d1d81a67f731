"""How the compiled encoders are written: what every message costs is decided by these shapes."""

from odradek.proto.kafka.codec import decode, encode, encode_to_bytes
from odradek.proto.kafka.encoder import compile_encoder
from odradek.proto.kafka.messages.classic_group import HeartbeatResponse
from odradek.proto.kafka.messages.coordinator import FindCoordinatorResponse
from odradek.proto.kafka.messages.list_offsets import ListOffsetsResponse


def test_a_version_is_compiled_once():
    encode(HeartbeatResponse(), 4)
    compiled = HeartbeatResponse.ENCODERS[4]
    encode(HeartbeatResponse(), 4)
    assert HeartbeatResponse.ENCODERS[4] is compiled


def test_fields_of_fixed_size_are_packed_together_with_the_closing_tag_section():
    calls = compile_encoder(HeartbeatResponse, 4).__code__.co_names
    assert sum(name.startswith("p") and name[1:].isdigit() for name in calls) == 1


def test_small_pieces_are_joined_into_one_buffer():
    partitions = [ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=n) for n in range(50)]
    topic = ListOffsetsResponse.ListOffsetsTopicResponse(name="t", partitions=partitions)
    assert len(encode(ListOffsetsResponse(topics=[topic]), 6)) == 1


def test_an_error_message_that_quotes_a_long_name_is_cut_to_fit():
    encoded = encode_to_bytes(FindCoordinatorResponse(error_message="🦉" * 20_000), 1)
    assert decode(FindCoordinatorResponse, 1, encoded).error_message == "🦉" * 8191
