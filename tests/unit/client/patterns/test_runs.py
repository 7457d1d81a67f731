"""Services that run several times, and that start before their cluster."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from tests.support.waiting import until

from odradek.client import OdradekError
from odradek.client.cli.connecting.worker_defaults import WorkerDefaults
from odradek.client.connecting.defaults import Defaults
from odradek.client.patterns import (
    Aggregate,
    Cluster,
    Event,
    EventStore,
    Participant,
    Reaction,
    ReadModel,
    Requester,
    Responder,
    Saga,
    SagaRunner,
    Step,
    Subscriber,
    TopicSeenStore,
    WorkQueue,
    emit,
    running,
)
from odradek.testing import Broker


@asynccontextmanager
async def default_broker():
    async with Broker(settings={"group.initial.rebalance.delay.ms": 0}) as broker:
        with broker.as_default():
            await broker.create_topic("jobs")
            yield broker


async def publish(broker, _service):
    async with broker.producer() as producer:
        await producer.publish("jobs", b"v")


async def request(_broker, _service):
    async with Requester(Cluster(), "jobs") as requester:
        await requester.request(b"v")


async def place(broker, _service):
    async with broker.producer() as producer:
        await emit(producer, "jobs", "placed", "saga", event_id="the same")


async def start(_broker, runner):
    await runner.start("the same")
    await runner.outcome("the same")


SERVICES = {
    "queue": (lambda note: WorkQueue(queue="jobs", handler=note), publish),
    "group": (lambda note: WorkQueue(None, "jobs", "workers", note), publish),
    "subscriber": (lambda note: Subscriber(Cluster(), note, topics=["jobs"]), publish),
    "responder": (lambda note: Responder(Cluster(), "jobs", "responders", note), request),
    "participant": (lambda note: Participant(Cluster(), "p", "jobs", {"placed": Reaction(note)}), place),
    "saga": (lambda note: SagaRunner(Cluster(), "sagas", Saga("s", [Step("one", note)])), start),
}
KINDS = [pytest.param(name, marks=() if name == "queue" else pytest.mark.ci) for name in SERVICES]


@pytest.mark.ci
@pytest.mark.parametrize("kind", KINDS)
def test_a_service_of_a_module_runs_in_several_tests(kind):
    seen = []
    make, send = SERVICES[kind]
    service = make(seen.append)

    async def one_test():
        seen.clear()
        async with default_broker() as broker, running(service):
            await send(broker, service)
            await until(lambda: seen)

    async def two_tests_on_one_loop():
        await one_test()
        await one_test()

    asyncio.run(one_test())
    asyncio.run(two_tests_on_one_loop())


@pytest.mark.ci
async def test_a_failed_service_runs_again_unless_it_was_stopped_meanwhile():
    errors = [KeyError("first"), KeyError("second")]

    def fail(_record):
        raise errors.pop(0)

    subscriber = Subscriber(Cluster(), fail, topics=["jobs"], start="earliest")
    async with default_broker() as broker:
        await publish(broker, subscriber)
        with pytest.raises(KeyError, match="first"):
            async with running(subscriber):
                await asyncio.Event().wait()
        with pytest.raises(KeyError, match="second"):
            await subscriber.run()
        subscriber.stop()
        await subscriber.run()


@pytest.mark.ci
async def test_a_service_does_not_run_on_two_event_loops_at_once():
    worker = WorkQueue(queue="jobs", handler=print)
    async with default_broker(), running(worker):
        with pytest.raises(RuntimeError, match="still runs on another event loop"):
            await asyncio.to_thread(asyncio.run, worker.run())


@pytest.mark.ci
async def test_the_stores_of_a_module_forget_the_broker_of_the_last_test():
    projected = []
    store = EventStore(Cluster(), "events", Aggregate(0, lambda state, _: state + 1))
    model = ReadModel(Cluster(), "events", projected.append)
    seen = TopicSeenStore(Cluster(), "seen")
    for count in (1, 2):
        async with default_broker(), store, seen:
            assert not await seen.contains(b"key")
            await seen.add(b"key")
            await store.append("account", [Event("opened", None)], expected_version=0)
            for _ in range(2):
                async with model:
                    assert len(projected) == count


@pytest.mark.parametrize("kind", KINDS[:3])
async def test_a_service_waits_for_its_first_node(kind, monkeypatch, caplog):
    monkeypatch.setattr("odradek.client.consumer.stream.FIRST_CONTACT_MS", 0)
    service = SERVICES[kind][0](print)
    async with default_broker() as broker:
        address = broker.grpc_servers
        await broker.stop()
        run = asyncio.create_task(service.run())
        await until(lambda: f"waiting for a node at {address}" in caplog.text)
        await broker.start()
        await service.ready()
        assert not run.done()
        service.stop()
        await run


@pytest.mark.ci
@pytest.mark.parametrize("kind", SERVICES)
async def test_a_service_that_waits_for_a_node_can_be_stopped(kind, caplog):
    service = SERVICES[kind][0](print)
    async with default_broker() as broker:
        await broker.stop()
        run = asyncio.create_task(service.run())
        await until(lambda: "waiting for a node" in caplog.text)
        service.stop()
        await run
        await service.ready()


STORES = {
    "seen": lambda: TopicSeenStore(Cluster(), "seen"),
    "events": lambda: EventStore(Cluster(), "events", Aggregate(0, lambda state, _: state)),
    "model": lambda: ReadModel(Cluster(), "events", print),
    "requester": lambda: Requester(Cluster(), "jobs"),
}


@pytest.mark.ci
@pytest.mark.parametrize("kind", STORES)
async def test_what_a_worker_opens_before_it_runs_waits_for_a_node_too(kind, monkeypatch, caplog):
    if kind != "seen":  # that one waits in any program
        monkeypatch.setattr(Defaults, "is_of_worker", WorkerDefaults.is_of_worker)
    async with default_broker() as broker, AsyncExitStack() as stack:
        await broker.stop()
        opening = asyncio.create_task(stack.enter_async_context(STORES[kind]()))
        await until(lambda: "waiting for a node" in caplog.text)
        await broker.start()
        await opening


@pytest.mark.ci
async def test_a_worker_does_not_wait_at_a_wrong_port():
    async with Broker() as broker:
        with pytest.raises(OdradekError, match="not the gRPC port"):
            await WorkQueue(broker.bootstrap_servers, queue="jobs", handler=print).run()
