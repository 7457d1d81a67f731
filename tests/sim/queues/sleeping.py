"""A worker that sleeps on one stream through all faults, and a publisher that wakes it now and then.

The worker accepts each message at once, so it always has credit. It opens another stream only if its own has ended.
"""

import asyncio
from contextlib import closing, suppress
from functools import partial
from itertools import count

from tests.sim.amqp.calm import Calm
from tests.sim.grpc_link import call, open_call

from odradek.client.consumer.queue_state import Disposition, QueueConsumerState
from odradek.node.api.grpc.queues.queue_service import receive
from odradek.node.api.grpc.records.record_service import publish
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest

QUIET = "quiet"
PARTITIONS = [(QUIET, 0), (QUIET, 1)]
_LOOK_US = 100_000
_WAIT_S_MAX = 0.5
"""How long a ready message may wait beside a worker with credit. Its way takes some milliseconds."""
_CALM_S = 2
_PATIENCE_S = 60


class SleepingWorker:
    """Checks Q8 from `start` until the end of `finish`."""

    def __init__(self, world):
        self._world = world
        self._calm = None
        self._joined_s = None
        """When the present stream was answered."""
        self._waiting = {}
        """By value, when a message was sent and when it was confirmed, until it arrives."""
        self._arrived = set()
        self._is_running = True
        self._clients = []

    def _now_s(self):
        return self._world.scheduler.now_us / 1e6

    def start(self):
        self._calm = Calm(self._world, PARTITIONS)
        for name, work in {"sleeping worker": self._work, "its publisher": self._publish}.items():
            client = self._world.new_client(name)
            self._world._spawn(client.loop, partial(work, client), self._clients)
        self._check()

    def finish(self):
        """Go on until the cluster has been calm for a while."""
        world = self._world
        world.until(
            lambda: self._now_s() > self._calm.since_s + _CALM_S, _PATIENCE_S, "L2 the cluster calms down"
        )
        self._is_running = False

    def _check(self):
        """Only a message of a calm period counts, because a fault may leave one locked for a stream that is gone."""
        self._calm.look()
        for value, (sent_s, confirmed_s) in list(self._waiting.items()):
            if confirmed_s > self._now_s() - _WAIT_S_MAX:
                continue
            del self._waiting[value]
            if self._joined_s is not None and max(self._joined_s, self._calm.since_s) <= sent_s:
                self._world.verdict.count("queue wake-ups checked")
                name = "Q8 no ready message waits beside a worker with credit"
                self._world.verdict.check(value in self._arrived, name, value, confirmed_s)
        if self._is_running:
            self._world.scheduler.after(_LOOK_US, self._check)

    async def _publish(self, client):
        values = (b"%d" % number for number in count())
        while self._is_running:
            value = next(values)
            sent_s = self._now_s()
            record = {"value": value, "partition": client.random.randrange(len(PARTITIONS))}
            with suppress(OSError):
                node = client.random.choice(self._world.cluster.brokers)
                await call(node, publish, PublishRequest(topic=QUIET, records=[record]))
                self._waiting[value] = sent_s, self._now_s()
            await client.pause(50, 800)

    async def _work(self, client):
        state = QueueConsumerState(pb.Join(queue=QUIET), 1000)
        state._worker_key = client.random.randbytes(16)
        state.is_wanted = True
        while self._is_running:
            node = client.random.choice(self._world.cluster.brokers)
            with suppress(OSError), closing(await open_call(node, receive)) as stream:
                await self._use(state, stream, node)
            self._joined_s = None
            state.on_disconnected()
            await asyncio.sleep(0.05)

    async def _use(self, state, stream, node):
        """Serve a stream until it ends. The check of its node stands in for gRPC's keepalive."""
        incarnation = node.incarnation
        await stream.write(state.first_request())
        while self._is_running and node.is_running and node.incarnation == incarnation:
            with suppress(TimeoutError):
                async with asyncio.timeout(0.5):
                    told = await stream.read()
                state.on_response(pb.ReceiveResponse.FromString(told) if type(told) is bytes else told)
            if state.joined is None:
                continue
            self._joined_s = self._joined_s or self._now_s()
            while message := state.take():
                self._arrived.add(message.value)
                lock = state.lock_to_settle(message)
                state.settle(lock, Disposition(pb.OUTCOME_ACCEPT), asyncio.Future())
            for request in state.take_requests(0):
                await stream.write(request)
