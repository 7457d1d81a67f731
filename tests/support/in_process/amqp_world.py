"""AMQP's rows in an image, with a router that follows their changes."""

from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.amqp.routing import ExchangeRouter
from odradek.node.controller.queues import amqp_topology
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.records import TopicRecord
from odradek.proto.amqp.tables import field_of, write_table


def exchange(name, kind, *, is_delayed=False):
    arguments = write_table({"x-delayed-type": field_of(kind)} if is_delayed else {})
    kind = "x-delayed-message" if is_delayed else kind
    return AmqpExchangeRecord(key=f"amqp.{name}", vhost="/", name=name, kind=kind, arguments=arguments)


def queue(name):
    return DeclaredQueueRecord(key=f"amqp.{name}", name=name, target_topic="t")


def binding(source, destination, key="", table=None, **flags):
    row = AmqpBindingRecord(source=f"amqp.{source}", destination=f"amqp.{destination}", **flags)
    row.routing_key, row.arguments = key, write_table(table or {})
    return row


class AmqpWorld(ImageWorld):
    def __init__(self, rows):
        self.router = ExchangeRouter()
        super().__init__()
        self.commit([TopicRecord(name="t", topic_id=bytes([1]) * 16), *rows])

    def commit(self, records):
        before = self.image
        super().commit(records)
        self.router.forget_unbound(before, self.image)

    def removals(self, row):
        return finish(amqp_topology.removals(self.image, [row]))
