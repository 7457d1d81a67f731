"""ReadRecords finds keys and values that have a schema by their JSON."""

import io
import json

import fastavro
import pytest
import pytest_asyncio
from tests.support.clients.schema_registry import Rest
from tests.unit.node.api.grpc.cluster import Client, at

from odradek.node.gateway.browse import decoding
from odradek.node.schemas import searching
from odradek.proto.kafka.compression import ZSTD
from odradek.proto.kafka.record_batch import build_new_batch
from odradek.testing import Broker

pytestmark = [pytest.mark.ci, pytest.mark.asyncio(loop_scope="module")]

STATUS = {"type": "enum", "name": "Status", "symbols": ["PAID", "REFUNDED"]}
ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "order", "type": "long"}, {"name": "status", "type": STATUS}],
}
KEY = {"type": "record", "name": "Key", "fields": [{"name": "id", "type": "long"}]}
IDS = {"order": 1, "key": 300, "name": 100_001}
COUNT = 600


def encoded(subject, schema, value):
    fastavro.schemaless_writer(out := io.BytesIO(), schema, value)
    return IDS[subject].to_bytes(5) + out.getvalue()


def order(offset):
    """Every hundredth is refunded, and the one after it has no schema."""
    if offset % 100 == 1:
        return offset.to_bytes(8), b"refunded by hand"
    value = {"order": 48_000 + offset, "status": "PAID" if offset % 100 else "REFUNDED"}
    key = encoded("name", "string", "an na") if offset == 7 else encoded("key", KEY, {"id": offset})
    return key, encoded("order", ORDER, value)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def client():
    async with Broker(grpc=True) as broker:
        rest = Rest(broker.schema_registry_url)
        for subject, schema in ("order", ORDER), ("key", KEY), ("name", "string"):
            body = {"schema": json.dumps(schema), "id": IDS[subject]}
            await rest.ask(f"POST /subjects/{subject}/versions?import=true", body)
        client = Client(broker._server)
        await client.ask("CreateTopic", name="orders", partition_count=1)
        for first in range(0, COUNT, 150):
            records = [(1000, *order(offset), ()) for offset in range(first, first + 150)]
            await produce(client, "orders", build_new_batch(records, codec=ZSTD if first % 300 else 0))
        yield client
        await client.carrier.close()


async def produce(client, topic, batch):
    answer = await client.ask("Produce", partitions=[at(topic, record_batch=bytes(batch))])
    assert not answer.partitions[0].error.code


async def found(client, wanted, topic="orders", **more):
    offsets = []
    token = ""
    while True:
        page = await client.ask("ReadRecords", topic=topic, filter=wanted, page_token=token, **more)
        assert not page.unread
        offsets += [one.record.offset for one in page.records]
        token = page.next_page_token
        if not page.remaining_offsets:
            return offsets


@pytest.mark.parametrize(
    ("wanted", "offsets"),
    [
        ({"text": "48213"}, [213]),
        ({"text": '{"id":42}'}, [42]),
        ({"text": "refunded"}, [one for one in range(COUNT) if one % 100 < 2]),
        ({"text": "status"}, [one for one in range(COUNT) if one % 100 != 1]),
        ({"text": "48213", "header_key": "absent"}, []),
        ({"key": b'{ "id": 42 }', "key_may_be_json": True}, [42]),
        ({"key": b'{"id":42}', "key_may_be_json": True, "text": "refunded"}, []),
        ({"key": b'"an na"', "key_may_be_json": True}, [7]),
        ({"key": b"an na", "key_may_be_json": True}, [7]),
        ({"key": b"anna", "key_may_be_json": True}, []),
        ({"key": b"an na"}, []),
        ({"key": order(42)[0]}, [42]),
    ],
)
async def test_pages_have_each_match_once_and_in_order(client, wanted, offsets):
    assert await found(client, wanted, limit=70) == offsets
    assert await found(client, wanted, limit=70, backward=True) == offsets[::-1]


async def test_batches_without_a_schema_are_passed_unread(client, monkeypatch):
    await client.ask("CreateTopic", name="plain", partition_count=1)
    for key in None, b"k", (5).to_bytes(8):
        await produce(client, "plain", build_new_batch([(1000, key, b"text", ())] * 3))
    monkeypatch.delattr(decoding.FieldDecoder, "decodable")
    assert await found(client, {"text": "absent"}, "plain") == []


async def test_records_that_were_not_decoded_in_time_are_not_passed(client, monkeypatch):
    async def too_slow(*_):
        raise TimeoutError

    monkeypatch.setattr(searching, "decode_all", too_slow)
    page = await client.ask("ReadRecords", topic="orders", filter={"text": "48213"})
    assert [one.error.reason for one in page.unread] == ["REQUEST_TIMED_OUT"]
    monkeypatch.undo()
    again = await client.ask(
        "ReadRecords", topic="orders", filter={"text": "48213"}, page_token=page.next_page_token
    )
    assert again.records[0].record.offset == 213
