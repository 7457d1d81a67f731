"""Event times in a new queue."""

from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node


@on_node
async def test_a_delay_counts_from_the_arrival_and_the_record_keeps_its_timestamp(node):
    queue = await Queue(node.services).create()
    await queue.publish(b"a", timestamp_ms=5, delay_ms=9000)
    assert await queue.counts() == {"delayed": 1}
    worker = await queue.worker()
    await worker.message(1)
    assert worker.responses[-1].deliveries[0].records[0].timestamp_ms == 5
