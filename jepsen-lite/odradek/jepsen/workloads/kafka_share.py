"""The clients of `share` in a worker process. Each has a thread, and blocking connections of its own."""

from __future__ import annotations

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from random import Random
from typing import Any, Final

from odradek.jepsen.db.odradek import INTERNAL, KAFKA_PORTS
from odradek.jepsen.history import Event, Type, Writer
from odradek.jepsen.logins import ADMIN, WORKLOAD
from odradek.jepsen.wire import M, Wire
from odradek.jepsen.workloads.share import plan as plans
from odradek.jepsen.workloads.share.administering import administer
from odradek.jepsen.workloads.share.client import HostPort, ShareClient
from odradek.jepsen.workloads.share.consumer import consume
from odradek.jepsen.workloads.share.ending import Ending
from odradek.jepsen.workloads.share.publisher import Publisher
from odradek.jepsen.workloads.spec import WorkerSpec
from odradek.proto.kafka.schema import Message

_CONNECT_S: Final = 2.0
_ANSWER_S: Final = 4.0
_OF_THE_OPERATOR: Final = ("kafka-share-setup", "kafka-share-admin", "kafka-share-final")


class BlockingLink:
    """The `Link` of one thread. Its coroutines block, since nothing else runs on their loop."""

    def __init__(self, spec: WorkerSpec, writer: Writer, number: int) -> None:
        self.name = f"{spec.name}/{number}"
        self.random = Random(f"{spec.seed}/{spec.incarnation}/{number}")
        self._spec = spec
        self._writer = writer
        self._operations = count(1)
        self._wires: dict[tuple[HostPort, str], Wire] = {}
        self._failed_host: str | None = None

    def any_address(self) -> HostPort:
        """Choose a node other than the last that failed, where each further attempt may cost a whole timeout."""
        servers = [server.rpartition(":") for server in self._spec.bootstrap.split(",")]
        addresses = [(host, int(port)) for host, _, port in servers]
        return self.random.choice([one for one in addresses if one[0] != self._failed_host] or addresses)

    def among_brokers(self, address: HostPort) -> HostPort:
        return address[0], KAFKA_PORTS[INTERNAL]

    async def connect(self, address: HostPort, purpose: str) -> None:
        if (address, purpose) not in self._wires:
            wire = Wire(_ANSWER_S)
            try:
                wire.connect(
                    address,
                    self._spec.ca,
                    ADMIN if self._spec.role in _OF_THE_OPERATOR else WORKLOAD,
                    _CONNECT_S,
                )
            except OSError:
                self._failed_host = address[0]
                wire.close()
                raise
            self._wires[address, purpose] = wire

    async def ask(
        self, address: HostPort, purpose: str, request: Message, version: int, answer: type[M]
    ) -> M:
        wire = self._wires[address, purpose]
        wire.renew(_ANSWER_S)
        try:
            return wire.ask(request, version, answer)
        except OSError:
            self._failed_host = address[0]
            self._wires.pop((address, purpose)).close()
            raise

    def close(self, purpose: str) -> None:
        for key in [key for key in self._wires if key[1] == purpose]:
            self._wires.pop(key).close()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def now_s(self) -> float:
        return time.monotonic()

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def invoke(self, f: str, value: Any) -> Event:
        event = Event(time.monotonic_ns(), self.name, next(self._operations), "invoke", f, value)
        self._writer.write(event)
        return event

    def complete(self, asked: Event, outcome: Type, value: Any, error: str | None = None) -> None:
        self._writer.write(asked._replace(time=time.monotonic_ns(), type=outcome, value=value, error=error))


async def _work(spec: WorkerSpec, link: BlockingLink, stopping: threading.Event) -> None:
    options, ids = spec.options, count(spec.first_value)
    plan = plans.draw(Random(options["plan"]))._replace(topics=spec.topics)
    client = ShareClient(link, plan.all_topics if spec.role in _OF_THE_OPERATOR else plan.topics)
    deadline_s = link.now_s() + options.get("limit_s", 0)
    if spec.role == "kafka-share-setup":
        await plans.create(client, plan, deadline_s)
        link.complete(link.invoke("share-clock", None), "ok", link.wall_ms())
    elif spec.role == "kafka-share-send":
        await Publisher(client, plan, ids, options.get("transactional_id")).run(
            stopping.is_set, 1 / spec.rate
        )
    elif spec.role == "kafka-share-member":
        await consume(client, plan, options["group"], stopping.is_set)
    elif spec.role == "kafka-share-admin":
        await administer(client, plan, stopping.is_set)
    else:
        await Ending(client, plan, ids, deadline_s).run()


def _run_one(spec: WorkerSpec, link: BlockingLink, stopping: threading.Event) -> None:
    try:
        asyncio.run(_work(spec, link, stopping))
    finally:
        stopping.set()


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Run the role in "threads" (1) threads. Other options: "plan" (a seed), "group", "transactional_id", "limit_s"."""
    links = [BlockingLink(spec, writer, number) for number in range(spec.options.get("threads", 1))]
    with ThreadPoolExecutor(len(links)) as pool:
        for thread in [pool.submit(_run_one, spec, link, stopping) for link in links]:
            thread.result()
