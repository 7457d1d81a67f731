"""How the parts of a node are joined: settings reach open logs."""

from tests.unit.node.whole_node import ask, make_topic, started

from odradek.proto.kafka.messages.configs import AlterConfigsRequest


async def test_changed_configs_of_all_topics_and_of_one_reach_an_open_log(tmp_path):
    broker = await started(tmp_path)
    await make_topic(broker, 1, written=[0])
    log = broker._node.replicas.find("t", 0).log
    for kind, name, setting, value in (4, "", "log.retention.ms", 2000), (2, "t", "retention.ms", 1000):
        change = AlterConfigsRequest.AlterableConfig(name=setting, value=str(value))
        resource = AlterConfigsRequest.AlterConfigsResource(
            resource_type=kind, resource_name=name, configs=[change]
        )
        await ask(broker, AlterConfigsRequest(resources=[resource]), 2)
        assert log.config.retention_ms == value
    await broker.stop()
