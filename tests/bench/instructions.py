"""`make bench SUITE=instructions`: how many instructions a node executes for one small request. Needs valgrind.

A whole node runs in a process under callgrind, with real files and its real group commit. Only the sockets are
replaced: a request is counted from its bytes in the receive buffer until its answer is written to the transport. The
counts are of user space, include this driver, and hardly depend on the machine's load.

Each load runs for two lengths. The difference of the counts leaves out what it costs to begin and to end.
"""

import argparse
import asyncio
import gc
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import uvloop

from odradek.node.config import load_config
from odradek.node.net.connection import KafkaConnection
from odradek.node.server.server import Server
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import Record, build_batch

CONNECTIONS = 50
PARTITIONS = 6
LENGTHS = (5, 2, 12)
"""Rounds to warm up, of the short run and of the long run. In a round each connection sends one request."""
ROUNDS = sum(LENGTHS)
LOADS = ("Produce, one record", "Produce, one record, idempotent", "Fetch, one record", "Heartbeat")


class Round:
    """Counts the answers that are missing."""

    missing = 0
    done = None

    async def run(self, requests):
        self.missing, self.done = len(requests), asyncio.get_running_loop().create_future()
        for connection, frame, size in requests:
            connection.get_buffer(-1)[:size] = frame
            connection.buffer_updated(size)
        await (asyncio.sleep(0) if self.done.done() else self.done)  # a round is at least one turn


class Client(asyncio.Transport):
    """The transport of one connection of the node."""

    def __init__(self, listener, round_):
        super().__init__({"peername": ("127.0.0.1", 1), "sockname": ("127.0.0.1", listener.port)})
        self.round = round_
        self.connection = KafkaConnection(listener)
        self.connection.connection_made(self)

    def write(self, data):
        self.written = data
        round_ = self.round
        round_.missing -= 1
        if not round_.missing:
            round_.done.set_result(None)

    def is_closing(self):
        return False

    def get_write_buffer_size(self):
        return 0

    def _ignore(self, high=None):
        """There is no socket to control."""

    pause_reading = resume_reading = set_write_buffer_limits = close = _ignore

    def prepare(self, request, version):
        self.api = request.INFO.key, version
        frame = b"".join(encode_request_frame(RequestHeader(*self.api, 1000, "bench"), request))
        return self.connection, frame, len(frame)

    def last_answer(self):
        frame = bytes(self.written)[4:]
        key, version = self.api
        return decode(response_class(key), version, frame, decode_response_header(frame, key, version)[1])

    async def ask(self, request, version):
        await self.round.run([self.prepare(request, version)])
        return self.last_answer()


async def count(clients, request_of, version):
    """Send `request_of(number of the client, number of the round)`. Returns the last answers."""
    rounds = [
        [client.prepare(request_of(number, turn), version) for number, client in enumerate(clients)]
        for turn in range(ROUNDS)
    ]
    remaining = iter(rounds)
    for length in LENGTHS:
        for _ in range(length):
            await clients[0].round.run(next(remaining))
        os.getloadavg()  # callgrind writes its count when this function is called
    return [client.last_answer() for client in clients]


async def produce(clients, topic_id, *, is_idempotent):
    def request_of(number, turn):
        producer = {"producer_id": number, "producer_epoch": 0, "base_sequence": turn}
        record = Record(0, int(time.time() * 1000), None, bytes(100))
        batch = build_batch([record], **(producer if is_idempotent else {}))
        data = ProduceRequest.PartitionProduceData(index=number % PARTITIONS, records=batch)
        topic = ProduceRequest.TopicProduceData(name="bench", topic_id=topic_id, partition_data=[data])
        return ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=[topic])

    # The defaults of the Java client and of librdkafka.
    answers = await count(clients, request_of, 13 if is_idempotent else 10)
    partitions = [answer.responses[0].partition_responses[0] for answer in answers]
    assert all(one.error_code == 0 and one.base_offset >= ROUNDS for one in partitions), partitions
    return {one.index: one.base_offset for one in partitions}


async def fetch(clients, topic_id, last_offsets):
    sessions = [0] * len(clients)

    def request_of(number, turn):
        index = number % PARTITIONS
        asked = FetchRequest.FetchPartition(
            partition=index, fetch_offset=last_offsets[index], partition_max_bytes=1 << 20
        )
        topics = [FetchRequest.FetchTopic(topic_id=topic_id, partitions=[asked])]
        return FetchRequest(
            max_wait_ms=500, min_bytes=1, session_id=sessions[number], session_epoch=turn + 1, topics=topics
        )

    for number, client in enumerate(clients):
        sessions[number] = (await client.ask(request_of(number, -1), 16)).session_id
    answers = await count(clients, request_of, 16)
    assert all(100 < len(answer.responses[0].partitions[0].records) < 200 for answer in answers), answers


async def heartbeat(clients):
    join = request_class(ApiKey.JOIN_GROUP)
    protocols = [join.JoinGroupRequestProtocol(name="range", metadata=b"")]
    request = join(group_id="bench", session_timeout_ms=600_000, protocol_type="bench", protocols=protocols)
    joined = await clients[0].ask(request, 0)
    member = {"group_id": "bench", "generation_id": joined.generation_id, "member_id": joined.member_id}
    await clients[0].ask(request_class(ApiKey.SYNC_GROUP)(**member), 0)
    answers = await count(clients, lambda *_: request_class(ApiKey.HEARTBEAT)(**member), 4)
    assert all(answer.error_code == 0 for answer in answers), answers


def start_counting():
    """Imports and the node's start run uncounted, which is much faster."""
    if "vgpreload" in os.environ.get("LD_PRELOAD", ""):
        command = ["vgdb", f"--pid={os.getpid()}", "--max-invoke-ms=0", "instrumentation", "on"]
        switch = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        while switch.poll() is None:
            pass  # valgrind reads commands only while its program computes
        assert switch.returncode == 0, f"{command} failed"


async def run_loads(folder):
    settings = ["group.initial.rebalance.delay.ms=0", "odradek.grpc.listener="]
    broker = Server(load_config(assignments=settings, data=folder, listen="127.0.0.1:0").config)
    await broker.start()
    round_ = Round()
    clients = [Client(broker._listeners[0], round_) for _ in range(CONNECTIONS)]
    create = request_class(ApiKey.CREATE_TOPICS)
    topic = create.CreatableTopic(name="bench", num_partitions=PARTITIONS, replication_factor=1)
    topic_id = (await clients[0].ask(create(topics=[topic], timeout_ms=60_000), 7)).topics[0].topic_id
    gc.disable()  # as in a node, whose passes depend on time
    start_counting()
    await produce(clients, topic_id, is_idempotent=False)
    await fetch(clients, topic_id, await produce(clients, topic_id, is_idempotent=True))
    await heartbeat(clients)
    await broker.stop()


def main():
    parser = argparse.ArgumentParser(description="Count the instructions of small requests.")
    parser.add_argument(
        "--python", default=sys.executable, help="of the checkout to measure; default: this one"
    )
    parser.add_argument("--run", metavar="FOLDER", help="only run the loads, for example under a profiler")
    options = parser.parse_args()
    if options.run:
        uvloop.run(run_loads(options.run))
        return
    if shutil.which("valgrind") is None:
        sys.exit("valgrind is not on the PATH: install it, for example with `apt-get install valgrind`")
    with tempfile.TemporaryDirectory() as folder:
        command = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--dump-before=getloadavg"]
        command += [
            f"--callgrind-out-file={folder}/count",
            options.python,
            "-P",
            __file__,
            "--run",
            f"{folder}/data",
        ]
        subprocess.run(command, check=True, env=os.environ | {"PYTHONHASHSEED": "0"})
        dumps = sorted(Path(folder).glob("count.*"), key=lambda path: int(path.suffix[1:]))
        counts = [int(re.search(r"^totals: (\d+)", path.read_text(), re.MULTILINE)[1]) for path in dumps]
    requests = (LENGTHS[2] - LENGTHS[1]) * CONNECTIONS
    sys.stdout.write(
        f"instructions per request, {CONNECTIONS} connections, {PARTITIONS} partitions, acks=all\n"
    )
    for load, short, long in zip(LOADS, counts[1::3], counts[2::3], strict=True):
        sys.stdout.write(f"{load:34}{round((long - short) // requests, -2):>9,}\n")


if __name__ == "__main__":
    main()
