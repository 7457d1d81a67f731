"""Clusters, a location in memory, and the commands of backups and standbys, all in one virtual time.

The commands' own classes run unchanged. Only gRPC, the threads and the location's lock are replaced.
"""

import asyncio
from contextlib import nullcontext
from random import Random
from types import SimpleNamespace

from tests.sim.amqp.staged import listening
from tests.sim.guards.clients import Clients
from tests.sim.loop import SECOND_US, HostLoop, Scheduler
from tests.sim.settings.stage import Stage
from tests.support.memory_store import Memory

from odradek.client.admin import Admin
from odradek.client.backup.location import archive
from odradek.client.backup.location.archive import Archive
from odradek.client.backup.restoring.restore import RestoreOptions, prepare_restore
from odradek.client.backup.saving import service
from odradek.client.backup.saving.create import create_backup
from odradek.client.errors import from_status, unavailable
from odradek.client.filling.calls import Calls
from odradek.client.standby.follow import Follow
from odradek.client.standby.promote import Promote, PromoteOptions, PromotionMode
from odradek.client.standby.state import StandbyFencedError
from odradek.node.api.grpc.refusal import StatusError, is_retriable
from odradek.node.api.json_api.calls import ApiCalls
from odradek.node.requests.context import RequestContext
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.schemas.worker import SchemaWorker
from odradek.v1.log_service_pb2 import MetadataResponse

LOCATION = "s3://memory"
SETTINGS = {
    "odradek.http.api": "read-write",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ANONYMOUS",
    "transaction.max.timeout.ms": 10**9,
    "log.segment.delete.delay.ms": 0,
}
_CONTEXT = RequestContext("test", "User:ANONYMOUS", "GRPC", "localhost", 0, "test", "127.0.0.1")
_TIMEOUT_S = 30


def ignore(*_):
    pass


class LossesRefused(Exception):
    """A promotion has asked for consent."""


def refuse_losses(damage):
    if damage.losses:
        raise LossesRefused(damage.losses)


class _Admin(Admin):
    _call_once = Admin._call


class Site(Stage):
    """A cluster. It is also the `ClusterConnection` of the commands that work on it."""

    cluster_id = ""

    def __init__(self, scheduler, name, settings, brokers):
        super().__init__(
            SETTINGS | settings,
            brokers,
            has_controller=False,
            scheduler=scheduler,
            new_random=lambda concern: Random(f"{name} {concern}"),
        )
        self._apis = {}
        listening(self).start(*self.cluster.nodes)

    def start(self, *nodes):
        super().start(*nodes)
        self._apis |= {one.node_id: ApiCalls(one.broker._node) for one in nodes}
        self.clients = Clients(self)
        self.grpc = self.clients.grpc

    def admin(self, method, *arguments, **options):
        """Call a method of `Admin`. An iterator becomes a list."""

        async def call():
            result = getattr(_Admin(lambda *asked: self._invoke(1, *asked)), method)(*arguments, **options)
            return [one async for one in result] if hasattr(result, "__aiter__") else await result

        return self.clients.run(call())

    async def _invoke(self, node_id, method, request):
        try:
            name = f"odradek.v1.{method.name}"
            return await self._apis[node_id].invoke(_CONTEXT, name, request, _TIMEOUT_S)
        except StatusError as refusal:
            error = from_status(refusal.status.name, refusal.reason, refusal.message)
            known = ErrorCode.__members__.get(refusal.reason)
            error.is_retriable = known is not None and is_retriable(known)
            raise error from None

    # What `Calls` needs of a connection

    avoid = learn = is_replaced = ignore

    def backoff_ms(self, _):
        return 100

    async def choose(self, _):
        return "any node"

    async def call_at(self, _, method, request, **options):
        response = await self.call_leader(1, "", method, request, **options)
        if isinstance(response, MetadataResponse):  # which names only the nodes with a gRPC listener
            for node in self.cluster.nodes:
                response.nodes.add(node_id=node.node_id, host="node")
        return response

    async def call_leader(self, node_id, _, method, request, **__):
        await _next_call()
        node = self.cluster.nodes[node_id - 1]
        if not node.is_started or self._apis[node_id]._node is not node.broker._node:
            raise unavailable("the node is down")
        served = node.machine.loop.create_task(self._invoke(node_id, method, request))
        has_ended = asyncio.Event()
        served.add_done_callback(lambda _: (served.exception(), has_ended.set()))
        try:
            async with asyncio.timeout(_TIMEOUT_S + 1):
                await has_ended.wait()
        except TimeoutError:
            raise unavailable("the node has died") from None
        return served.result()


class Killed(Exception):
    """Ends each call of a killed command, so that its `finally` blocks change nothing."""


class Command:
    """The process of one command. Its calls are those to a cluster and those to the location."""

    def __init__(self, scheduler, work):
        self._scheduler = scheduler
        self.loop = HostLoop(scheduler, work.__qualname__)
        self.loop._born_us = 0  # one clock for all, as the rounds of one service are several commands
        self.loop.owner = self
        self.is_killed = False
        self._calls_left = 0
        self._action = ignore
        self._task = self.loop.create_task(work)
        self._task.add_done_callback(lambda _: scheduler.loops.remove(self.loop))

    def at_call(self, number, action):
        """Have `action` run just before a call. The next call has the number 1."""
        self._calls_left = number
        self._action = action

    def pause(self):
        self.loop.freeze()

    def resume(self):
        self.at_call(0, ignore)
        self.loop.thaw()

    def kill(self):
        self.is_killed = True
        self.loop.thaw()

    @property
    def has_ended(self):
        return self._task.done()

    async def next_call(self):
        self._calls_left -= 1
        if self._calls_left == 0:
            self._action()
        await asyncio.sleep(0)
        if self.is_killed:
            raise Killed

    def run_until(self, condition):
        """Let time pass until `condition` holds, or the command has ended."""
        until_us = self._scheduler.now_us + 300 * SECOND_US
        self._scheduler.run_while(lambda: not (self.has_ended or condition()), until_us)
        assert self.has_ended or condition(), f"{self.loop.name} hangs"

    def result(self):
        """Wait for the end, and return the result, or None if the command was killed."""
        self.run_until(lambda: False)
        return None if isinstance(self._task.exception(), Killed) else self._task.result()


async def _next_call():
    await asyncio.get_running_loop().owner.next_call()


async def _without_thread(function, *arguments, **named):
    if isinstance(asyncio.get_running_loop().owner, Command):
        await _next_call()
    return function(*arguments, **named)


class Sites:
    """A source, a standby and the location between them, as a context manager. `told` has all warnings."""

    def __init__(self, monkeypatch, seed, standby_settings, standby_brokers=1):
        self._seed = seed
        self.scheduler = Scheduler(Random(seed))
        self.store = Memory()
        self.told = []
        self.reached_id = ""
        """The last backup that a follower has reported."""
        self._served = []
        monkeypatch.setattr(HostLoop, "slice_clock", lambda _: 0.0)  # long work makes no pauses
        monkeypatch.setattr(asyncio, "to_thread", _without_thread)
        monkeypatch.setattr(SchemaWorker, "run", lambda _, *call: _without_thread(*call))
        monkeypatch.setattr(service, "locked", lambda store, _: nullcontext(store))
        monkeypatch.setattr(archive, "time", SimpleNamespace(time=lambda: self.source.now_ms() / 1000))
        self.source = self.new_site("source", {})
        self.standby = self.new_site("standby", standby_settings, standby_brokers)
        self.start_service()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        for command in [one.owner for one in self.scheduler.loops if isinstance(one.owner, Command)]:
            command.kill()
            command.run_until(lambda: False)
        self.scheduler.end()
        assert kind or not self.scheduler.problems, self.scheduler.problems

    def new_site(self, name, settings, brokers=1):
        return Site(self.scheduler, f"{self._seed} {name}", settings, brokers)

    def skip(self, seconds):
        """Let a long time pass cheaply: each periodic timer fires once."""
        self.scheduler.skip(int(seconds * SECOND_US), SECOND_US // 10)
        self.source.wait(0.2)

    def run(self, work):
        return Command(self.scheduler, work)

    def start_service(self):
        options = service.ServiceOptions(location=LOCATION, interval_ms=30_000, days=2, is_full=False)
        self._service = service.BackupService(
            self.source, self.store, options, self._served.append, self.told.append
        )

    def _calls(self, site):
        return Calls(site, self.told.append)

    async def serve_once(self):
        """One round of `backup create --every`."""
        await self._service.run_once()
        assert self._served, self.told
        return self._served.pop()

    async def create(self):
        return await create_backup(
            self._calls(self.source),
            Archive(self.store),
            is_full=False,
            progress=ignore,
            warn=self.told.append,
        )

    async def follow(self):
        def note(backup):
            self.reached_id = backup.backup_id

        calls = self._calls(self.standby)
        job = Follow(calls, Archive(self.store), LOCATION, None, tell=self.told.append, on_reached=note)
        try:
            async with job:
                await job.forever(repr)
        except StandbyFencedError:
            return

    async def promote(self, backup_id=None, *, with_location=True, consent=refuse_losses):
        """Return the id of the promotion's backup."""
        location = Archive(self.store) if with_location else None
        options = PromoteOptions(
            mode=PromotionMode.REAL, backup_id=backup_id, replicas=None, drops_expired=True
        )
        job = Promote(self._calls(self.standby), location, options, self.told.append, consent)
        state = await job.look()
        done = await job.finished(state) or await job.run(await job.check(state), state)
        return done.backup_id

    async def restore(self, backup_id, target):
        reader = Archive(self.store)
        backup = await reader.read(backup_id)
        job = await prepare_restore(
            self._calls(target), reader, backup, None, RestoreOptions(backup_id), ignore
        )
        await job.run(ignore)


def paused_at(monkeypatch, command, owner, name):
    """Run a command until it is about to call a function for the first time."""
    real = getattr(owner, name)
    calls = []

    async def pausing(*arguments, **options):
        if asyncio.get_running_loop() is command.loop and not calls:
            calls.append(arguments)
            command.pause()
            await asyncio.sleep(0)
        return await real(*arguments, **options)

    monkeypatch.setattr(owner, name, pausing)
    command.run_until(lambda: calls)
    assert calls


def paused_at_a_new_backup(sites):
    """Return a follower that has reached a new backup, and the id of that."""
    backup_id = sites.run(sites.serve_once()).result().backup_id
    follower = sites.run(sites.follow())
    follower.run_until(lambda: sites.reached_id == backup_id)
    follower.pause()
    sites.source.wait(2)
    return follower, backup_id
