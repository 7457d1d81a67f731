"""Settings of groups, log levels, features and the check of a node's identity, with real nodes and Kafka's tools."""

from itertools import pairwise

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from tests.support.clients import confluent
from tests.support.clients.kafka_messages import ask
from tests.support.clients.toolchains import kafka_tool
from tests.support.processes.roles import Isolated
from tests.support.processes.servers import HOST, Odradek, Server, free_port, quiet_ports
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.client.descriptions import ConfigChange
from odradek.client.descriptions import ConfigResource as Resource
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode

pytestmark = pytest.mark.timeout(240)
LOGGER, SESSION = "odradek.node.net", "consumer.session.timeout.ms"


def check_identity(server, cluster_id, node_id):
    software = {"client_software_name": "test", "client_software_version": "1"}
    return ask(server, ApiKey.API_VERSIONS, 5, cluster_id=cluster_id, node_id=node_id, **software).error_code


@pytest.mark.ci
def test_separate_roles_have_group_settings_and_log_levels_of_each_node(tmp_path):
    grpc = f"{HOST}:{free_port()}"
    with Isolated(tmp_path, brokers=2, controllers=1) as cluster, sync.Admin(grpc) as admin:
        for node in (1, 2):
            cluster.nodes[node].configure({"group.consumer.min.session.timeout.ms": "6000"})
        cluster.nodes[1].configure({"odradek.grpc.listener": grpc})
        cluster.start()

        def levels(*nodes):
            return [
                one.value for node in nodes for one in admin.list_configs(Resource.loggers(node), [LOGGER])
            ]

        entry = ConfigEntry(SESSION, "6000", incremental_operation=AlterConfigOpType.SET)
        group, kafka = ConfigResource("group", "g", incremental_configs=[entry]), confluent.admin(cluster)
        kafka.incremental_alter_configs([group])[group].result(30)
        wait_until(
            lambda: admin.list_configs(Resource.group("g"), [SESSION])[0].value == "6000",
            10,
            "the setting",
        )

        admin.update_configs(Resource.loggers(101), [ConfigChange(LOGGER, "ERROR")])
        assert levels(1, 2, 101) == ["INFO", "INFO", "ERROR"]
        cluster_id = cluster.view().cluster_id
        found = [check_identity(cluster.nodes[node], cluster_id, 1) for node in (1, 2, 101)]
        assert found == [ErrorCode.NONE, ErrorCode.REBOOTSTRAP_REQUIRED, ErrorCode.NONE]
        (deleted,) = ask(cluster.nodes[2], ApiKey.DELETE_GROUPS, 3, groups_names=["g"]).results
        assert deleted.error_code == ErrorCode.GROUP_ID_NOT_FOUND

        cluster.kill(101)
        admin.update_configs(Resource.loggers(2), [ConfigChange(LOGGER, "DEBUG")])
        change = {"resource_type": 8, "resource_name": "1", "configs": [{"name": LOGGER, "value": "WARN"}]}
        (result,) = ask(cluster.nodes[1], ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=[change]).responses
        assert not result.error_code and levels(1, 2) == ["WARN", "DEBUG"]


@pytest.mark.long
def test_each_process_of_a_node_checks_for_its_own_id(tmp_path):
    # The step is at most 10,000.
    first, second = min(pairwise(sorted(quiet_ports(4))), key=lambda pair: pair[1] - pair[0])
    settings = {"odradek.processes": "2", "odradek.processes.port.step": str(second - first)}
    with Server(Odradek(), tmp_path, settings, first) as server:
        server.start()
        cluster_id = confluent.admin(server).list_topics(timeout=30).cluster_id
        for server.port, own, other in ((first, 1, 1001), (second, 1001, 1)):
            assert check_identity(server, cluster_id, own) == ErrorCode.NONE
            assert check_identity(server, cluster_id, other) == ErrorCode.REBOOTSTRAP_REQUIRED
        assert server.stop() == 0


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_kafkas_tools_change_group_settings_log_levels_and_features(tmp_path):
    with Isolated(tmp_path, brokers=2, controllers=1) as cluster:
        cluster.start()

        def configs(*arguments, at=("--bootstrap-server", cluster.bootstrap)):
            return kafka_tool("org.apache.kafka.tools.ConfigCommand", *at, *arguments)

        def features(*arguments):
            tool = "org.apache.kafka.tools.FeatureCommand"
            return kafka_tool(tool, "--bootstrap-server", cluster.bootstrap, *arguments)

        configs(
            "--entity-type", "groups", "--entity-name", "g", "--alter", "--add-config", f"{SESSION}=50000"
        )
        assert f"{SESSION}=50000" in configs("--entity-type", "groups", "--describe")
        controller = "--bootstrap-controller", cluster.nodes[101].bootstrap
        for node, where in ((2, {}), (101, {"at": controller})):
            loggers = "--entity-type", "broker-loggers", "--entity-name", str(node)
            configs(*loggers, "--alter", "--add-config", f"{LOGGER}=DEBUG", **where)
            assert f"{LOGGER}=DEBUG" in configs(*loggers, "--describe", **where)
        assert "sets the log level" not in cluster.nodes[1].log.read_text()

        features("disable", *(f"--feature={kind}.version" for kind in ("group", "share", "streams")))
        assert "upgraded to 1" in features("upgrade", "--feature", "streams.version=1")
        features("upgrade", "--release-version", "4.4")
        levels = {words[1]: words[7] for words in map(str.split, features("describe").splitlines())}
        assert (levels["group.version"], levels["metadata.version"]) == ("1", "4.4-IV2")
        assert levels["share.version"] == "2"
