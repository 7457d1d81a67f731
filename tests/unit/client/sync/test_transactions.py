import pytest

from odradek.client import InvalidRequestError, OutputRecord
from odradek.client.sync import Consumer, Producer


def test_transactions_take_queued_records_and_rewind_their_consumer(broker):
    servers = broker.grpc_servers
    with (
        Producer(servers, transactional_id="p") as producer,
        Consumer(servers, topics=["t"], group_id="g", exactly_once=True) as consumer,
    ):
        with pytest.raises(InvalidRequestError, match="only inside"):
            producer.send("t", b"outside")
        with producer.transaction():
            producer.send("t", b"a")
            producer.send("t", b"b")
        with pytest.raises(KeyboardInterrupt), producer.transaction(consumer):
            producer.publish("out", next(consumer).value)
            producer.send("out", b"queued")
            raise KeyboardInterrupt
        with producer.transaction(consumer):
            producer.send("out", next(consumer).value)
        assert consumer.transact([OutputRecord("out", next(consumer).value)])
    with Consumer(servers, topics=["out"]) as consumer:
        assert [next(consumer).value, next(consumer).value] == [b"a", b"b"]
