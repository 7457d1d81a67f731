"""Input beyond a limit gets a quick refusal that names it, and no client takes unbounded memory."""

import contextlib
import gc
import re
import socket
import struct
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import FunctionType
from urllib.parse import urlsplit

import pytest
from tests.support.clients.amqp_wire import (
    AmqpConnection,
    Disconnected,
    Refused,
    connect,
    content_frames,
    method_frame,
    raw_frame,
)
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

from odradek.testing import BrokerThread

MB = 1024 * 1024
PUBLISH = method_frame(1, "Basic.Publish", routing_key="q")


def header(size, channel=1):
    return raw_frame(2, channel, struct.pack(">HHQH", 60, 0, size, 0))


def nested(depth):
    return {"a": nested(depth - 1)} if depth else {}


def incomplete(channel):
    return (
        method_frame(channel, "Channel.Open")
        + method_frame(channel, "Basic.Publish")
        + header(16 * MB, channel)
    )


@pytest.mark.parametrize(
    ("data", "code", "text"),
    [
        (struct.pack(">BHIx", 3, 1, 2**31), 501, "frame_max is 131072"),
        (PUBLISH[:-1] + b"\0", 501, "does not end"),
        (PUBLISH + header(16 * MB + 1), 406, "max size 16777216"),
        (PUBLISH + header(1) + raw_frame(3, 1, b"12"), 505, "does not continue"),
        (PUBLISH + content_frames(1, b"", headers=nested(32)), 501, "nested 32 deep"),
        (method_frame(1, "Queue.Declare", arguments=nested(100)), 501, "nested 32 deep"),
        (method_frame(1, "Queue.Declare", arguments={"a": "x" * 5000}), 406, "4096 bytes"),
        (method_frame(2048, "Channel.Open"), 530, "channel_max"),
        (b"".join(map(incomplete, range(2, 7))), 506, "incomplete messages"),
    ],
    ids=lambda one: "" if isinstance(one, bytes) else None,
)
def test_a_refusal_names_the_limit(amqp_node, data, code, text):
    with connect(HOST, amqp_node.amqp_port) as client, pytest.raises(Refused, match=text) as refused:
        client.socket.sendall(data)
        client.expect(1, "Basic.Ack")
    assert refused.value.code == code


def test_another_protocol_is_told_this_one(amqp_node):
    with AmqpConnection(HOST, amqp_node.amqp_port) as client, pytest.raises(Disconnected) as end:
        client.socket.sendall(b"AMQP\0\1\0\0")
        client.socket.shutdown(socket.SHUT_WR)
        client._fill(9)
    assert end.value.args == (b"AMQP\0\0\x09\x01",)


@pytest.mark.ci
def test_queues_exchanges_and_bindings_have_limits(start_amqp_node):
    node = start_amqp_node({"odradek.amqp.max.queues": "2", "odradek.amqp.max.bindings": "2"})
    declarations = [
        ("Queue.Declare", "queue", {}, "max.queues is 2"),
        ("Exchange.Declare", "exchange", {}, "max.queues is 2"),
        ("Queue.Bind", "routing_key", {"queue": "a", "exchange": "a"}, "max.bindings is 2"),
    ]
    with connect(HOST, node.amqp_port, (1, 2, 3)) as client:
        for channel, (method, field, fields, text) in enumerate(declarations, 1):
            for name in "aba":
                client.call(channel, method, **fields, **{field: name})
            with pytest.raises(Refused, match=text):
                client.call(channel, method, **fields, **{field: "c"})


@pytest.mark.ci
def test_a_consumer_beyond_the_size_of_a_group_is_refused_and_the_others_keep_their_queue(start_amqp_node):
    node = start_amqp_node({"group.share.max.size": "2", "group.share.max.share.sessions": "1"})
    with connect(HOST, node.amqp_port, (1, 2)) as client:
        for queue in "aab":
            client.call(1, "Queue.Declare", queue=queue, auto_delete=True)
            client.call(1, "Basic.Consume", queue=queue)
        with pytest.raises(Refused, match=r"group\.share\.max\.size"):
            client.call(2, "Basic.Consume", queue="a")
        for queue in "ab":
            client.publish(1, "", queue)
            client.expect(1, "Basic.Deliver")


def memory_of(pid, field):
    return 1024 * int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


@pytest.mark.ci
def test_a_large_message_for_many_queues_is_not_copied_for_all_at_once(start_amqp_node):
    node = start_amqp_node()
    with connect(HOST, node.amqp_port, timeout_s=60) as client:
        for number in range(40):
            client.call(1, "Queue.Declare", queue=f"q{number}")
            client.call(1, "Queue.Bind", queue=f"q{number}", exchange="amq.fanout")
        client.call(1, "Confirm.Select")
        before = {pid: memory_of(pid, "VmRSS") for pid in node.node_pids}
        client.publish(1, "amq.fanout", "", bytes(6 * MB))
        client.expect(1, "Basic.Ack")
    assert max(memory_of(pid, "VmHWM") - size for pid, size in before.items()) < 150 * MB


@pytest.mark.ci
def test_a_client_that_does_not_read_holds_little_and_loses_nothing(start_amqp_node):
    node = start_amqp_node()
    with connect(HOST, node.amqp_port, timeout_s=60) as client, connect(HOST, node.amqp_port) as deaf:
        client.call(1, "Queue.Declare", queue="q")
        deaf.call(1, "Basic.Consume", queue="q", no_ack=True)
        before = node.resident_bytes()
        for _ in range(3000):
            client.publish(1, "", "q", bytes(100_000))
        waiting = client.call(1, "Queue.Declare", queue="q", passive=True)["message_count"]
        deaf.socket.settimeout(2)
        with pytest.raises(TimeoutError):  # the node stops reading, because it cannot return them
            for _ in range(3000):
                deaf.publish(1, "", "nowhere", bytes(100_000), mandatory=True)
        assert waiting > 2800 and node.resident_bytes() - before < 100 * MB
        deaf.socket.settimeout(30)
        assert Counter(deaf.expect(1, "Basic.Deliver", "Basic.Return").name for _ in range(3000))[
            "Basic.Deliver"
        ]


@pytest.mark.ci
def test_publishers_are_blocked_while_memory_is_full_and_a_stalled_one_is_closed(start_amqp_node):
    limits = {"queued.max.request.bytes": str(8 * MB), "socket.request.max.bytes": str(MB)}
    # Each process has its own share of the memory, so both clients must be at one.
    node = start_amqp_node(limits | {"odradek.processes.spread.connections": "false"})
    with connect(HOST, node.amqp_port) as stalled, connect(HOST, node.amqp_port) as client:
        client.call(1, "Queue.Declare", queue="q")
        client.call(1, "Confirm.Select")
        stalled.socket.sendall(PUBLISH + header(16 * MB))
        stalled.call(2, "Channel.Open")
        client.publish(1, "", "q", b"x")
        names = [client.read().name for _ in range(3)]
        assert names == ["Connection.Blocked", "Connection.Unblocked", "Basic.Ack"]
        with pytest.raises((Refused, Disconnected)):
            stalled.expect(1, "Basic.Ack")


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.in_process
def test_temporary_queues_leave_nothing(tmp_path):
    """On a real node. The simulated month checks the same with fewer queues."""

    def come_and_go(number):
        with connect(HOST, port, timeout_s=60) as client:
            queue = client.call(1, "Queue.Declare", exclusive=number % 2 == 0, auto_delete=number % 2 == 1)[
                "queue"
            ]
            client.call(1, "Exchange.Declare", exchange=f"e{number}", exchange_type="topic", auto_delete=True)
            client.call(1, "Queue.Bind", queue=queue, exchange=f"e{number}", routing_key="#")
            client.call(1, "Basic.Consume", queue=queue)
            client.publish(1, f"e{number}", "a", b"x")
            client.expect(1, "Basic.Deliver")
            if number % 4 < 2:
                client.close()

    def objects_after(queues):
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(come_and_go, range(queues)))
        with broker.admin() as admin:
            wait_until(lambda: not (admin.list_groups() or list(tmp_path.glob("*amqp*"))), 60)
        time.sleep(6)  # a request's timeout may keep it that long
        kinds = (one if isinstance(one, FunctionType) else type(one) for one in gc.get_objects())
        return Counter(f"{one.__module__}.{one.__qualname__}" for one in kinds)

    with BrokerThread(data=tmp_path, grpc=True) as broker, contextlib.ExitStack() as stack:
        port = urlsplit(broker.amqp_url).port
        stack.callback(gc.enable)
        gc.disable()  # a node's collector skips old objects, so a cycle would stay
        before = objects_after(20)
        grown = objects_after(10_000) - before
    # Raft's log and the order of requests have limits of their own.
    ours = {name: more for name, more in grown.items() if name.startswith("odradek.") and more > 50}
    assert not [(name, more) for name, more in ours.items() if not name.endswith((".Entry", "._LastChange"))]
