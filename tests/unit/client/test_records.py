import pytest

from odradek.client.records import ConsumerRecord, Position, QueueMessage
from odradek.v1 import record_pb2


def test_headers_as_text():
    headers = (
        ("twice", b"1"),
        ("twice", b"2"),
        ("null", b"1"),
        ("null", None),
        ("binary", b"a\xff"),
        ("empty", b""),
    )
    record = ConsumerRecord("t", 0, 0, 0, None, None, headers)
    assert record.text_headers == {"twice": "2", "binary": "a\ufffd", "empty": ""}
    assert QueueMessage(*record, delivery_count=1, id=1).text_headers == record.text_headers


def test_an_offset_is_not_negative():
    with pytest.raises(ValueError, match="-1"):
        Position.at(-1)


def test_positions_as_the_api_has_them():
    assert Position.at(0).to_proto().WhichOneof("kind") == "offset"
    assert Position.at_time(7).to_proto().timestamp_ms == 7
    assert Position.earliest().to_proto().edge == record_pb2.EDGE_EARLIEST
    assert Position.latest().to_proto().edge == record_pb2.EDGE_LATEST
