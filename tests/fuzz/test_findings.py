"""Inputs with which the fuzzer has found a fault in a node."""

from random import Random

import pytest
from tests.fuzz.inputs import damaged
from tests.fuzz.nodes import OneNode, request

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.record_batch import Record, build_batch


@pytest.fixture
def node(tmp_path):
    node = OneNode(Random(0), damaged, tmp_path)
    node.begin()
    yield node
    node.end()


def test_a_produce_in_an_envelope_is_appended(node):
    data = [
        {
            "name": "table",
            "partition_data": [{"index": 0, "records": build_batch([Record(0, 1, b"k", b"v")])}],
        }
    ]
    produce = request(ApiKey.PRODUCE, 12, acks=1, timeout_ms=1000, topic_data=data)
    identity = {"request_principal": b"\0\0\5User\3me\0\0", "client_host_address": bytes(4)}
    node.ask(ApiKey.ENVELOPE, 0, request_data=produce, **identity)
    asked = [{"name": "table", "partitions": [{"partition_index": 0, "timestamp": -1}]}]
    assert node.ask(ApiKey.LIST_OFFSETS, 1, replica_id=-1, topics=asked).topics[0].partitions[0].offset == 1
