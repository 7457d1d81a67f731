"""A broker in memory with both doors, and workers in this thread whose histories say when they have done enough."""

import pytest
from tests.unit.jepsen.workloads.bench import Bench

from odradek.testing.broker_thread import BrokerThread


@pytest.fixture(scope="session")
def _broker():
    settings = {
        "group.initial.rebalance.delay.ms": 0,
        "group.streams.initial.rebalance.delay.ms": 0,
        "group.streams.assignment.interval.ms": 0,
        "group.consumer.assignment.interval.ms": 0,
        "group.consumer.min.heartbeat.interval.ms": 100,
        "group.consumer.heartbeat.interval.ms": 100,
    }
    with BrokerThread(grpc=True, settings=settings) as broker:
        yield broker


@pytest.fixture
def bench(_broker, tmp_path):
    yield Bench(_broker, tmp_path)
    _broker.faults.clear()
