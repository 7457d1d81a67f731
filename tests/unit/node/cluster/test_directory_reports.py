import asyncio

import pytest

from odradek.node.cluster import directory_reports as module
from odradek.node.cluster.directory_reports import DirectoryReports
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse

TOPIC, OTHER, A, B = b"t" * 16, b"o" * 16, b"a" * 16, b"b" * 16


class FakeRouter:
    """Answers as the script says; without one, takes everything."""

    own = None

    def __init__(self, *script):
        self.script = list(script)
        self.seen = []
        self.epochs = []

    async def send(self, context, message, deadline):
        assert isinstance(message, AssignReplicasToDirsRequest) and message.broker_id == 3
        self.epochs.append(message.broker_epoch)
        self.seen.append(
            {
                (topic.topic_id, one.partition_index): directory.id
                for directory in message.directories
                for topic in directory.topics
                for one in topic.partitions
            }
        )
        await asyncio.sleep(0)
        outcome = self.script.pop(0) if self.script else ErrorCode.NONE
        if isinstance(outcome, Exception):
            raise outcome
        return AssignReplicasToDirsResponse(error_code=outcome)


@pytest.fixture(autouse=True)
def at_once(monkeypatch):
    monkeypatch.setattr(module, "RETRY_MS_MIN", 0)


async def settled(reports):
    assert reports._work is not None
    await reports._work


async def test_what_is_reported_in_one_turn_goes_in_one_request():
    router = FakeRouter()
    reports = DirectoryReports(3, lambda: 77, router)
    reports.report(TOPIC, 0, A)
    reports.report(TOPIC, 1, B)
    reports.report(OTHER, 0, B)
    reports.report(TOPIC, 0, B)
    await settled(reports)
    assert router.seen == [{(TOPIC, 0): B, (TOPIC, 1): B, (OTHER, 0): B}]
    assert router.epochs == [77]


@pytest.mark.parametrize("failure", [ErrorCode.STALE_BROKER_EPOCH, AssertionError("a bug")])
async def test_a_report_is_repeated_until_the_controller_has_it(failure):
    router = FakeRouter(failure, failure)
    epochs = iter([77, 78, 79])
    reports = DirectoryReports(3, lambda: next(epochs), router)
    reports.report(TOPIC, 0, A)
    await settled(reports)
    assert router.seen == [{(TOPIC, 0): A}] * 3
    assert router.epochs == [77, 78, 79], "the broker epoch of the moment"


@pytest.mark.parametrize("newer", [A, B])
async def test_a_report_that_is_made_during_a_request_is_sent_too(newer):
    router = FakeRouter()
    reports = DirectoryReports(3, lambda: 77, router)
    reports.report(TOPIC, 0, A)
    await asyncio.sleep(0)
    reports.report(TOPIC, 0, newer)
    await settled(reports)
    assert router.seen == [{(TOPIC, 0): A}, {(TOPIC, 0): newer}]


async def test_many_replicas_go_in_several_requests(monkeypatch):
    monkeypatch.setattr(module, "REPORTS_MAX", 2)
    router = FakeRouter()
    reports = DirectoryReports(3, lambda: 77, router)
    for index in range(5):
        reports.report(TOPIC, index, A)
    await settled(reports)
    assert [len(request) for request in router.seen] == [2, 2, 1]


async def test_a_stop_ends_it():
    reports = DirectoryReports(3, lambda: 77, FakeRouter(*[ErrorCode.NOT_CONTROLLER] * 1000))
    reports.report(TOPIC, 0, A)
    await asyncio.sleep(0)
    reports.stop()
    with pytest.raises(asyncio.CancelledError):
        await settled(reports)
