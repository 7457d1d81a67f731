"""The controller's rules for SNS's topics and subscriptions."""

import pytest
from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.queues import sns_topology
from odradek.node.metadata.sns_tables import (
    SnsSubscriptionRecord,
    SnsTopicRecord,
    subscription_of_queue,
    subscriptions_of,
)


class World(ImageWorld):
    def topic(self, name, **fields):
        self.commit(finish(sns_topology.change_topic(self.image, SnsTopicRecord(name=name, **fields))))

    def subscription(self, topic, subscription_id, **fields):
        row = SnsSubscriptionRecord(topic=topic, subscription_id=subscription_id, **fields)
        self.commit(sns_topology.change_subscription(self.image, row))

    def ids(self, topic):
        return {one.subscription_id for one in subscriptions_of(self.image.sns_subscription_index, topic)}


def test_a_topic_has_one_subscription_for_each_queue_and_takes_them_along():
    world = World()
    for topic in "a", "b":
        world.topic(topic)
        world.subscription(topic, "1", queue="q")
        world.subscription(topic, "2", queue="q")
        world.subscription(topic, "3", queue="r")
    assert world.ids("a") == {"1", "3"}

    world.topic("a", is_removed=True)
    world.subscription("b", "3", is_removed=True)
    assert list(world.image.sns_subscription_index) == ["b"]
    assert list(world.image.sns_subscriptions) == [("b", "1")]
    with pytest.raises(ItemError, match="was deleted"):
        world.subscription("a", "4", queue="q")


@pytest.mark.parametrize("order", [1, -1])
def test_a_queue_finds_the_subscription_that_has_replaced_its_earlier_one(order):
    world = World()
    world.topic("a")
    world.subscription("a", "1", queue="q")
    world.subscription("a", "2", queue="r")
    new = SnsSubscriptionRecord(topic="a", subscription_id="3", queue="q")
    world.commit([SnsSubscriptionRecord(topic="a", subscription_id="1", is_removed=True), new][::order])
    assert subscription_of_queue(world.image.sns_subscription_index, "a", "q") == new

    world.subscription("a", "3", is_removed=True)
    world.subscription("a", "4", queue="q")
    assert world.ids("a") == {"2", "4"}


def test_a_change_replaces_only_the_row_that_its_client_has_seen():
    world = World()
    world.topic("a", created_ms=5)
    world.topic("a", created_ms=6)
    for _ in range(2):
        world.topic("a", created_ms=5, revision=1, tags=b"first")
    with pytest.raises(ItemError, match="another client"):
        world.topic("a", created_ms=5, revision=1, tags=b"second")
    with pytest.raises(ItemError, match="another client"):
        world.topic("a", created_ms=4, revision=2, tags=b"of an earlier topic")
    world.topic("a", created_ms=4, is_removed=True)
    assert world.image.sns_topics["a"].tags == b"first"
