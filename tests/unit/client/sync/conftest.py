import pytest

from odradek.testing import BrokerThread


@pytest.fixture
def broker():
    with BrokerThread(grpc=True) as broker:
        broker.create_topic("t")
        yield broker
