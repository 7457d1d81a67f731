"""The connections to the source of a migration."""

import pytest

from odradek.common.addresses import split_address
from odradek.migrate.client_properties import SourceDialer
from odradek.migrate.source import KafkaSource, TryAgainError
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.testing import Broker


async def test_a_broker_of_another_cluster_at_an_advertised_address_is_not_read():
    async with Broker(grpc=False) as given, Broker(grpc=False) as other:
        source = KafkaSource([split_address(given.bootstrap_servers)], SourceDialer({}), 0)
        await source.refresh()
        cluster_id = source.cluster_id
        (broker_id,) = source.brokers
        source.brokers[broker_id] = split_address(other.bootstrap_servers)
        with pytest.raises(TryAgainError, match=f"and the source is cluster {cluster_id}"):
            await source.ask(MetadataRequest(topics=None), broker_id)
        source.close()
