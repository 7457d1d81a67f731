from odradek.node.config import NodeConfig
from odradek.node.coordinator.config import CoordinatorConfig, settings_to_register
from odradek.node.metadata.image import BrokerImage, MetadataImage

BROKER = {
    "process.roles": "broker",
    "node.id": "7",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@h:1",
}


def test_voters_follow_the_broker_that_registered_last_and_else_their_own_settings():
    def broker(number, epoch, minutes):
        told = settings_to_register(NodeConfig(BROKER | {"offsets.retention.minutes": minutes}))
        return BrokerImage(number, epoch, b"", {}, coordinator_settings=told)

    own = NodeConfig({"offsets.retention.minutes": "1", "group.max.size": "9"})
    assert settings_to_register(own) == ()
    limits = CoordinatorConfig(own, MetadataImage(brokers={7: broker(7, 20, "3"), 8: broker(8, 10, "2")}))
    assert (limits.offsets_retention_ms, limits.max_size) == (180_000, 9)
    limits.follow(own, MetadataImage())
    assert limits.offsets_retention_ms == 60_000
