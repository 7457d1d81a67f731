"""Connections whose small Produce requests take the shortcut, and what ends that."""

import asyncio
import weakref
from random import Random

import pytest
from tests.support.garbage import left_in_cycles
from tests.support.in_process.data_path import at, batch, fetch_request, produce_request
from tests.support.in_process.metered import Node, row

from odradek.common.durations import SUM
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.net.connection import KafkaConnection
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log_config import LogConfig


def produce(records=None, index=0, **fields):
    return produce_request([("t", index, records or batch())], **fields)


def results(client):
    answers = [response.responses[0].partition_responses[0] for response in client.responses]
    return [ErrorCode(one.error_code).name if one.error_code else one.base_offset for one in answers]


@pytest.fixture
async def node():
    return Node()


@pytest.fixture
async def client(node):
    """Its first two requests have opened the partition and the shortcut."""
    client = node.connect()
    for _ in range(2):
        client.send(produce())
        await node.pass_time()
    assert client.connection.shortcut is not None
    return client


async def test_requests_pass_no_session_and_share_one_write(node, client, monkeypatch):
    monkeypatch.delattr(KafkaSession, "receive")
    writes, write = [], client.write
    client.write = lambda data: writes.append(data) or write(data)
    before = node.listener.bytes_out
    client.send(produce(), produce(acks=-1), produce())
    client.send(produce())
    assert not writes
    await node.pass_time()
    assert results(client) == [0, 1, 2, 3, 4, 5] and len(writes) == 1
    assert node.listener.bytes_out - before == len(writes[0])
    assert sum(node.routes[0].durations[:SUM]) == 6


async def test_another_request_waits_for_them_and_sees_their_records(node, client):
    client.send(produce(), fetch_request([at(2)]), produce())
    await node.pass_time()
    produced, fetched, _ = client.responses[2:]
    assert produced.responses[0].partition_responses[0].base_offset == 2
    assert fetched.responses[0].partitions[0].high_watermark == 3


async def test_a_new_quota_applies_to_the_next_request(node, client):
    node.set(row({"client-id": "c"}, producer_byte_rate=1))
    client.send(produce())
    await node.pass_time()
    assert client.throttles[-1] > 0


async def test_a_half_closed_client_gets_its_responses_and_then_the_end(node, client):
    client.send(produce())
    assert client.connection.eof_received()
    await node.pass_time()
    assert results(client) == [0, 1, 2] and client.is_closed


async def test_the_records_of_a_client_that_has_left_are_appended(node, client):
    client.send(produce(acks=0))
    client.close()
    client.connection.connection_lost(None)
    await node.pass_time()
    assert node.world.partition().log.log_end_offset == 3 and len(client.responses) == 2


@pytest.mark.ci
@pytest.mark.parametrize("version", [12, 9])
async def test_a_session_needs_no_garbage_collector_whatever_versions_it_has_served(node, client, version):
    session = weakref.ref(client.connection._handler)
    with left_in_cycles():
        client.send(produce(), version=version)
        await node.pass_time()
        client.close()
        await node.pass_time()
        assert session() is None


@pytest.mark.parametrize(("flush_messages", "count"), [(1000, 1), (1, 129)])
async def test_a_stop_waits_for_the_responses_of_all_requests_that_were_taken(
    node, client, flush_messages, count
):
    """A run that needs no sync is answered in a later turn. The 129th request is held until others are answered."""
    world, loop = node.world, asyncio.get_running_loop()
    world.partition().log.update_config(LogConfig(flush_messages=flush_messages))
    for _ in range(count):
        client.send(produce())
    node.listener.stop_reading()
    world.node.produce_runs._call_soon = loop.call_soon

    async def stop_and_close():
        await world.node.produce_runs.drain()
        node.listener.close_connections()

    stop = loop.create_task(stop_and_close())
    while not stop.done():
        await asyncio.sleep(0)
        world.flusher.step()
    assert results(client) == list(range(2 + count))


async def test_an_error_without_acks_closes_the_connection(node, client):
    node.world.lease.held = False
    client.send(produce(acks=0))
    await node.pass_time()
    assert not client.is_closed
    node.world.replicas.acknowledgements.on_lease_renewed()  # the controller has fenced the broker
    await node.pass_time()
    assert client.is_closed


async def test_requests_wait_in_order_for_a_lease_that_lapses_before_their_append(node, client):
    client.send(produce(), produce())
    node.world.lease.held = False
    await node.pass_time()
    client.send(produce())
    await node.pass_time()
    assert node.world.partition().log.log_end_offset == 2
    node.world.lease.held = True
    node.world.replicas.acknowledgements.on_lease_renewed()
    client.send(produce())
    for _ in range(3):
        await node.pass_time()
    assert results(client) == [0, 1, 2, 3, 4, 5]


async def test_a_client_that_does_not_read_is_not_read(node, client):
    client.connection.pause_writing()
    assert not client.is_read and client.connection.shortcut is None


async def test_the_unanswered_requests_of_a_connection_are_limited(node, client):
    for _ in range(200):
        client.send(produce())
        node.world.turn()
    assert node.world.partition().log.log_end_offset == 2 + 128
    for _ in range(3):
        await node.pass_time()
    assert results(client) == list(range(202))


@pytest.mark.ci
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.ci) for seed in (1, 2))])
async def test_any_cuts_of_any_requests_give_the_responses_of_a_node_without_the_shortcut(seed, monkeypatch):
    async def run():
        random, node = Random(seed), Node()
        client, broken = node.connect(), batch()
        broken[-2] ^= 1
        odd = [produce(broken), produce(batch(1, bytes(40_000))), produce(batch(codec=3)), produce(index=7)]
        odd += [produce(acks=0), produce(acks=1), fetch_request([at(0, 1, "led")])]
        for _ in range(150):
            requests = [
                random.choice([produce(), produce(index=1)] * 20 + odd) for _ in range(random.randint(1, 4))
            ]
            client.is_read, was_read = False, client.is_read
            client.send(*requests)
            client.is_read = was_read
            cut = random.choice([len(client.unread)] * 4 + [random.randrange(len(client.unread))])
            client.unread, rest = client.unread[:cut], client.unread[cut:]
            client.send()
            shortcuts.append(client.connection.shortcut is not None)
            client.unread += rest
            if random.random() < 0.5:
                await node.pass_time()
        client.send()
        for _ in range(30):
            await node.pass_time()
        assert not client.unread and not node.listener.memory.used_bytes
        return client.responses

    shortcuts = []
    direct = await run()
    assert sum(shortcuts) > 40
    monkeypatch.setattr(KafkaConnection, "_offer_shortcut", lambda self: None)
    assert direct == await run()
