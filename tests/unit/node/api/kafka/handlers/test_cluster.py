from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from tests.unit.node.api.kafka.handlers.responses import NOT_ASKED, error, pick

from odradek.node.cluster.addresses import BrokerAddresses
from odradek.node.config import ListenerConfig

ELR = "eligible.leader.replicas.version"


async def api_versions(kafka, version, name="librdkafka", release="2.16.1"):
    return await kafka.ask(
        "API_VERSIONS", version, client_software_name=name, client_software_version=release
    )


async def update(kafka, level, version=2, times=1, validate_only=False, **how):
    updates = [{"feature": ELR, "max_version_level": level, **how}] * times
    return await kafka.ask("UPDATE_FEATURES", version, feature_updates=updates, validate_only=validate_only)


async def test_api_versions_lists_the_apis_of_clients_and_the_features(kafka):
    for version in range(6):
        response = await api_versions(kafka, version)
        assert pick(response.api_keys[:2], "api_key min_version max_version") == [(0, 0, 13), (1, 4, 18)]
        assert not {56, 58, 62, 63, 67, 73} & set(pick(response.api_keys, "api_key")), "those between nodes"
        supported = pick(response.supported_features, "name min_version max_version")
        assert (("metadata.version", 7, 33) in supported, (ELR, 0, 1) in supported) == (
            version >= 3,
            version >= 4,
        )
    assert (ELR, 1, 1) in pick(response.finalized_features, "name min_version_level max_version_level")
    assert response.finalized_features_epoch == kafka.node.image.applied_index
    for software in (("", "1"), ("x", ""), ("-x", "1"), ("a b", "1"), ("x", "1-")):
        assert error(await api_versions(kafka, 3, *software)) == "INVALID_REQUEST"


async def test_a_client_that_meant_another_cluster_or_node_is_told_to_bootstrap_again(start):
    protocols = "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    kafka = await start(
        {"listener.security.protocol.map": protocols, "controller.listener.names": "CONTROLLER"}
    )
    ours = kafka.node.image.cluster_id
    for cluster_id, node_id, context, expected in (
        (None, -1, {}, "NONE"),
        (ours, 1, {}, "NONE"),
        (ours, 2, {}, "REBOOTSTRAP_REQUIRED"),
        ("other", 1, {}, "REBOOTSTRAP_REQUIRED"),
        ("", 1, {}, "REBOOTSTRAP_REQUIRED"),
        (ours, -1, {}, "INVALID_REQUEST"),
        (None, 1, {}, "INVALID_REQUEST"),
        ("other", 2, {"listener": "CONTROLLER"}, "NONE"),
        (None, 1, {"listener": "CONTROLLER"}, "INVALID_REQUEST"),
        ("other", 2, {"listener": "LOGIN"}, "NONE"),
        ("other", 2, {"listener": "LOGIN", "principal": "User:alice"}, "REBOOTSTRAP_REQUIRED"),
    ):
        software = {"client_software_name": "java", "client_software_version": "4.4.0"}
        response = await kafka.ask(
            "API_VERSIONS", 5, context, cluster_id=cluster_id, node_id=node_id, **software
        )
        assert (error(response), bool(response.api_keys)) == (expected, expected == "NONE"), (
            cluster_id,
            node_id,
        )


async def test_brokers_are_described_as_the_client_can_reach_them(kafka):
    await kafka.register(2, fenced=True, rack="r")
    await kafka.register(3, listener="OTHER")
    plain = await kafka.ask("DESCRIBE_CLUSTER")
    full = await kafka.ask(
        "DESCRIBE_CLUSTER", include_fenced_brokers=True, include_cluster_authorized_operations=True
    )
    assert pick(plain.brokers, "broker_id host port") == [(1, "127.0.0.1", 19092)]
    assert pick(full.brokers[1:], "broker_id port rack is_fenced") == [(2, kafka.closed_port, "r", True)]
    assert pick([plain, full], "cluster_authorized_operations") == [NOT_ASKED, 8096]
    assert pick(plain, "cluster_id controller_id") == (kafka.node.image.cluster_id, 1)
    for fenced, controller_id in ((1, 3), (3, -1)):
        await kafka.register(fenced, fenced=True)
        assert (await kafka.ask("DESCRIBE_CLUSTER")).controller_id == controller_id
    for kind, expected in ((2, "MISMATCHED_ENDPOINT_TYPE"), (9, "UNSUPPORTED_ENDPOINT_TYPE")):
        assert error(await kafka.ask("DESCRIBE_CLUSTER", endpoint_type=kind)) == expected


async def test_this_node_is_where_the_listener_of_the_client_is_advertised(kafka):
    advertised = {
        "A": ListenerConfig("A", "outside", 0, "PLAINTEXT"),
        "B": ListenerConfig("B", "", 9093, "PLAINTEXT"),
    }
    hosts = {"A": "inside", "B": "0.0.0.0", "C": "named"}
    bound = [ListenerConfig(name, host, 0, "PLAINTEXT") for name, host in hosts.items()]
    kafka.node.cluster = BrokerAddresses(1, bound, advertised, lambda: kafka.node.image)
    for listener, address in (("A", ("outside", 19092)), ("B", ("dialled", 9093)), ("C", ("named", 19092))):
        response = await kafka.ask("DESCRIBE_CLUSTER", context={"listener": listener})
        assert pick(response.brokers, "host port") == [address]


@pytest.mark.parametrize("version", range(3))
async def test_a_downgrade_must_be_asked_for_and_needs_no_other_node(kafka, version):
    await kafka.register(2)
    down = {"allow_downgrade": True, "upgrade_type": 3}
    rejected = await update(kafka, 0, version)
    assert error(rejected) == "INVALID_UPDATE_VERSION" and rejected.error_message and not rejected.results
    assert error(await update(kafka, 0, version, times=2, **down)) == "INVALID_REQUEST"
    assert (
        error(await update(kafka, 0, validate_only=True, **down)) == "NONE"
        and ELR in kafka.node.image.features
    )
    response = await update(kafka, 0, version, **down)
    assert pick(response, "error_code error_message") == (0, None) and ELR not in kafka.node.image.features
    assert pick(response.results, "feature error_code") == ([(ELR, 0)] if version < 2 else [])


async def test_an_upgrade_needs_every_node_even_one_that_is_down(kafka):
    await update(kafka, 0, upgrade_type=3)
    await kafka.register(2, fenced=True)
    assert (
        "Broker 2 does not answer, and may run an earlier release" in (await update(kafka, 1)).error_message
    )
    for highest, reason in (
        ([], "Broker 2 does not support it"),
        ([0], "Broker 2 supports only 0-0"),
        ([2], ""),
    ):
        features = [SimpleNamespace(name=ELR, min_version=0, max_version=level) for level in highest]
        kafka.node.router.attempt = AsyncMock(return_value=SimpleNamespace(supported_features=features))
        response = await update(kafka, 1)
        assert error(response) == ("INVALID_UPDATE_VERSION" if reason else "NONE")
        assert reason in (response.error_message or "") and (ELR in kafka.node.image.features) == (not reason)


async def test_a_wildcard_listener_is_where_the_client_dialled_until_another_host_joins(kafka):
    kafka.node.cluster = BrokerAddresses(1, (), {}, lambda: kafka.node.image)
    await kafka.register(1)
    await kafka.register(1001, first_process_id=1)
    brokers = (await kafka.ask("DESCRIBE_CLUSTER")).brokers
    assert pick(brokers, "host port") == [("dialled", 19092), ("dialled", kafka.closed_port)]
    await kafka.register(2)
    assert pick((await kafka.ask("DESCRIBE_CLUSTER")).brokers, "host") == ["127.0.0.1"] * 3
