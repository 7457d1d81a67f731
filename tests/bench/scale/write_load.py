"""Writes of one record to random partitions, with 50 requests in flight at each broker.

The load fails if a request is refused. It encodes each request once and reads only the error code of a response,
because the client would otherwise take more time than the nodes.
"""

import asyncio
from random import Random
from typing import Any, NamedTuple

from tests.bench.scale.meter import Meter, Span
from tests.bench.scale.rig import Rig, attach, connect
from tests.bench.scale.topics import Partition, Placement, check_produced, create_topics, produce_fields
from tests.support.clients.kafka_messages import build

from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame

_WARM_UP, _MEASURED = 8_000, 30_000
_IN_FLIGHT = 50
_VERSION = 7
_SIZE_BYTES = 4
_ERROR_CODE = slice(-30, -28)
"""Its place in a response for one partition, which ends with two offsets and two times."""


class Writes(NamedTuple):
    span: Span
    placement: Placement


class _Writer(asyncio.Protocol):
    """A connection that sends a new request for each response."""

    def __init__(self, frames: list[bytes], meter: Meter, random: Random) -> None:
        self.finished = asyncio.Event()
        self._frames = frames
        self._meter = meter
        self._random = random
        self._received = b""
        self._in_flight = 0

    def send(self, count: int) -> None:
        self._in_flight += count
        self._transport.write(b"".join(self._random.choices(self._frames, k=count)))

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        data = self._received + data
        count = 0
        while len(data) >= (end := _SIZE_BYTES + int.from_bytes(data[:_SIZE_BYTES])):
            error = int.from_bytes(data[:end][_ERROR_CODE])
            assert not error, f"Produce has answered error {error}"
            data = data[end:]
            count += 1
        self._received = data
        self._in_flight -= count
        self._meter.add(count)
        if not self._meter.is_over:
            self.send(count)
        elif not self._in_flight:
            self._transport.close()
            self.finished.set()


async def _prepare_frames(rig: Rig, broker: int, partitions: list[Partition]) -> list[bytes]:
    """Returns a request for each partition. It sends each once, because a first write creates files."""
    requests = [build(request_class(ApiKey.PRODUCE), produce_fields(rig, one)) for one in partitions]
    wire = await connect(rig.brokers[broker])
    for response in await asyncio.gather(*(wire.send(one, _VERSION) for one in requests)):
        check_produced(response)
    wire.close()
    header = RequestHeader(ApiKey.PRODUCE, _VERSION, 1, "scale")
    return [b"".join(encode_request_frame(header, one)) for one in requests]


async def small_writes(rig: Rig, connections: int) -> Writes:
    """So many connections share the requests to one broker."""
    placement = await create_topics(rig)
    meter, random = Meter(rig, _WARM_UP, _MEASURED), Random(rig.seed)
    writers = []
    for broker, address in rig.brokers.items():
        frames = await _prepare_frames(
            rig, broker, [one for one in placement.partitions if one.leader == broker]
        )
        for _ in range(connections):
            writer = await attach(_Writer(frames, meter, random), address)
            writers.append(writer)

    for writer in writers:
        writer.send(_IN_FLIGHT // connections)
    await asyncio.gather(*(writer.finished.wait() for writer in writers))
    return Writes(meter.span, placement)
