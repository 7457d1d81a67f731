"""Which quota applies, who shares it, and how many clients a node remembers."""

import asyncio
from dataclasses import replace

import pytest
from tests.support.in_process.data_path import CONTEXT
from tests.support.in_process.metered import Node, row

from odradek.node.quotas.buckets import QuotaType
from odradek.proto.kafka.api import ApiKey

LEVELS = [
    {"user": "alice", "client-id": "a"},
    {"user": "alice", "client-id": None},
    {"user": "alice"},
    {"user": None, "client-id": "a"},
    {"user": None, "client-id": None},
    {"user": None},
    {"client-id": "a"},
    {"client-id": None},
]


def client(user="alice", client_id="a"):
    return replace(CONTEXT, principal=f"User:{user}", client_id=client_id)


@pytest.mark.parametrize("first", range(8))
async def test_the_most_specific_level_counts_for_each_quota_alone(first):
    rows = [row(entity, producer_byte_rate=100 + level) for level, entity in enumerate(LEVELS)]
    rows[7] = row(LEVELS[7], producer_byte_rate=107, request_percentage=50)
    buckets = Node(*rows[first:]).quotas.buckets_of(client())
    assert {quota: one.rate for quota, one in buckets.items()} == {
        QuotaType.PRODUCE: 100 + first,
        QuotaType.REQUEST: 0.5,
    }


@pytest.mark.parametrize("entity", LEVELS)
async def test_clients_share_a_quota_if_they_agree_in_the_types_of_its_entity(entity):
    quotas = Node(row(entity, producer_byte_rate=100)).quotas
    assert quotas.charge(client(), QuotaType.PRODUCE, 300) == 2000
    assert bool(quotas.delay_ms(client(user="bob"), QuotaType.PRODUCE)) == ("user" not in entity)
    assert bool(quotas.delay_ms(client(client_id="b"), QuotaType.PRODUCE)) == ("client-id" not in entity)


async def test_a_client_without_an_id_has_the_default_and_a_node_has_none():
    quotas = Node(row({"client-id": None}, producer_byte_rate=1)).quotas
    assert quotas.charge(client(client_id=None), QuotaType.PRODUCE, 2) == 1000
    assert not quotas.charge(replace(client(), is_node=True), QuotaType.PRODUCE, 2)


@pytest.mark.parametrize("is_node", [True, False])
async def test_without_a_handshake_id_only_requests_that_a_client_has_no_use_for_are_exempt(is_node):
    node = Node(controller_listener_names="CONTROLLER")
    node.quotas.is_node = lambda context: is_node

    def exempt(key, listener="PLAINTEXT"):
        return node.quotas.is_exempt(node.routes[key].api, replace(CONTEXT, listener=listener))

    assert not exempt(ApiKey.FETCH) and not exempt(ApiKey.DESCRIBE_QUORUM)
    assert exempt(ApiKey.WRITE_TXN_MARKERS) == exempt(ApiKey.ENVELOPE) == is_node
    assert exempt(ApiKey.DESCRIBE_QUORUM, "CONTROLLER") == is_node


async def test_a_debt_outlives_changes_and_is_paid_at_the_new_rate():
    node = Node(row({"user": "alice"}, producer_byte_rate=100))
    node.quotas.charge(client(), QuotaType.PRODUCE, 900)
    node.set(row({"user": "alice"}, producer_byte_rate=200))
    assert node.quotas.delay_ms(client(), QuotaType.PRODUCE) == 4000


async def test_state_is_bounded_and_keeps_the_clients_that_are_active(monkeypatch):
    monkeypatch.setattr("odradek.node.quotas.buckets.CLIENTS_MAX", 10)
    quotas = Node(row({"client-id": None}, producer_byte_rate=1)).quotas
    for number in range(100):
        quotas.charge(client(client_id=f"{number}"), QuotaType.PRODUCE, 2)
        assert quotas.charge(client(), QuotaType.PRODUCE, 1) == 1000 * number
    assert len(quotas._clients) == len(quotas._shared) == 10


async def test_each_address_has_its_own_rate_and_refused_connections_do_not_count():
    rates = {None: 1, "10.0.0.2": 2, "0:0::0003": 3}
    node = Node(*[row({"ip": ip}, connection_creation_rate=rate) for ip, rate in rates.items()])
    await node.quotas._resolving
    admitted = {"10.0.0.1": 11, "10.0.0.9": 11, "::ffff:10.0.0.2": 22, "::3": 33}
    assert {host: [node.quotas.admit(host) for _ in range(99)].count(0) for host in admitted} == admitted
    node.now_ms += 1000
    assert [node.quotas.admit("10.0.0.1") for _ in range(2)] == [0, 1000]


async def test_a_host_name_stands_for_its_addresses():
    async def getaddrinfo(host, port):
        return [(0, 0, 0, "", ("10.0.0.5", 0))]

    asyncio.get_running_loop().getaddrinfo = getaddrinfo
    node = Node(row({"ip": "billing"}, connection_creation_rate=1), quota_window_num="1")
    await node.quotas._resolving
    assert [node.quotas.admit(host) for host in ["10.0.0.5", "10.0.0.6"] * 2] == [0, 0, 1000, 0]
