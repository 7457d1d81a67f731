"""How much a client that tries ten times its quota delays the requests of others."""

import multiprocessing
import struct
import time
from functools import cache, partial
from typing import NamedTuple

from tests.bench import bystander
from tests.bench.definitions import KAFKA, Line, Load, Scenario
from tests.bench.kafka_load import p50_and_p99
from tests.support.clients import wire
from tests.support.clients.quotas import set_quota
from tests.support.processes.presets import create_topic
from tests.support.processes.servers import HOST

OFFENDER = "offender"
BATCH = wire.record_batch([bytes(1000)] * 16)
WATCHED_S = 2.5


class Offence(NamedTuple):
    """`frame` is sent `per_s` times a second if the broker lets it. A request uses `size` of the quota."""

    limit: float
    frame: bytes
    per_s: float
    size: float


@cache
def offences(server):
    """By quota. Makes the topics that they need."""
    written, read = create_topic(server), create_topic(server, 50)
    produce = wire.request(wire.PRODUCE, 3, 0, wire.produce_body({written: [0]}, BATCH, acks=1), OFFENDER)
    fetch = wire.request(wire.FETCH, 4, 0, wire.fetch_body(read, 0, 0), OFFENDER)
    partitions = wire.array([struct.pack(">iq", index, wire.LATEST) for index in range(50)])
    body = struct.pack(">ib", -1, 0) + wire.array([wire.string(read) + partitions])
    list_offsets = wire.request(wire.LIST_OFFSETS, 2, 0, body, OFFENDER)
    with server.connect() as connection:
        wire.create_topics(connection, {bystander.TOPIC: 1})
        for _ in range(64):
            wire.produce(connection, {read: [0]}, BATCH)
        for _ in range(2):  # the first pass warms a JVM up
            began = server.cpu_seconds()
            for _ in range(3000):
                connection.send(list_offsets)
                connection.receive()
        percent = 100 * (server.cpu_seconds() - began) / 3000
    return {
        "producer_byte_rate": Offence(1e6, produce, 1e7 / len(produce), len(produce)),
        "consumer_byte_rate": Offence(1e6, fetch, 1e7 / 2**20, 0),
        "request_percentage": Offence(2, list_offsets, 20 / percent, percent),
    }


def _offend(port, offence, ready, used):
    """Ignores the throttle time, so that the broker has to enforce it."""
    connection, due = wire.Connection(HOST, port, 60), time.monotonic()
    ready.set()
    while True:
        connection.send(offence.frame)
        size = len(connection.receive())
        used.value += offence.size or size
        due += (1 if offence.size else size / 2**20) / offence.per_s
        due = max(due, time.monotonic() - 0.1)  # it does not make up for its pauses
        time.sleep(max(0, due - time.monotonic()))


def _watch(stage):
    """The p99 in ms of the Produce and ApiVersions requests of others."""
    with bystander.Bystander(stage.server) as others:
        time.sleep(WATCHED_S * stage.scale)
    return [p50_and_p99(ms)[1] for ms in (others.produce_ms, others.api_versions_ms)]


def _turn(stage, quota):
    """In its first second the offender spends what it has saved, which counts in its rate."""
    offence, alone = offences(stage.server)[quota], _watch(stage)
    set_quota(stage.server, {"client-id": OFFENDER}, quota, offence.limit)
    spawn = multiprocessing.get_context("spawn")
    ready, used = spawn.Event(), spawn.RawValue("d")
    process = spawn.Process(target=_offend, args=(stage.server.port, offence, ready, used), daemon=True)
    process.start()
    assert ready.wait(30), "the offender did not connect"
    began = time.monotonic()
    time.sleep(1)
    beside = _watch(stage)
    assert process.is_alive(), "the offender failed"
    rate = used.value / (time.monotonic() - began) / offence.limit
    process.kill()  # it may be in a long pause
    process.join()
    set_quota(stage.server, {"client-id": OFFENDER}, quota, None)
    return beside[0] / alone[0], beside[1] / alone[1], rate


def _load(quota):
    lines = (
        Line(f"`{quota}`: others' p99 of Produce", "× alone", bound=1.2),
        Line("Their p99 of ApiVersions", "× alone", bound=1.2),
        Line("The offender's rate", "× quota"),
    )
    return Load(f"quotas-{quota.partition('_')[0]}", partial(_turn, quota=quota), lines, [KAFKA])


SCENARIO = Scenario(
    "Quotas", [*map(_load, ("producer_byte_rate", "consumer_byte_rate", "request_percentage"))]
)
