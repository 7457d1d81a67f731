"""A client of gRPC's QueueService that calls the methods of a node in this process."""

import asyncio
from typing import NamedTuple

from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queues import queue_service
from odradek.node.api.grpc.records import record_service
from odradek.node.api.grpc.refusal import StatusError, with_statuses
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest

ACCEPT, RELEASE, REJECT, RENEW = pb.OUTCOME_ACCEPT, pb.OUTCOME_RELEASE, pb.OUTCOME_REJECT, pb.OUTCOME_RENEW
PATIENCE_S = 20


class Got(NamedTuple):
    id: int
    partition: int
    offset: int
    value: bytes
    deliveries: int


class Queue:
    """One queue, as a client of the node `node` sees it. Its topic has its name."""

    def __init__(self, node, name="q", context=None):
        self.node, self.name, self._context = node, name, context or node.router.own

    def call(self):
        return GrpcCall(self.node, self._context)

    async def ask(self, verb, **fields):
        request = getattr(pb, f"{verb.title()}QueueRequest")(**{"queue": self.name} | fields)
        return await with_statuses(getattr(queue_service, f"{verb}_queue"))(self.call(), request)

    async def create(self, **fields):
        await self.ask("create", **fields)
        return self

    async def publish(self, *values, topic=None, **fields):
        request = PublishRequest(
            topic=topic or self.name, records=[{"value": one, **fields} for one in values]
        )
        await record_service.publish(self.call(), request)

    async def counts(self):
        """The numbers of messages that are not 0."""
        counts = (await self.ask("describe")).queue.counts
        numbers = {field.name: value for field, value in counts.ListFields() if field.name != "discards"}
        return {name: value for name, value in numbers.items() if not name.endswith("_ms")}

    async def discards(self):
        return dict((await self.ask("describe")).queue.counts.discards)

    async def worker(self, credit=10, **join):
        worker = Worker(self.call(), join={"queue": self.name, **join}, credit=credit)
        await worker.until(lambda: worker.responses)
        return worker

    async def stream(self, number, *held, key=b"k", **fields):
        """A stream of a worker that resumes."""
        return await self.worker(
            resume={"worker_key": key * 16, "stream_number": number, "held": held}, **fields
        )


class Worker:
    """Both directions of a Receive stream. While `reading` is clear, it takes no further response."""

    def __init__(self, call, **first):
        self.requests, self.responses, self.got = asyncio.Queue(), [], []
        self.results = {}
        """By id, each result as its outcome and its error's reason."""
        self.reading, self._news = asyncio.Event(), asyncio.Event()
        self.reading.set()
        self.read = self.requests.get
        self.send(**first)
        self.task = asyncio.create_task(self._serve(call))

    async def _serve(self, call):
        try:
            await with_statuses(queue_service.receive)(call, self)
        except StatusError as refusal:
            return refusal
        finally:
            self._news.set()

    async def write(self, response):
        response = pb.ReceiveResponse.FromString(response) if type(response) is bytes else response
        self.responses.append(response)
        for settled in response.settled:
            for one in settled.ids:
                self.results.setdefault(one, []).append((settled.outcome, settled.error.reason))
        for part in response.deliveries:
            for number, one in enumerate(part.records, part.first_id):
                self.got.append(Got(number, part.partition, one.offset, one.value, part.delivery_count))
        self._news.set()
        await self.reading.wait()

    def send(self, **fields):
        self.requests.put_nowait(pb.ReceiveRequest(**fields))

    async def until(self, condition):
        async with asyncio.timeout(PATIENCE_S):
            while not condition():
                if self.task.done():
                    raise self.task.result() or AssertionError("the stream has ended")
                self._news.clear()
                await self._news.wait()

    async def message(self, number):
        """Wait for the message with this id."""
        await self.until(lambda: len(self.got) >= number)
        return self.got[number - 1]

    def held(self, **fields):
        """All delivered messages, as the next stream names them."""
        parts = [part for response in self.responses for part in response.deliveries]
        return [
            {"receipt": part.receipt, "offset": one.offset, **fields}
            for part in parts
            for one in part.records
        ]

    async def settle(self, outcome, *ids, **fields):
        """Returns the reason of each id's error, "" for none."""
        for one in ids:
            self.results.pop(one, None)
        self.send(settlements=[{"ids": ids, "outcome": outcome, **fields}])
        await self.until(lambda: self.results.keys() >= set(ids))
        return [self.results[one][0][1] for one in ids]

    async def close(self):
        """Half-close the stream, and return the refusal that it ends with, or None."""
        self.requests.put_nowait(None)
        return await self.task

    @property
    def values(self):
        return [one.value for one in self.got]
