"""Streams under a node that stops or dies, readers that stop reading, and ten thousand that have nothing to read."""

from __future__ import annotations

import asyncio
import gc
import signal
import sys
from collections import Counter
from pathlib import Path

import pytest
from tests.apis import streams
from tests.apis.api import batch_of, values
from tests.apis.inside import SETTINGS, NodeInside, nothing_is_left
from tests.apis.kafka_api import KafkaApi
from tests.apis.streams import GrpcWire, StreamReader, assign, send, subscribe
from tests.support.clients.grpc_carrier import GrpcCarrier
from tests.support.places import ROOT

from odradek.v1 import record_pb2
from odradek.v1 import record_service_pb2 as pb

IDLE_STREAMS = 2_000
FEW_STREAMS = 500
CHANNELS = 100
KIB_PER_STREAM_MAX = 50


class NodeOutside:
    """A node in a process of its own."""

    def __init__(self, process: asyncio.subprocess.Process, kafka: str, grpc: str) -> None:
        self.process = process
        self.kafka_address = kafka
        self.grpc_address = grpc

    @classmethod
    async def start(cls, data: Path) -> NodeOutside:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            str(Path(__file__).with_name("outside.py")),
            str(data),
            *SETTINGS,
            stdout=asyncio.subprocess.PIPE,
            cwd=ROOT,
        )
        assert process.stdout is not None
        kafka, grpc = (await process.stdout.readline()).decode().split()
        return cls(process, kafka, grpc)

    def memory_kib(self) -> int:
        """What is resident and not shared with a file."""
        fields = Path(f"/proc/{self.process.pid}/statm").read_text().split()
        return (int(fields[1]) - int(fields[2])) * 4

    async def end(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process.returncode is None:
            self.process.send_signal(how)
        await self.process.wait()


# -- the node ends


async def test_a_node_that_stops_says_so(tmp_path: Path) -> None:
    """Whatever a stream is doing: waiting for records, for its first request, for a rebalance, for its reader."""
    node = await NodeInside(tmp_path).start()
    api, carrier = node.api("kafka"), GrpcCarrier(node.grpc_address)
    await api.create_topic("t", 2)
    wires = [GrpcWire(carrier) for _ in range(5)]
    await StreamReader.open(wires[0], subscribe("t"))
    member = await StreamReader.open(wires[1], subscribe("t", group="g"))
    await StreamReader.open(wires[2], assign({("t", 0): None}))
    await send(api, "t", 2)
    await member.records(2)
    await member.acknowledge(("t", 0, 0))
    await wires[3].write(subscribe("t", group="g"))
    await member.next("revoking")
    await node.broker.stop()
    for wire in wires[:4]:
        ended = await StreamReader(wire).ending()
        assert ended is not None and (ended.status, ended.reason) == ("UNAVAILABLE", "BROKER_NOT_AVAILABLE")
    silent = await StreamReader(wires[4]).ending()
    assert silent is not None and silent.status in ("UNAVAILABLE", "CANCELLED")
    await nothing_is_left(node)
    await carrier.close()
    await api.close()


@pytest.mark.ci
async def test_a_node_that_is_killed_leaves_no_stream_hanging(tmp_path: Path) -> None:
    node = await NodeOutside.start(tmp_path)
    carrier, api = GrpcCarrier(node.grpc_address), KafkaApi(node.kafka_address)
    await api.create_topic("t")
    readers = [await StreamReader.open(GrpcWire(carrier), subscribe("t", group=group)) for group in ("", "g")]
    await node.end(signal.SIGKILL)
    for reader in readers:
        ended = await reader.ending()
        assert ended is not None and ended.status == "UNAVAILABLE"
    await carrier.close()
    await api.close()


async def test_what_was_acknowledged_outlives_a_node_that_stops(tmp_path: Path) -> None:
    node = await NodeInside(tmp_path).start()
    api, carrier = node.api("kafka"), GrpcCarrier(node.grpc_address)
    await api.create_topic("t")
    await send(api, "t", 10)
    first = subscribe("t", group="g", commit_interval_ms=60_000)
    reader = await StreamReader.open(GrpcWire(carrier), first)
    await reader.records(10)
    await reader.acknowledge(("t", 0, 6))
    await reader.commit({})
    await node.broker.stop()
    assert await reader.ending() is not None
    await carrier.close()
    await api.close()
    node = await NodeInside(tmp_path).start()
    api = node.api("kafka")
    assert await api.committed("g") == {("t", 0): (7, "")}
    await api.close()
    await node.broker.stop()


# -- readers that stop reading


@pytest.mark.long
async def test_a_reader_that_stops_reading_holds_nothing_in_memory(tmp_path: Path) -> None:
    """Twenty of them, each with credit for 90 MB, in a process of their own so that it can be weighed."""
    node = await NodeOutside.start(tmp_path)
    carrier, api = GrpcCarrier(node.grpc_address), KafkaApi(node.kafka_address)
    await api.create_topic("t")
    for _ in range(100):
        assert (await api.produce("t", 0, batch_of(values(*[bytes(10_000)] * 90)))).error == "NONE"
    reader = await StreamReader.open(GrpcWire(carrier), subscribe("t"))
    await reader.records(9_000)
    before = node.memory_kib()
    carriers = [GrpcCarrier(node.grpc_address) for _ in range(20)]
    wires = [GrpcWire(one) for one in carriers]
    for wire in wires:
        await wire.write(subscribe("t"))
        assert (await StreamReader(wire).event()) == "assigned"
    # What a reader that does read gets meanwhile shows that the node has gone on, and had time to read for the others.
    await reader.seek(("t", 0), record_pb2.Position(edge=record_pb2.EDGE_EARLIEST))
    await reader.records(9_000)
    # A message on its way, the next one, and what gRPC has in its windows; of 1.8 GB that they have credit for.
    assert node.memory_kib() - before < 20 * 8 * 1024
    await node.end()
    for one in (*carriers, carrier):
        await one.close()
    await api.close()


# -- streams with nothing to read


async def open_idle(carriers: list[GrpcCarrier], count: int) -> list[GrpcWire]:
    wires: list[GrpcWire] = []

    async def one(at: int) -> GrpcWire:
        wire = GrpcWire(carriers[at % CHANNELS])
        await wire.write(subscribe("t", offset_reset=pb.OFFSET_RESET_LATEST))
        response = await wire.read()
        assert response is not None and response.WhichOneof("event") == "assigned"
        return wire

    for at in range(0, count, 500):
        wires += await asyncio.gather(*(one(each) for each in range(at, at + 500)))
    return wires


@pytest.mark.long
@pytest.mark.timeout(600)
async def test_thousands_of_idle_streams(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They cost little, leave nothing behind, wake up together, and hear of the end."""
    gc.freeze()
    node = await NodeOutside.start(tmp_path)
    carriers = [GrpcCarrier(node.grpc_address) for _ in range(CHANNELS)]
    api = KafkaApi(node.kafka_address)
    await api.create_topic("t")
    await send(api, "t", 1)
    before = node.memory_kib()
    for wire in await open_idle(carriers, FEW_STREAMS):
        wire.cancel()
    once = node.memory_kib()
    # The same again takes the room of those that are gone.
    wires = await open_idle(carriers, FEW_STREAMS)
    assert node.memory_kib() - once < (once - before) / 2
    wires += await open_idle(carriers, IDLE_STREAMS - FEW_STREAMS)
    assert node.memory_kib() - before < IDLE_STREAMS * KIB_PER_STREAM_MAX
    await send(api, "t", 1)
    woken = await asyncio.gather(*(wire.read() for wire in wires))
    assert all(one is not None and one.WhichOneof("event") == "records" for one in woken)
    monkeypatch.setattr(streams, "PATIENCE_S", 120)  # each waits for all the others
    node.process.send_signal(signal.SIGTERM)
    endings = await asyncio.gather(*(StreamReader(wire).ending() for wire in wires))
    assert Counter(one and one.status for one in endings) == {"UNAVAILABLE": IDLE_STREAMS}
    await node.end()
    for carrier in carriers:
        await carrier.close()
    await api.close()
    gc.unfreeze()
