"""Names the places that a new field of CreateQueue or DescribeQueue has missed, where mypy cannot."""

import inspect

from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node

from odradek.client.admin import Admin
from odradek.client.cli.commands.queues import queue as queue_command
from odradek.client.cli.output.queue_views import queue_data
from odradek.client.queue_descriptions import queue_of
from odradek.node.queues.catalog.spec import QueueSpec
from odradek.v1 import queue_service_pb2 as pb

SETTINGS = {
    "max_deliveries": 7,
    "backoff_ms": 8,
    "backoff_max_ms": 9,
    "lock_duration_ms": 20_000,
    "dead_letter_topic": "dlq.other",
    "ordered": True,
    "max_length": 10,
    "max_bytes": 11,
}
"""The fields of CreateQueue that DescribeQueue returns, each with a value that is not its default."""
OTHER_FIELDS = {
    "queue",
    "topic",
    "partition_count",
    "replication_factor",
    "bindings",
    "start",
    "start_offsets",
    "configs",
    "topic_configs",
}
REQUEST_FIELDS = set(pb.CreateQueueRequest.DESCRIPTOR.fields_by_name)
DESCRIBED_FIELDS = set(pb.Queue.DESCRIPTOR.fields_by_name)
LAST_FIELD_OF_0_5_0 = 17


async def request_of_client(settings):
    requests = []

    async def answer(rpc, request):
        requests.append(request)
        return pb.CreateQueueResponse()

    await Admin(answer).create_queue("q", **settings)
    return requests[0]


def lost_in(message):
    return [name for name, value in SETTINGS.items() if getattr(message, name) != value]


def test_each_field_of_the_request_is_listed_here():
    assert SETTINGS.keys() == REQUEST_FIELDS - OTHER_FIELDS, "give a new setting a value in `SETTINGS`"


def test_the_spec_has_each_field_of_the_request():
    missing = REQUEST_FIELDS - {"queue", *QueueSpec._fields}
    assert not missing, "add these to `QueueSpec` in `queues/catalog/spec`"


@on_node
async def test_the_node_stores_and_describes_each_setting(node):
    assert not SETTINGS.keys() - DESCRIBED_FIELDS, "add these to `Queue` in `queue_service.proto`"
    queue = await Queue(node.services).create(**SETTINGS)
    described = await queue.ask("describe")
    assert lost_in(described.queue) == [], (
        "`configs_of_fields` in `queues/catalog/creation` must store these,"
        " and `_fill` in `api/grpc/queues/queue_descriptions` must show them"
    )


async def test_the_python_client_sends_each_setting():
    missing = SETTINGS.keys() - inspect.signature(Admin.create_queue).parameters.keys()
    assert not missing, "`Admin.create_queue` in `client/admin/admin` must take these"
    request = await request_of_client(SETTINGS)
    assert lost_in(request) == [], "`Admin.create_queue` in `client/admin/admin` must send these"


async def test_the_python_client_repeats_in_configs_what_release_0_5_0_would_ignore():
    for name, value in SETTINGS.items():
        if pb.CreateQueueRequest.DESCRIPTOR.fields_by_name[name].number > LAST_FIELD_OF_0_5_0:
            request = await request_of_client({name: value})
            assert request.configs, f"`Admin.create_queue` must also send {name} in `configs`"


def test_the_python_client_has_each_described_field():
    queue = queue_of(pb.Queue())
    missing = [name for name in DESCRIBED_FIELDS if not hasattr(queue, name)]
    assert missing == [], "add these to `Queue` in `client/queue_descriptions`"


def test_the_command_sets_and_shows_each_setting():
    source = inspect.getsource(queue_command)
    unset = [name for name in SETTINGS if f" {name}=" not in source]
    assert unset == [], "`_create` in `client/cli/commands/queues/queue` needs an option for each of these"
    hidden = SETTINGS.keys() - queue_data(queue_of(pb.Queue())).keys()
    assert not hidden, "`queue_data` in `client/cli/output/queue_views` must show these"
