"""What ListPartitions tells of tiered storage to users with few permissions."""

from unittest.mock import patch

from tests.support.in_process.handlers import Kafka
from tests.support.security.grpc_permissions import READ_T, call
from tests.support.security.kafka_permissions import AUTHORIZER, grant

from odradek.node.tiers import service
from odradek.testing import Broker

TIERED = {"remote.storage.enable": "true"}


def stuck(leader_status):
    def status(*arguments):
        found = yield from leader_status(*arguments)
        found.upload_error = "s3://secret is away"
        found.transaction_offset = 7
        found.transaction_producer_id = 987654
        return found

    return status


async def test_each_detail_needs_its_permission(tmp_path):
    settings = AUTHORIZER | {"odradek.remote.storage.url": str(tmp_path)}
    async with Broker(settings=settings, grpc=False) as broker:
        node = Kafka(broker, 0).node
        for name in "t", "secret":
            await call(node, {}, "CreateTopic", {"name": name, "configs": TIERED})

        async def shown(user, *rights):
            context = await grant(node, user, *rights)
            with patch.object(service, "leader_status", stuck(service.leader_status)):
                text = str(await call(node, context, "ListPartitions", {"only_tiered": True}))
            assert "transaction_offset: 7" in text and "upload_error" in text
            return {one for one in ('"secret"', "s3://secret", "987654", "frees_no_disk") if one in text}

        assert await shown("viewer", "DESCRIBE TOPIC t") == set()
        assert await shown("reader", READ_T) == {"987654"}
        assert await shown("owner", "DESCRIBE TOPIC t", "DESCRIBE_CONFIGS TOPIC t") == {"frees_no_disk"}
        assert await shown("operator", "DESCRIBE TOPIC t", "DESCRIBE CLUSTER") == {"s3://secret", "987654"}
