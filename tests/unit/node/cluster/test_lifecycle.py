"""A broker's life as its controller sees it: what is sent, and when the node serves."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from odradek.node.cluster import lifecycle as module
from odradek.node.cluster.lease import Lease
from odradek.node.cluster.lifecycle import BrokerHealth, BrokerLifecycle, RegistrationRefusedError
from odradek.node.cluster.service_state import ServiceState
from odradek.node.config import NodeConfig
from odradek.node.requests.router import NoAnswerError
from odradek.node.runtime.deadline_timer import DeadlineTimer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import (
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
)

AWAY = NoAnswerError(ErrorCode.NOT_CONTROLLER, "c1:9093 refuses (controller.quorum.voters)")
OBSTACLES = BrokerHealth([b"failed".ljust(16)], [b"full".ljust(16)])


class Controller:
    """`Router` with answers to come; the last one repeats."""

    own = None

    def __init__(self):
        self.registrations = [ErrorCode.NONE]
        self.heartbeats = [BrokerHeartbeatResponse(is_fenced=False)]
        self.heard = []
        self.shortened = []
        self.epoch = 10
        self.shards = 8
        self.is_in_image = False
        self.on_heartbeat = lambda: None

    async def attempt(self, context, message, deadline):
        if isinstance(message, BrokerRegistrationRequest):
            self.shortened.append(list(message.shortened_topics))
            error = next_of(self.registrations)
            self.epoch += 1
            return BrokerRegistrationResponse(
                error_code=error, broker_epoch=self.epoch, coordinator_shards=self.shards
            )
        self.heard.append(message)
        self.timeout_s = deadline - asyncio.get_running_loop().time()
        self.on_heartbeat()
        return next_of(self.heartbeats)


def next_of(answers):
    answer = answers.pop(0) if len(answers) > 1 else answers[0]
    if isinstance(answer, Exception):
        raise answer
    return answer


def made(controller, settings=None, shortened_topics=()):
    def now():
        return int(asyncio.get_running_loop().time() * 1000)

    lease = Lease(60_000, now, is_alone=False)
    config = NodeConfig({"broker.heartbeat.interval.ms": "1"} | (settings or {}))
    registration = BrokerRegistrationRequest(
        broker_id=1, cluster_id="c", shortened_topics=list(shortened_topics)
    )
    return BrokerLifecycle(
        config,
        controller,
        lease,
        ServiceState(
            config, partial(DeadlineTimer, asyncio.get_running_loop()), SimpleNamespace(has_silent=False)
        ),
        registration,
        lambda: OBSTACLES,
        lambda: 5,
        now,
        lambda: controller.is_in_image,
        lambda _: 8,
    ), lease


async def test_registration_is_repeated_until_there_is_a_controller():
    controller = Controller()
    controller.registrations = [AWAY, AWAY, ErrorCode.NOT_CONTROLLER, ErrorCode.NONE]
    lifecycle, _ = made(controller)
    assert await lifecycle.register() == lifecycle.broker_epoch == 12


async def test_a_node_with_other_coordinator_shards_does_not_join():
    """It would not find what consumer groups have committed."""
    controller = Controller()
    lifecycle, _ = made(controller)
    await lifecycle.register()
    controller.shards = 5
    with pytest.raises(RegistrationRefusedError, match=r"shards is 8, but .* set it to 5"):
        await lifecycle.register()


@pytest.mark.parametrize(
    ("error", "word"),
    [
        (ErrorCode.INCONSISTENT_CLUSTER_ID, "cluster c"),
        (ErrorCode.DUPLICATE_BROKER_REGISTRATION, "same node.id"),
    ],
)
async def test_a_cluster_that_does_not_want_the_node_says_why(error, word):
    controller = Controller()
    controller.registrations = [error]
    lifecycle, _ = made(controller, {"initial.broker.registration.timeout.ms": "10"})
    with pytest.raises(RegistrationRefusedError, match=word):
        await lifecycle.register()


async def test_it_serves_and_holds_its_lease_once_it_is_unfenced():
    controller = Controller()
    fenced = BrokerHeartbeatResponse(is_fenced=True)
    controller.heartbeats = [fenced, AWAY, BrokerHeartbeatResponse(is_fenced=False)]
    lifecycle, lease = made(controller)
    controller.on_heartbeat = lambda: seen.append((lifecycle.is_serving, lease.is_held()))
    seen = []
    await lifecycle.register()
    lifecycle.begin()
    await lifecycle.serving()
    assert seen == [(False, False)] * 3
    assert lease.is_held()
    assert [(beat.broker_epoch, beat.current_metadata_offset) for beat in controller.heard] == [(11, 5)] * 3
    told = [
        BrokerHealth(beat.offline_log_dirs, beat.unwritable_log_dirs, beat.want_fence)
        for beat in controller.heard
    ]
    assert told == [OBSTACLES] * 3
    lifecycle.stop()


async def test_a_node_that_does_not_follow_the_metadata_gives_up_its_lease_and_asks_to_be_fenced():
    controller = Controller()
    lifecycle, lease = made(controller)
    lifecycle.begin()
    await lifecycle.serving()
    lifecycle._health = lambda: BrokerHealth([], [], is_metadata_stale=True)
    seen = []
    asked = asyncio.Event()

    def on_heartbeat():
        seen.append(lease.is_held())
        if len(seen) == 2:
            asked.set()

    controller.on_heartbeat = on_heartbeat  # others may lead from then on
    lifecycle.heartbeat_now()
    await asked.wait()
    assert seen == [False, False], "a controller that knows nothing of it has confirmed the first"
    assert [beat.want_fence for beat in controller.heard[-2:]] == [True, True]
    lifecycle.stop()


async def test_a_fenced_node_stops_serving_at_once():
    controller = Controller()
    lifecycle, lease = made(controller)
    lifecycle.begin()
    await lifecycle.serving()
    controller.heartbeats = [BrokerHeartbeatResponse(is_fenced=True)]
    heard = asyncio.Event()
    controller.on_heartbeat = lambda: heard.set() if not lifecycle.is_serving else None
    lifecycle.heartbeat_now()
    await heard.wait()
    assert not lease.is_held()
    lifecycle.stop()


async def test_a_forgotten_registration_is_made_again():
    controller = Controller()
    stale = BrokerHeartbeatResponse(error_code=int(ErrorCode.STALE_BROKER_EPOCH))
    controller.heartbeats = [stale, BrokerHeartbeatResponse(is_fenced=False)]
    lifecycle, _ = made(controller)
    await lifecycle.register()
    lifecycle.begin()
    await lifecycle.serving()
    assert [beat.broker_epoch for beat in controller.heard][:2] == [11, 12]
    lifecycle.stop()


async def test_a_broker_that_the_controller_does_not_know_registers_once_its_metadata_shows_the_removal():
    controller = Controller()
    controller.is_in_image = True
    controller.heartbeats = [BrokerHeartbeatResponse(error_code=ErrorCode.STALE_BROKER_EPOCH)]
    lifecycle, _ = made(controller)
    await lifecycle._beat_once()
    assert not controller.shortened
    controller.is_in_image = False
    await lifecycle._beat_once()
    assert len(controller.shortened) == 1


async def test_lost_records_are_told_until_the_controller_knows_and_not_again():
    controller = Controller()
    controller.registrations = [AWAY, ErrorCode.NONE]
    lifecycle, _ = made(controller, shortened_topics=[b"t" * 16])
    await lifecycle.register()
    await lifecycle.register()
    assert controller.shortened == [[b"t" * 16], [b"t" * 16], []]


async def test_heartbeats_go_on_after_a_bug(monkeypatch):
    monkeypatch.setattr(module, "_FAILED_MS", 1)
    controller = Controller()
    controller.heartbeats = [
        ValueError("an answer that cannot be read"),
        BrokerHeartbeatResponse(is_fenced=False),
    ]
    lifecycle, _ = made(controller)
    lifecycle.begin()
    async with asyncio.timeout(5):
        await lifecycle.serving()
    lifecycle.stop()


async def test_leaving_waits_until_the_controller_lets_go():
    controller = Controller()
    lifecycle, _ = made(controller)
    lifecycle.begin()
    await lifecycle.serving()
    assert not await lifecycle.leave(timeout_ms=30)
    controller.heartbeats = [BrokerHeartbeatResponse(is_fenced=False, should_shut_down=True)]
    assert await lifecycle.leave(timeout_ms=5_000)
    assert controller.heard[-1].want_shut_down


async def test_a_node_without_a_lease_and_a_controller_leaves_at_once():
    controller = Controller()
    controller.heartbeats = [AWAY]
    lifecycle, _ = made(controller)
    lifecycle.begin()
    assert not await asyncio.wait_for(lifecycle.leave(timeout_ms=60_000), 5)


async def test_a_node_that_is_not_registered_says_why_at_once_and_once(caplog):
    controller = Controller()
    controller.registrations = [AWAY, AWAY, AWAY, ErrorCode.NONE]
    lifecycle, _ = made(controller)
    await lifecycle.register()
    (warning,) = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert "not registered this node yet: c1:9093 refuses (controller.quorum.voters)" in warning


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (AWAY, "c1:9093 refuses"),
        (
            BrokerHeartbeatResponse(error_code=int(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)),
            "ClusterAction",
        ),
    ],
)
async def test_a_node_whose_heartbeats_are_not_confirmed_says_why(caplog, answer, reason):
    controller = Controller()
    controller.heartbeats = [answer, answer, BrokerHeartbeatResponse(is_fenced=False)]
    lifecycle, _ = made(controller)
    lifecycle.begin()
    await lifecycle.serving()
    lifecycle.stop()
    (warning,) = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert "accepts no writes" in warning and reason in warning


@pytest.mark.parametrize(
    ("interval", "session", "sent_every_ms", "warnings"),
    [("250", "2000", 250, 0), ("2000", "2000", 666, 1), ("2000", "9000", 2_000, 0)],
)
async def test_heartbeats_are_frequent_enough_for_the_lease(
    caplog, interval, session, sent_every_ms, warnings
):
    """2000 is Kafka's interval, and stands in many files."""
    lifecycle, _ = made(
        Controller(), {"broker.heartbeat.interval.ms": interval, "broker.session.timeout.ms": session}
    )
    assert lifecycle._interval_ms == sent_every_ms
    assert len(caplog.records) == warnings


async def test_a_slow_answer_is_awaited_for_half_the_session_and_shortens_the_next_pause():
    controller, now_ms = Controller(), [0]
    lifecycle, _ = made(controller, {"broker.heartbeat.interval.ms": "250"})
    lifecycle._elapsed_ms = lambda: now_ms[-1]
    controller.on_heartbeat = lambda: now_ms.append(200)
    assert await lifecycle._beat_once() == 51
    assert 2 < controller.timeout_s < 3.26
