"""The lag that the client makes of the answers of a node before 0.4.0."""

import pytest

from odradek.client.admin import Admin
from odradek.client.errors import OdradekError, from_status
from odradek.client.lag import Lag
from odradek.v1 import group_service_pb2 as pb


async def test_an_earlier_node_tells_the_lag_of_named_groups():
    async def call(method, request):
        if method.name.endswith("Lags"):
            raise from_status("UNIMPLEMENTED", "", "Method not found!")
        known = pb.GroupOffset(topic="t", offset=5, high_watermark=9, lag_ms=7)
        return pb.ListGroupOffsetsResponse(offsets=[known, pb.GroupOffset(topic="u", high_watermark=-1)])

    (group,) = [one async for one in Admin(call).list_group_lags("g")]
    assert group.lag == Lag(4, 0, 1, 7, 7)
    assert [(one.topic, one.partitions[0].high_watermark) for one in group.topics] == [("t", 9), ("u", None)]
    with pytest.raises(OdradekError, match="not found"):
        await anext(Admin(call).list_group_lags())
