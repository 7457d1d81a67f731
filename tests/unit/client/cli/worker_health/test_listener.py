import asyncio

import pytest
from tests.support.processes.servers import free_port

from odradek.client import Admin, Consumer, Producer
from odradek.client.cli import exits
from odradek.client.cli.worker_health.listener import Stage, WorkerHealth
from odradek.client.cli.worker_health.probe import HealthAddress, check_health
from odradek.client.patterns import Subscriber, WorkQueue, running
from odradek.testing import Broker


async def answer_to(address, request):
    reader, writer = await asyncio.open_connection(*address)
    writer.write(request)
    answer = await reader.read()
    writer.close()
    return answer


async def complaint_at(address):
    try:
        await asyncio.to_thread(check_health, address)
    except exits.CommandError as error:
        assert error.exit_code == 1
        return str(error)
    return ""


@pytest.fixture
def address():
    return HealthAddress("127.0.0.1", free_port())


@pytest.mark.parametrize(
    ("service_of", "name"),
    [
        (lambda servers: WorkQueue(servers, queue="mails", handler=print), "queue mails"),
        pytest.param(
            lambda servers: WorkQueue(servers, "mails", "senders", print), "mails", marks=pytest.mark.ci
        ),
        pytest.param(
            lambda servers: Subscriber(servers, print, topics=["mails"]), "mails", marks=pytest.mark.ci
        ),
    ],
)
async def test_a_service_is_healthy_only_while_it_has_a_node(address, service_of, name):
    health = WorkerHealth()
    async with Broker(grpc=True) as broker, health.listening(address):
        await broker.create_topic("mails")
        assert "the worker is starting" in await complaint_at(address)
        async with running(service_of(broker.grpc_servers)):
            health.stage = Stage.RUNNING
            assert await complaint_at(address) == ""
            await broker.stop()
            assert f"cannot receive: the consumer of {name}" in await complaint_at(address)
        assert await complaint_at(address) == ""  # a closed consumer does not count
    assert "no worker answers" in await complaint_at(address)


@pytest.mark.ci
async def test_a_queue_needs_its_topic_and_a_subscriber_may_wait_for_one(address):
    health = WorkerHealth()
    health.stage = Stage.RUNNING
    async with Broker(grpc=True) as broker, health.listening(address), Admin(broker.grpc_servers) as admin:
        worker = WorkQueue(broker.grpc_servers, queue="mails", handler=print)
        async with running(worker), running(Subscriber(broker.grpc_servers, print, topics=["later"])):
            assert await health.problem() is None
            await admin.delete_topic("mails")
            assert "there is no topic mails" in await health.problem()
            await admin.create_topic("mails")
            assert await health.problem() is None


@pytest.mark.ci
async def test_a_consumer_of_a_handler_does_not_count(address):
    health = WorkerHealth()
    health.stage = Stage.RUNNING
    verdict = asyncio.Future()

    async def look_up(_):
        async with Consumer(f"127.0.0.1:{free_port()}", topics=["prices"]):
            verdict.set_result(await health.problem())

    async with Broker(grpc=True) as broker, health.listening(address):
        worker = WorkQueue(broker.grpc_servers, queue="mails", handler=look_up)
        async with running(worker), Producer(broker.grpc_servers) as producer:
            await producer.publish("mails", b"hello")
            assert await verdict is None


async def test_other_requests_leave_the_listener_working(address):
    health = WorkerHealth()
    async with health.listening(address):
        assert await answer_to(address, b"\x16\x03" * 40_000) == b""
        assert (await answer_to(address, b"GET / HTTP/1.1\r\n\r\n")).startswith(b"HTTP/1.1 404 ")
        head = await answer_to(address, b"HEAD /health?full HTTP/1.0\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 503 ") and head.endswith(b"\r\n\r\n")
        with pytest.raises(exits.CommandError, match=f"cannot listen on {address}: .*in use"):
            async with WorkerHealth().listening(address):
                pass


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ((), "name a worker as MODULE:NAME"),
        (("tasks:worker", "--check-health", ":8080"), "without one"),
        (("tasks:worker", "--health", "8080"), "or :PORT for every address"),
    ],
)
def test_wrong_options_are_explained(alone, arguments, said):
    outcome = alone("worker", *arguments)
    assert outcome.code == exits.USAGE and said in outcome.err
