from odradek.node.config import NodeConfig
from odradek.node.coordinator.config import CoordinatorConfig, settings_to_register
from odradek.node.metadata.image import BrokerImage, MetadataImage, ResourceType
from odradek.node.metadata.persistent_map import PersistentMap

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


def with_group(**configs):
    own = {name.replace("_", "."): value for name, value in configs.items()}
    return MetadataImage(configs=PersistentMap().updated({(ResourceType.GROUP, "g"): own}))


def test_a_group_has_its_own_settings_within_the_bounds_and_else_those_of_the_broker():
    node = NodeConfig({"group.streams.max.size": "4", "group.streams.heartbeat.interval.ms": "6000"})
    image = with_group(
        consumer_session_timeout_ms="50000",
        consumer_heartbeat_interval_ms="1",
        streams_num_standby_replicas="9",
        streams_rack_aware_assignment_tags="zone, host",
    )
    config = CoordinatorConfig(node, image)
    assert config.of_group(image, "consumer", "g")[:6] == (
        True,
        50000,
        5000,
        1000,
        2**31 - 1,
        ("uniform", "range"),
    )
    streams = (True, 45000, 6000, 1000, 4, ("sticky",), 2, 3000, 60000, 10000, ("zone", "host"))
    assert config.of_group(image, "streams", "g") == streams
    assert config.of_group(image, "consumer", "other").session_timeout_ms == 45000
    assert config.of_group(with_group(consumer_session_timeout_ms="46000"), "consumer", "g")[1] == 46000


def test_voters_take_the_group_settings_of_brokers_unless_a_dynamic_one_overrides_them():
    given = {
        "group.consumer.assignors": "com.example.Mine,org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        "group.consumer.assignment.interval.ms": "7",
        "group.consumer.migration.policy": "UPGRADE",
        "group.coordinator.rebalance.protocols": "classic,consumer",
    }
    told = settings_to_register(NodeConfig(BROKER | given))
    image = MetadataImage(brokers={7: BrokerImage(7, 1, b"", {}, coordinator_settings=told)})
    config = CoordinatorConfig(NodeConfig(), image)
    settings = config.of_group(image, "consumer", "g")
    assert (settings.assignors, settings.assignment_interval_ms) == (("range",), 7)
    assert config.migration_policy == "upgrade" and not config.of_group(image, "streams", "g").is_enabled
    config.follow(NodeConfig(cluster_wide={"group.consumer.assignment.interval.ms": "9"}), image)
    assert config.of_group(image, "consumer", "g").assignment_interval_ms == 9


def test_a_voter_that_is_no_broker_follows_the_dynamic_settings_of_a_broker():
    controller = NodeConfig(
        BROKER | {"process.roles": "controller", "node.id": "1", "listeners": "CONTROLLER://:1"}
    )
    own = {(ResourceType.BROKER, "7"): {"group.streams.assignment.interval.ms": "3"}}
    image = MetadataImage(brokers={7: BrokerImage(7, 1, b"", {})}, configs=PersistentMap().updated(own))
    assert CoordinatorConfig(controller, image).of_group(image, "streams", "g").assignment_interval_ms == 3
    assert (
        CoordinatorConfig(NodeConfig(), image).of_group(image, "streams", "g").assignment_interval_ms == 1000
    )
