"""A whole node in the test's process, and Kafka requests to it over loopback."""

from contextlib import closing

from tests.support.clients.kafka_stream import KafkaStream
from tests.support.in_process.replication_world import batch

from odradek.node.config import load_config
from odradek.node.server.server import Server
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.messages.topics import CreateTopicsRequest


def node(data, *settings, listen="127.0.0.1:0", lost_directories=()):
    loaded = load_config(data=None if data is None else str(data), listen=listen, assignments=list(settings))
    return Server(loaded.config, lost_directories=lost_directories)


async def started(*arguments, **options):
    broker = node(*arguments, **options)
    await broker.start()
    return broker


async def ask(broker, request, version):
    with closing(await KafkaStream.open(broker.addresses[0])) as stream:
        if (response := await stream.ask(request, version)) is None:
            raise ConnectionError("the node has closed the connection")
        return response


async def make_topic(broker, partitions, written):
    """Topic t, with a record in some of its partitions."""
    topic = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=partitions, replication_factor=1)
    request = CreateTopicsRequest(topics=[topic], timeout_ms=5000)
    await ask(broker, request, 7)
    data = [ProduceRequest.PartitionProduceData(index=one, records=batch(1)) for one in written]
    produce = ProduceRequest(
        acks=-1, timeout_ms=5000, topic_data=[ProduceRequest.TopicProduceData(name="t", partition_data=data)]
    )
    answer = await ask(broker, produce, 9)
    assert [one.error_code for one in answer.responses[0].partition_responses] == [0] * len(written)
