"""The limits of a dead-letter topic, on a node in virtual time that has the topic `t`."""

import asyncio

import pytest
from tests.support.in_process import stream_node
from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.controller.configs.configs import AlterConfigOp, ConfigAlteration
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.dead_letters.topic_limits import DeadLetterLimits
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

DAY_MS = 86_400_000


async def retain(node, topic, days):
    """Sets the retention of a topic, and returns that of `dlq.q` a moment later."""
    change = AlterConfigOp("retention.ms", 0, str(max(days * DAY_MS, -1)))
    await node.services.controller.incremental_alter_configs(
        [ConfigAlteration(ResourceType.TOPIC, topic, [change])]
    )
    await asyncio.sleep(0.1)
    return node.services.log_config("dlq.q").retention_ms // DAY_MS


@on_node
async def test_a_new_one_has_the_limits_of_an_older_topic(node):
    await node.create(
        "q", 1, [("retention.ms", "1"), ("max.message.bytes", "5000000"), ("min.insync.replicas", "2")]
    )
    await Queue(node.services).create()
    config = node.services.log_config("dlq.q")
    assert (config.retention_ms, config.max_message_bytes, config.min_insync_replicas) == (
        1,
        5_000_000,
        2,
    )


@on_node
async def test_the_retention_follows_upwards_until_a_user_sets_it(node):
    await retain(node, "t", 10)
    await Queue(node.services).create(topic="t")
    assert [await retain(node, "t", days) for days in (30, 1, 2, 40)] == [30, 30, 30, 40]
    assert [await retain(node, "dlq.q", 20), await retain(node, "t", -1)] == [20, 20]


@pytest.mark.parametrize(("queue_days", "expected_days"), [(10, 20), (30, 30)])
@on_node
async def test_it_follows_again_when_both_get_a_limit_back(node, queue_days, expected_days):
    await retain(node, "t", 20)
    await Queue(node.services).create(topic="t")
    await asyncio.sleep(3)
    assert await retain(node, "t", -1) == -1
    assert await retain(node, "t", queue_days) == -1
    assert await retain(node, "dlq.q", 20) == expected_days
    assert await retain(node, "t", 40) == 40


@on_node
async def test_a_user_can_give_it_its_last_limit_while_the_queue_has_none(node):
    await retain(node, "t", 20)
    await Queue(node.services).create(topic="t")
    await asyncio.sleep(3)
    assert await retain(node, "t", -1) == -1
    await asyncio.sleep(3)
    assert await retain(node, "dlq.q", 20) == 20
    assert [await retain(node, "t", days) for days in (40, -1)] == [20, 20]


@on_node
async def test_an_older_one_that_queues_share_gets_the_longest_retention(node):
    await node.create("dlq.q", 1)
    for name, retention_ms, expected in ("a", 9 * DAY_MS, 9 * DAY_MS), ("b", -1, -1), ("c", 20 * DAY_MS, -1):
        configs = {"retention.ms": str(retention_ms)}
        await Queue(node.services, name).create(dead_letter_topic="dlq.q", topic_configs=configs)
        await asyncio.sleep(3)
        assert node.services.log_config("dlq.q").retention_ms == expected


@on_node
async def test_another_controller_knows_which_retention_is_inherited(node):
    await retain(node, "t", 3)
    await Queue(node.services).create(topic="t")
    await asyncio.sleep(3)
    assert [await retain(node, "t", days) for days in (7, 1)] == [7, 7]
    old = node.services.queues._dead_letter_limits
    old.stop()
    new = DeadLetterLimits(
        old._controller, old._coordinators, old._configs, node.services.shares.ports.new_timer
    )
    node.services.controller.subscribe(new.on_image)
    assert await retain(node, "t", 40) == 40
    new.stop()


@pytest.fixture
def with_acls(monkeypatch):
    acls = [f"authorizer.class.name={STANDARD_AUTHORIZER}", "super.users=User:ANONYMOUS"]
    monkeypatch.setattr(stream_node, "SETTINGS", stream_node.SETTINGS + acls)


@on_node
async def test_with_acls_a_queue_does_not_change_that_of_another(node, with_acls):
    await Queue(node.services).create()
    await Queue(node.services, "other").create(topic="t", dead_letter_topic="dlq.q")
    assert [await retain(node, "t", -1), await retain(node, "q", 9)] == [7, 9]


@on_node
async def test_a_controller_that_takes_over_does_not_wait_for_the_next_check(node, monkeypatch):
    with monkeypatch.context() as patch:  # as under a controller of 0.3.0
        patch.setattr("odradek.node.queues.dead_letters.topic_limits.follows", lambda *_: False)
        await Queue(node.services).create()
        assert await retain(node, "q", -1) == 7
        await asyncio.sleep(5)
    node.services.controller.on_leadership_change()
    await asyncio.sleep(3)
    assert node.services.log_config("dlq.q").retention_ms == -1
