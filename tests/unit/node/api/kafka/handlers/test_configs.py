import pytest
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.config.node_config import ConfigSource, NodeConfig
from odradek.node.controller.configs.effective_configs import EffectiveConfigs

TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
QUEUE = "odradek.queue.enable"
SESSION = "consumer.session.timeout.ms"


def resource(kind, name, config=None, value=None):
    named = {"resource_type": kind, "resource_name": name}
    return named if config is None else {**named, "configs": [{"name": config, "value": value}]}


async def alter(kafka, *resources, api="INCREMENTAL_ALTER_CONFIGS", **more):
    return (await kafka.ask(api, resources=list(resources), **more)).responses


async def describe(kafka, kind, name, *keys, **more):
    resources = [{**resource(kind, name), "configuration_keys": list(keys)}]
    return (await kafka.ask("DESCRIBE_CONFIGS", resources=resources, **more)).results[0]


@pytest.mark.parametrize(
    ("kind", "name", "config", "before", "source"),
    [
        (TOPIC, "t", "segment.ms", [("604800000", 5)], ConfigSource.DYNAMIC_TOPIC_CONFIG),
        (BROKER, "1", "message.max.bytes", [("1048588", 5)], ConfigSource.DYNAMIC_BROKER_CONFIG),
        (BROKER, "", "message.max.bytes", [], ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
        (GROUP, "g", SESSION, [("46000", 4)], ConfigSource.DYNAMIC_GROUP_CONFIG),
        (METRICS, "m", "interval.ms", [("300000", 5)], ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG),
    ],
)
async def test_a_config_is_described_with_its_source(start, kind, name, config, before, source):
    kafka = await start({f"group.{SESSION}": 46000})
    await kafka.create("t")
    for validate_only, expected in ((True, before), (False, [("50000", source)])):
        assert error(
            await alter(kafka, resource(kind, name, config, "50000"), validate_only=validate_only)
        ) == ["NONE"]
        found = await describe(kafka, kind, name, config, "nope", include_synonyms=True)
        assert pick(found.configs, "value config_source") == expected
    assert pick(found.configs[0].synonyms[0], "name value source") == (config, "50000", source)


async def test_defaults_of_topics_follow_the_broker_and_details_come_on_request(kafka):
    await kafka.create("t")
    every = (await describe(kafka, TOPIC, "t")).configs
    assert len(every) == 44 and not any(one.synonyms or one.documentation for one in every)
    await alter(kafka, resource(BROKER, "", "log.retention.ms", "7"))
    (one,) = (await describe(kafka, TOPIC, "t", "retention.ms", include_documentation=True)).configs
    assert pick(one, "value config_type read_only") == ("7", 5, False) and one.documentation


async def test_a_broker_hides_its_secrets(kafka):
    name = "listener.name.internal.ssl.keystore.password"
    await alter(kafka, resource(BROKER, "1", name, "hush"))
    found = await describe(kafka, BROKER, "1", include_synonyms=True, include_documentation=True)
    assert (name, None, True) in pick(found.configs, "name value is_sensitive") and "hush" not in repr(found)
    assert ("node.id", True) in pick(found.configs, "name read_only")


async def test_resources_that_cannot_be_described(kafka):
    for expected, resources in {
        "UNKNOWN_TOPIC_OR_PARTITION": [(TOPIC, "no")],
        "INVALID_TOPIC_EXCEPTION": [(TOPIC, "n o"), (TOPIC, "")],
        "INVALID_REQUEST": [
            (BROKER, "2"),
            (LOGGER, "x"),
            (LOGGER, ""),
            (GROUP, ""),
            (METRICS, ""),
            (-1, "x"),
        ],
    }.items():
        for kind, name in resources:
            found = await describe(kafka, kind, name)
            assert pick(found, "resource_type resource_name configs") == (kind, name, [])
            assert error(found) == expected and found.error_message


async def test_alter_configs_replaces_all_and_the_incremental_form_has_operations(kafka):
    await kafka.create("t", configs={"flush.ms": "9"})
    asked = [(BROKER, "9"), (TOPIC, "t"), (LOGGER, "1"), (TOPIC, "no")]
    found = await alter(kafka, *(resource(*one, "retention.ms", "5") for one in asked), api="ALTER_CONFIGS")
    assert pick(found, "resource_type resource_name") == asked
    assert error(found) == ["INVALID_REQUEST", "NONE", "INVALID_REQUEST", "UNKNOWN_TOPIC_OR_PARTITION"]
    append = {"name": "cleanup.policy", "config_operation": 2, "value": "compact"}
    await alter(kafka, {**resource(TOPIC, "t"), "configs": [append]})
    assert kafka.node.image.config(TOPIC, "t") == {"retention.ms": "5", "cleanup.policy": "delete,compact"}


async def test_a_forwarded_change_may_name_only_the_broker_that_received_it(kafka):
    await kafka.register(2)
    changes = [resource(BROKER, name, "log.cleaner.threads", "2") for name in ("1", "2", "")]
    found = await alter(kafka, *changes, context={"received_by": 2})
    assert error(found) == ["INVALID_REQUEST", "NONE", "NONE"]
    assert "broker 2: send requests for broker '1'" in found[0].error_message


async def test_resources_are_listed_by_type(kafka):
    await kafka.create("t")
    await alter(kafka, resource(GROUP, "g", SESSION, "50000"), resource(METRICS, "m", "interval.ms", "1000"))
    every = [(TOPIC, "t"), (BROKER, "1"), (LOGGER, "1"), (METRICS, "m"), (GROUP, "g")]
    for version, kinds, expected in (
        (0, [], [(METRICS, "m")]),
        (1, [], every),
        (1, [TOPIC, TOPIC], every[:1]),
    ):
        response = await kafka.ask("LIST_CONFIG_RESOURCES", version, resource_types=kinds)
        assert pick(response.config_resources, "resource_type resource_name") == expected
    assert error(await kafka.ask("LIST_CONFIG_RESOURCES", resource_types=[TOPIC, 3])) == "UNSUPPORTED_VERSION"


async def test_a_group_shows_the_broker_settings_behind_its_configs_and_internal_ones_once_set(kafka):
    interval, internal = "consumer.assignment.interval.ms", "streams.task.offset.interval.ms"
    every = {one.name: one.value for one in (await describe(kafka, GROUP, "g")).configs}
    assert len(every) == 30 and internal not in every and every["streams.assignor.name"] == "sticky"
    await alter(
        kafka, resource(BROKER, "", f"group.{interval}", "2000"), resource(GROUP, "g", internal, " 020000")
    )
    found = (await describe(kafka, GROUP, "g", interval, internal, include_synonyms=True)).configs
    assert pick(found, "value config_source") == [("2000", 3), ("20000", 8)]
    assert pick(found[0].synonyms, "name value source") == [
        (f"group.{interval}", "2000", 3),
        (f"group.{interval}", "1000", 5),
    ]
    limits = kafka.node.coordinator_config
    assert limits.of_group(kafka.node.image, "consumer", "g").assignment_interval_ms == 2000
    assert limits.of_group(kafka.node.image, "streams", "g").task_offset_interval_ms == 20000


async def test_group_configs_that_kafka_refuses_change_nothing(start):
    kafka = await start({"group.consumer.min.session.timeout.ms": 100})
    for config, value in (
        ("nope", "1"),
        (SESSION, "x"),
        (SESSION, "99"),
        (SESSION, "60001"),
        (SESSION, "5000"),  # not above the heartbeat interval
        ("streams.assignor.name", "uniform"),
        ("streams.rack.aware.assignment.tags", "a, a"),
        ("streams.num.standby.replicas", "3"),
        ("streams.num.warmup.replicas", "21"),
        ("streams.task.offset.interval.ms", "10"),
        ("errors.deadletterqueue.topic.name", "__x"),
        ("share.auto.offset.reset", "soon"),
        ("odradek.share.max.deliveries", "32768"),
    ):
        (result,) = await alter(kafka, resource(GROUP, "g", config, value))
        assert error(result) == "INVALID_CONFIG" and config in result.error_message
    assert not kafka.node.image.config(GROUP, "g")


async def test_a_topic_may_become_a_queue_and_then_stays_one(kafka):
    await kafka.create("t")
    for value in ("false", " TRUE "):
        assert error(await alter(kafka, resource(TOPIC, "t", QUEUE, value))) == ["NONE"]
    deletion = {**resource(TOPIC, "t"), "configs": [{"name": QUEUE, "config_operation": 1, "value": None}]}
    for result in (
        *await alter(kafka, resource(TOPIC, "t", QUEUE, "false")),
        *await alter(kafka, deletion),
        *await alter(kafka, resource(TOPIC, "t", "retention.ms", "5"), api="ALTER_CONFIGS"),
    ):
        assert error(result) == "INVALID_CONFIG" and f"{QUEUE} cannot be switched off" in result.error_message
    assert error(await alter(kafka, resource(TOPIC, "t", "retention.ms", "5"))) == ["NONE"]


async def test_a_queue_is_never_compacted(kafka):
    await kafka.create("queue", configs={QUEUE: "true"})
    await kafka.create("table", configs={"cleanup.policy": "compact"})
    await kafka.create("plain")
    default = resource(BROKER, "", "log.cleanup.policy", "compact")
    for change in (
        resource(TOPIC, "queue", "cleanup.policy", "compact,delete"),
        resource(TOPIC, "table", QUEUE, "true"),
        default,
    ):
        (result,) = await alter(kafka, change)
        assert error(result) != "NONE" and QUEUE in result.error_message
    for change in (resource(TOPIC, "queue", "cleanup.policy", "delete"), default):
        assert error(await alter(kafka, change)) == ["NONE"]
    assert error(await alter(kafka, resource(TOPIC, "plain", QUEUE, "true"))) == ["INVALID_CONFIG"]


async def test_a_queue_does_not_inherit_compaction_from_the_file_of_another_node(kafka):
    await kafka.create("queue", configs={QUEUE: "true"})
    other = EffectiveConfigs(NodeConfig({"log.cleanup.policy": "compact"}))
    config = other.log_config(kafka.node.image, "queue")
    assert config.queue_enable and config.cleanup_policy == {"delete"}


async def test_the_controller_validates_with_the_bounds_that_brokers_registered(kafka):
    interval = "group.consumer.assignment.interval.ms"
    changes = resource(GROUP, "g", SESSION, "6000"), resource(BROKER, "", interval, "20000")
    assert error(await alter(kafka, *changes)) == ["INVALID_CONFIG", "INVALID_REQUEST"]
    bounds = ("group.consumer.min.session.timeout.ms=6000", "group.consumer.max.assignment.interval.ms=20000")
    await kafka.register(2, coordinator_settings=bounds)
    assert error(await alter(kafka, *changes)) == ["NONE", "NONE"]
    settings = kafka.node.coordinator_config.of_group(kafka.node.image, "consumer", "g")
    assert (settings.session_timeout_ms, settings.assignment_interval_ms) == (6000, 20000)
    of_one = resource(BROKER, "2", interval, "20001")
    assert error(await alter(kafka, of_one, context={"received_by": 2})) == ["INVALID_REQUEST"]


async def test_settings_of_a_new_cluster_are_described_with_the_values_in_effect(kafka):
    names = "odradek.cluster.id", "transaction.state.log.num.partitions"
    described = await describe(kafka, BROKER, str(kafka.node.node_id), *names)
    transactions = kafka.node.internal_topics.topic("__transaction_state")
    assert [one.value for one in described.configs] == [
        kafka.node.image.cluster_id,
        str(len(transactions.partitions)),
    ]
