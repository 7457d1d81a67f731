"""ApiCalls over HTTP: the protocol, large messages, memory, and clients that wait or leave."""

import asyncio
import json

import pytest
from tests.support.clients.http_api import PATHS, UNARY
from tests.support.security.secured import basic
from tests.support.waiting import until

from odradek.common.slices import Wait
from odradek.node.api.grpc.records import record_pages
from odradek.node.api.grpc.refusal import StatusError, status_of
from odradek.node.api.http import connection
from odradek.node.api.http.responses import HTTP_STATUS
from odradek.node.api.json_api import protocol, serving
from odradek.node.api.json_api.calls import ApiCalls
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1.topic_service_pb2 import GetTopicRequest

FETCH = {"partitions": [{"topic": "t"}]}
WAIT = json.dumps(FETCH | {"maxWaitMs": 60_000}).encode()


def publishing(value):
    return {"topic": "t", "records": [{"valueText": value.decode()}]}


async def create(api):
    await api.ok("CreateTopic", {"name": "t", "configs": {"max.message.bytes": "20000000"}})
    return api.server._http._open


async def test_what_is_no_call_says_what_to_do(api):
    for answer, status, words in (
        (await api.send("GET", PATHS["ListTopics"]), 405, "use POST"),
        (await api.post("/odradek.v1.TopicService/ListTopic"), 404, "/openapi.json"),
        (await api.post("ListTopics", content_type=None), 415, "application/json"),
        (await api.post("ListTopics", content_encoding="gzip"), 501, "identity"),
        (await api.post("ListTopics", connect_timeout_ms="5s"), 400, "Connect-Timeout-Ms"),
        (await api.post("ListTopics", {"size": 1}), 400, "pageSize"),
        (await api.post("GetTopic", {"name": "none"}), 404, "no topic"),
        (await api.post("/console/login"), 400, "no logins"),
        *[(await api.post(name), 501, "over HTTP, use ") for name in PATHS.keys() - UNARY],
    ):
        assert answer.status == status and words in answer.message, answer.body
    await api.ok("ListTopics", b"", content_type="Application/JSON; charset=utf-8")
    assert {status_of(error) for error in ErrorCode} <= HTTP_STATUS.keys()


async def test_a_request_above_the_limit_of_its_method_is_refused(api):
    for body in {"name": "a" * 300_000}, b" " * 600_000, iter([b" " * 300_000] * 2):
        answer = await api.post("SetUser", body, connection="close")
        assert (answer.status, answer.json["reason"]) == (429, "MESSAGE_TOO_LARGE")
    await until(lambda: not api.node.memory.used_bytes)


async def test_a_refused_client_is_not_asked_for_its_body(start, with_logins):
    api = await start(with_logins)
    for headers, status in ("", b" 401 "), ("origin: http://evil.test\r\n", b" 403 "):
        reader, writer = await api.begin("Publish", b"", 10**7, f"{headers}expect: 100-continue\r\n")
        assert status in await reader.readline() and not api.node.memory.used_bytes
        await reader.read()
        writer.close()


async def test_bodies_wait_for_memory_and_a_stalled_sender_loses_it(api):
    await create(api)
    memory = api.node.memory
    memory.limit_bytes, memory.stall_s = 500_000, 0.2
    _, writer = await api.begin("Publish", b"{", 100_000)
    await until(lambda: memory.used_bytes == 400_000)
    await api.ok("Publish", publishing(b"v" * 75_000))
    assert memory.stalls == 1
    writer.close()


@pytest.mark.ci
async def test_a_response_counts_as_memory_until_its_stalled_reader_is_cut_off(api):
    await create(api)
    await api.ok("Publish", publishing(b"v" * 12_000_000))
    memory = api.node.memory
    memory.limit_bytes, memory.stall_s = 1_000_000, 0.05
    _, writer = await api.begin("Fetch", json.dumps(FETCH).encode())
    await until(lambda: memory.stalls and not memory.used_bytes)
    writer.close()


async def test_a_large_page_without_memory_is_dropped_and_read_again(api, monkeypatch):
    monkeypatch.setattr(
        record_pages, "SMALL_BYTES", 2**30
    )  # like the methods that reserve nothing themselves
    await create(api)
    await api.ok("Publish", publishing(b"v" * 100_000))
    memory = api.node.memory
    other, memory.limit_bytes = MemoryClaim(memory), 300_000
    await other.reserved(200_000, "HTTP response")
    reading = asyncio.create_task(api.ok("ReadRecords", {"topic": "t"}))
    await until(lambda: memory.waiters and memory.used_bytes == 200_000)
    other.release()
    assert [one["valueBytes"] for one in (await reading)["records"]] == [100_000]


async def test_a_publish_beyond_its_limit_of_records_is_refused(api):
    answer = await api.post("Publish", {"topic": "t", "records": [{}] * 10_001})
    assert answer.status == 400 and answer.message.startswith("records: the list has more than 10000")


@pytest.mark.ci
async def test_few_long_bodies_are_converted_at_a_time_and_shorter_ones_pass_them(api, monkeypatch):
    shared, begun, gate = await create(api), [], Wait()

    def to_protobuf(descriptor, body, **_):
        if len(body) == 100_000:
            begun.append(body)
            yield gate
        return b""

    monkeypatch.setattr(serving, "to_protobuf", to_protobuf)
    calls = [await api.begin("ListTopics", b" " * 100_000) for _ in range(6)]
    await until(lambda: shared.api_requests == 6 and len(begun) >= serving._PARSED_AT_ONCE)
    for length in 0, 20_000:
        await api.ok("ListTopics", b" " * length)
    assert len(begun) == serving._PARSED_AT_ONCE
    gate.end()
    assert {await reader.readline() for reader, _ in calls} == {b"HTTP/1.1 200 OK\r\n"}
    for _, writer in calls:
        writer.close()


@pytest.mark.ci
async def test_the_largest_record_of_a_default_topic_fits_even_if_each_byte_is_an_escape(api):
    await api.ok("CreateTopic", {"name": "t"})
    await api.ok("Publish", publishing(bytes(1024 * 1024 - 100)))
    reader, writer = await api.begin("Publish", b"", 22 * 1024 * 1024 + 1)
    assert b" 429 " in await reader.readline()
    writer.close()


async def test_the_lists_of_a_read_wait_for_memory(api):
    memory = api.node.memory
    other, memory.limit_bytes = MemoryClaim(memory), 1_500_000
    await other.reserved(1_000_000, "HTTP lists")
    reading = asyncio.create_task(api.ok("Metadata", {"topics": ["t"] * 2000}))
    await until(lambda: memory.waiters)
    other.release()
    await reading
    await until(lambda: not memory.used_bytes)


async def test_a_body_that_does_not_come_ends_the_connection(api, monkeypatch):
    await create(api)
    monkeypatch.setattr(connection, "REQUEST_S", 0.05)
    reader, writer = await api.begin("Publish", b"{", 100_000)
    assert await reader.read() == b""
    await until(lambda: not api.node.memory.used_bytes)
    writer.close()


async def test_a_call_waits_until_its_deadline_or_until_its_client_leaves(api, monkeypatch):
    shared = await create(api)
    assert (await api.post("Fetch", WAIT, connect_timeout_ms="50")).json["code"] == "deadline_exceeded"
    for limit in "WATCH_S", "RESPONSE_S":
        monkeypatch.setattr(connection, limit, 0.01)
    (reader, staying), (_, leaving) = [await api.begin("Fetch", WAIT) for _ in range(2)]
    await until(lambda: shared.api_requests == 2)
    leaving.close()
    await until(lambda: shared.api_requests == 1)
    await asyncio.sleep(0.05)
    await api.ok("Publish", publishing(b"v"))
    assert b" 200 " in await reader.readline()
    staying.close()


@pytest.mark.ci
async def test_fifty_tabs_are_served_and_no_number_of_them_locks_out_the_health_checks(api, monkeypatch):
    shared = await create(api)
    polls = [await api.begin("Fetch", WAIT) for _ in range(50)]
    idle = [await api.begin("ListTopics", b"{}") for _ in range(250)]
    assert {await reader.readline() for reader, _ in idle} == {b"HTTP/1.1 200 OK\r\n"}
    monkeypatch.setattr(connection, "CONNECTIONS_MAX", 300)
    await until(lambda: len(shared.connections) == 300 and shared.api_requests == 50)
    with monkeypatch.context() as patch:
        patch.setattr(connection, "API_REQUESTS_MAX", 50)
        assert (await api.send("GET", "/healthz/ready")).status == 200
        assert (await api.send("GET", "/metrics")).status == 200
        answer = await api.post("ListTopics", b"")
        assert (answer.status, answer.json["code"]) == (503, "unavailable")
    await api.ok("Publish", publishing(b"v"))
    assert {await reader.readline() for reader, _ in polls} == {b"HTTP/1.1 200 OK\r\n"}
    for _, writer in polls + idle:
        writer.close()


async def test_clients_without_a_login_lock_nobody_out(start, with_logins, monkeypatch):
    monkeypatch.setattr(connection, "CONNECTIONS_MAX", 8)
    monkeypatch.setattr(connection, "API_REQUESTS_MAX", 4)
    api = await start(with_logins)
    root = api.with_headers(authorization=basic("root"))
    shared = await create(root)
    reader, waiting = await api.begin("Fetch", WAIT, headers=f"authorization: {basic('root')}\r\n")
    await until(lambda: shared.api_requests == 1)
    without_body = f"POST {PATHS['ListTopics']} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n"
    for begun in b"", b"GET /", without_body.encode():
        await until(lambda: len(shared.connections) == 1)
        others = [(await asyncio.open_connection("127.0.0.1", api.port))[1] for _ in range(7)]
        for writer in others:
            writer.write(begun)
        await until(lambda: len(shared.connections) == 8)
        assert (await api.send("GET", "/healthz/live")).status == 200
        await root.ok("ListTopics")
        for writer in others:
            writer.close()
    await root.ok("Publish", publishing(b"v"))
    assert b" 200 " in await reader.readline()
    waiting.close()


async def test_a_node_outside_its_cluster_serves_no_call(api, monkeypatch):
    monkeypatch.setattr(api.server, "_is_joined", False)
    answer = await api.post("ListTopics")
    assert answer.status == 503 and "joined" in answer.message
    assert "joined" in (await api.ok("/console/session"))["refusal"]


async def test_a_bug_costs_one_call_and_shows_the_client_nothing(api, monkeypatch, caplog):
    monkeypatch.setattr(protocol, "deadline_of", lambda _: {}["secret"])
    answer = await api.post("ListTopics")
    assert (answer.status, answer.json["code"]) == (500, "internal") and b"secret" not in answer.body
    assert caplog.messages == [f"bug: HTTP request POST {PATHS['ListTopics']} failed"]


async def test_invoke_takes_and_gives_messages(api):
    await create(api)
    invoke, name = ApiCalls(api.node).invoke, PATHS["GetTopic"][1:]
    assert (await invoke(api.node.router.own, name, GetTopicRequest(name="t"), 5)).topic.partition_count == 1
    with pytest.raises(StatusError, match="UNKNOWN_TOPIC"):
        await invoke(api.node.router.own, name, GetTopicRequest(name="none"), 5)
