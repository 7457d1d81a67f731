from types import SimpleNamespace

import pytest

from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.requests.context import RequestContext
from odradek.node.requests.coordinator_proxy import CoordinatorProxy, proxy_of
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest, ListGroupsRequest

CLIENT = RequestContext("c", "User:alice", "PLAINTEXT", "h", 1, "c1", "10.0.0.7")


def image_of(*brokers, **state_of_last):
    states = [*({} for _ in brokers[1:]), state_of_last]
    return MetadataImage(
        brokers={n: BrokerImage(n, 1, b"", {}, **state) for n, state in zip(brokers, states)}
    )


def proxies_of(node_id, leaders, call):
    """Brokers 1 and 2. A key is in the shard of its first digit."""
    coordinators = SimpleNamespace(
        reported_leaders=leaders,
        leaders=lambda: leaders,
        shard=lambda key: SimpleNamespace(index=int(key[0])),
    )
    return CoordinatorProxy(SimpleNamespace(node_id=node_id, image=image_of(1, 2)), coordinators, call)


def test_each_controller_has_a_front_among_the_brokers_that_stay():
    assert [proxy_of(image_of(1, 2, 3), one) for one in (2, 101, 102, 103, None)] == [2, 3, 1, 2, None]
    for state in ("fenced", "in_controlled_shutdown"):
        assert proxy_of(image_of(1, 2, **{state: True}), 101) == 1
        assert proxy_of(image_of(1, **{state: True}), 101) is None


async def test_the_keys_of_a_request_go_to_their_own_shards():
    asked = []

    async def call(context, request, deadline, version):
        asked.append((context.principal, context.is_node, request.groups_names))
        return error_response(request, ErrorCode.NONE)

    request = DeleteGroupsRequest(groups_names=["0a", "1b", "0c"])
    response = await proxies_of(1, [101, 102], call).pass_on(CLIENT, request, 2)
    assert asked == [("User:alice", True, ["0a", "0c"]), ("User:alice", True, ["1b"])]
    assert sorted(one.group_id for one in response.results) == ["0a", "0c", "1b"]


@pytest.mark.parametrize(
    ("leaders", "silent", "error"),
    [
        ([101, 102, 103, 1], None, ErrorCode.NONE),
        ([101, 102, 103, 1], 102, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
        ([101, 102, 103, 1, None], None, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
    ],
)
async def test_all_brokers_together_list_each_group_once_or_say_that_some_are_missing(leaders, silent, error):
    async def call(context, request, deadline, to, version):
        response = error_response(request, ErrorCode.REQUEST_TIMED_OUT if to == silent else ErrorCode.NONE)
        response.groups = [response.ListedGroup(group_id=str(to))] if to in leaders else []
        return response

    lists = [await proxies_of(node, leaders, call).pass_on(CLIENT, ListGroupsRequest(), 5) for node in (1, 2)]
    assert sorted(group.group_id for one in lists for group in one.groups) == ["1", "101", "102", "103"]
    assert max(one.error_code for one in lists) == error
