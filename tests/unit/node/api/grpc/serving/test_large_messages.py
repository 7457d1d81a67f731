"""Messages in steps are what protobuf makes of them at once."""

import pytest
from google.protobuf.message import DecodeError

from odradek.common.slices import finish
from odradek.node.api.grpc.serving.large_messages import encode, parse
from odradek.v1.record_service_pb2 import PublishRequest


def large():
    records = [{"value": b"%2000d" % at} for at in range(1100)]
    return PublishRequest(topic="t", records=records, sequence=2**45, producer_name="me")


@pytest.mark.parametrize("unknown", [b"", b"\x7d\x12\x12\x12\x12"], ids=["plain", "fixed32"])
def test_parse(unknown):
    data = (large().SerializeToString() + unknown) * 2
    assert finish(parse(PublishRequest, data)) == PublishRequest.FromString(data)
    assert len(list(parse(PublishRequest, data))) > 100
    with pytest.raises(DecodeError):
        finish(parse(PublishRequest, data[:-100]))


def test_encode():
    assert PublishRequest.FromString(finish(encode(large()))) == large()
    assert len(list(encode(large()))) == 1100
