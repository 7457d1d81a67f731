import pytest

from odradek.common.slices import finish
from odradek.node.requests.envelope import unwrap_response, wrap_response
from odradek.proto.kafka.messages.controller import EnvelopeRequest


@pytest.mark.parametrize("length", [2**19, 2**19 + 1])
def test_a_long_response_is_deflated_only_for_a_broker_that_accepts_it(length):
    data = (b"retention.ms" * length)[:length]
    assert finish(wrap_response(EnvelopeRequest(), data)).response_data == data
    response = finish(wrap_response(EnvelopeRequest(accepts_deflated=True), data))
    assert len(response.response_data) < length / 50
    assert finish(unwrap_response(response)) == data
    response.response_data = response.response_data[:-1]
    with pytest.raises(ConnectionError):
        finish(unwrap_response(response))
