"""What a Kafka admin client may not do to an AMQP queue. `tests/sim/guards` has all calls."""

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from tests.support.clients.amqp_admin import declare, publish, take
from tests.support.clients.amqp_wire import connect
from tests.support.processes.servers import HOST

NAME = "amqp-tidied.failed"


@pytest.mark.ci
def test_a_queue_keeps_its_messages_when_an_operator_tidies_up(amqp_node):
    admin = AdminClient({"bootstrap.servers": amqp_node.bootstrap})
    with connect(HOST, amqp_node.amqp_port, virtual_host="tidied") as client:
        client.call(1, "Confirm.Select")
        declare(client, "failed")
        publish(client, "", "failed", b"kept")

        (refusal,) = admin.delete_consumer_groups([NAME])[NAME].exception().args
        assert refusal.code() == KafkaError.POLICY_VIOLATION
        assert "use `odradek queue delete`" in amqp_node.log_tail()

        limit = ConfigEntry("retention.bytes", "1", incremental_operation=AlterConfigOpType.SET)
        topic = ConfigResource("topic", NAME, incremental_configs=[limit])
        (refusal,) = admin.incremental_alter_configs([topic])[topic].exception().args
        assert refusal.code() == KafkaError.INVALID_CONFIG
        assert "odradek queue purge" in refusal.str()

        assert take(client, "failed") == [b"kept"]
