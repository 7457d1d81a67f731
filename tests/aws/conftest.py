"""One broker for all tests of SQS and SNS, and boto3's clients for it.

Tests share its queues' namespace, so each takes its names from `name`. One that advances the clock or restarts the
broker takes `own_broker`.
"""

import itertools
from contextlib import closing

import pytest
from tests.support.clients.aws import aws_client
from tests.support.processes.hosts import queue_broker

_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def aws_broker():
    with queue_broker(grpc=True) as broker:
        yield broker


@pytest.fixture
def own_broker():
    with queue_broker() as broker:
        yield broker


@pytest.fixture(scope="session")
def sqs(aws_broker):
    with closing(aws_client("sqs", aws_broker.aws_endpoint_url)) as client:
        yield client


@pytest.fixture(scope="session")
def sns(aws_broker):
    with closing(aws_client("sns", aws_broker.aws_endpoint_url)) as client:
        yield client


@pytest.fixture
def name():
    """A name that no other test has, and that is no prefix of another test's."""
    return f"test{next(_numbers):05}"
