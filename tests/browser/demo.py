"""A small shop on three nodes, for the browser tests and to look at the console: `python -m tests.browser.demo`.

* The topics are in `shop_records`. `returns` is empty, and `ledger` has committed and aborted transactions.
* The transaction of `refunds-1` stays open.
* The groups: `billing` (classic, two members, behind), `analytics` (consumer protocol, two members), `nightly-export`
  (no members).
* The queue `emails` has the messages of `EMAILS`. Its worker takes no more, so those that are redriven stay ready.
"""

import argparse
import asyncio
import contextlib
import logging
import math
import random
import signal
import sys
import threading
import time
from concurrent.futures import Future
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.browser.nodes import IDS, Nodes
from tests.browser.shop_records import TOPICS, TRAFFIC, booking, email
from tests.support.waiting import until

from odradek.client import (
    Admin,
    CommitFailedError,
    Consumer,
    OdradekError,
    Producer,
    QueueConsumer,
    TopicPartition,
)
from odradek.client.descriptions import QuotaEntity

DEAD_REASONS = (
    "550 mailbox does not exist",
    "552 mailbox is full",
    "the template has no field 'tracking_url'",
    "550 mailbox does not exist",
)
EMAILS = {"dead": len(DEAD_REASONS), "in_progress": 3, "ready": 12, "delayed": 5}
QUOTAS = {
    QuotaEntity(client_id="nightly-export"): {"consumer_byte_rate": 5 << 20},
    QuotaEntity(client_id="storefront"): {"producer_byte_rate": 10 << 20, "request_percentage": 200},
    QuotaEntity(user="reporting"): {"consumer_byte_rate": 1 << 20},
}
FIRST_NUMBER = 1001
TICK_S = 1
#: The age of the oldest records. With much older ones, `billing` would count as stalled.
PAST_MS = 3 * 60_000
#: The longest that nodes allow by default.
TRANSACTION_S = 15 * 60


class Shop:
    """The shop's programs, in a thread. Entering the context waits until all data is there; leaving it stops them."""

    def __init__(self, grpc):
        self._grpc = grpc
        self._random = random.Random(1)
        self._numbers = dict.fromkeys(TRAFFIC, FIRST_NUMBER)
        self._filled = Future()
        self._error = None
        self._thread = threading.Thread(target=self._run, name="shop", daemon=True)

    def __enter__(self):
        self._thread.start()
        self._filled.result(100)
        return self

    def __exit__(self, *_):
        if self._error is not None:
            raise self._error
        self._loop.call_soon_threadsafe(self._main.cancel)
        self._thread.join(30)

    def _run(self):
        try:
            asyncio.run(self._live())
        except asyncio.CancelledError:
            pass
        except Exception as error:
            self._error = error
            if not self._filled.done():
                self._filled.set_exception(error)

    async def _live(self):
        self._loop, self._main = asyncio.get_running_loop(), asyncio.current_task()
        async with (
            Admin(self._grpc) as admin,
            Producer(self._grpc, client_id="storefront") as producer,
            asyncio.TaskGroup() as self._tasks,
        ):
            await asyncio.gather(
                *(
                    admin.create_topic(name, partition_count=count, configs=settings)
                    for name, (count, settings) in TOPICS.items()
                ),
                *(admin.update_quotas(entity, values) for entity, values in QUOTAS.items()),
            )
            for topic, (_, count, _) in TRAFFIC.items():
                await (await self._send(producer, topic, count, PAST_MS))
            await admin.set_group_offsets(
                "nightly-export", {TopicPartition("orders", number): 40 for number in range(6)}
            )
            await asyncio.gather(
                self._begin(self._keep_ledger),
                self._begin(self._send_emails, admin, producer),
                *(self._begin(self._bill, number) for number in (1, 2)),
                *(self._begin(self._analyse, number) for number in (1, 2)),
            )
            self._filled.set_result(None)
            await self._trade(producer)

    async def _begin(self, program, *arguments):
        """Start a program that goes on for good, and wait until it sets the event that it is given."""
        ready = asyncio.Event()
        self._tasks.create_task(program(ready, *arguments))
        await ready.wait()

    async def _send(self, producer, topic, count, span_ms):
        """Send the next records of a topic, with times that are spread over the last `span_ms`."""
        first, now_ms = self._numbers[topic], int(time.time() * 1000)
        self._numbers[topic] += count
        keys, values, headers = zip(*(TRAFFIC[topic][0](self._random, first + one) for one in range(count)))
        times = sorted(now_ms - self._random.randrange(span_ms) for _ in range(count))
        return await producer.send_many(topic, values, keys=keys, headers=headers, timestamps_ms=times)

    async def _trade(self, producer):
        while True:
            now = time.time()
            level = 1 + 0.35 * math.sin(now / 95) + 0.2 * math.sin(now / 23)
            for topic, (_, _, rate) in TRAFFIC.items():
                if count := int(rate * TICK_S * level + self._random.random()):
                    with contextlib.suppress(OdradekError):  # a test may have deleted the topic
                        await (await self._send(producer, topic, count, 200))
            await asyncio.sleep(TICK_S)

    async def _bill(self, ready, number):
        """Read about as quickly as orders come, and so stay behind."""
        async with Consumer(
            self._grpc, topics=["orders"], group_id="billing", client_id=f"billing-{number}"
        ) as consumer:
            await self._await_half(consumer, "orders")
            left = 450
            while left:
                left -= len(await consumer.poll(max_records=left))
            await self._commit(consumer)
            ready.set()
            while True:
                await consumer.poll(max_records=2, timeout_ms=1000)
                await asyncio.sleep(TICK_S)

    async def _analyse(self, ready, number):
        async with Consumer(
            self._grpc,
            topics=["page-views", "search-queries"],
            group_id="analytics",
            group_protocol="consumer",
            client_id=f"analytics-{number}",
        ) as consumer:
            while not consumer.assignment:
                await consumer.poll(max_records=1000, timeout_ms=100)
            ready.set()
            while True:
                await consumer.poll(max_records=1000, timeout_ms=1000)
                await asyncio.sleep(TICK_S)

    @staticmethod
    async def _commit(consumer):
        """A new cluster moves its coordinators after a second, and a commit that meets the move fails."""
        for _ in range(10):
            with contextlib.suppress(CommitFailedError):
                return await consumer.commit()
            await asyncio.sleep(0.2)
        return await consumer.commit()

    @staticmethod
    async def _await_half(consumer, topic):
        """Wait until the other of two members has joined, and read next to nothing until then."""
        while len(consumer.assignment) != TOPICS[topic][0] // 2:
            await consumer.poll(max_records=1, timeout_ms=100)
            await asyncio.sleep(0.1)

    async def _keep_ledger(self, ready):
        async def book(producer, number):
            amount = self._random.randrange(500, 20_000, 10)
            for draft in booking("receivables", number, amount), booking("revenue", number, -amount):
                await producer.send("ledger", draft.value, key=draft.key)
            await producer.flush()

        async with Producer(self._grpc, transactional_id="bookkeeper-1") as producer:
            for number in range(FIRST_NUMBER, FIRST_NUMBER + 8):
                with contextlib.suppress(InterruptedError):
                    async with producer.transaction():
                        await book(producer, number)
                        if number % 4 == 3:
                            raise InterruptedError  # aborts the transaction
        while True:
            # A test or a user may terminate the transaction.
            with contextlib.suppress(OdradekError):
                async with (
                    Producer(
                        self._grpc, transactional_id="refunds-1", transaction_timeout_ms=TRANSACTION_S * 1000
                    ) as producer,
                    producer.transaction(),
                ):
                    await book(producer, FIRST_NUMBER + 8)
                    ready.set()
                    await asyncio.sleep(TRANSACTION_S - 60)
            await asyncio.sleep(TICK_S)

    async def _send_emails(self, ready, admin, producer):
        numbers = iter(range(1, 100))

        async def publish(template, count, **options):
            for _ in range(count):
                key, value, headers = email(template, next(numbers))
                await producer.send("emails", value, key=key, headers=headers, **options)
            await producer.flush()

        await admin.create_queue("emails", partition_count=1, max_deliveries=5, backoff_ms=10_000)
        await publish("order-shipped", EMAILS["dead"])
        await publish("order-confirmed", EMAILS["in_progress"] + EMAILS["ready"])
        await publish("review-request", EMAILS["delayed"], delay=2 * 24 * 3600)
        async with QueueConsumer(
            self._grpc, "emails", client_id="mailer-1", credit=EMAILS["in_progress"], auto_renew_ms=1 << 40
        ) as worker:
            for reason in DEAD_REASONS:
                await worker.reject(await worker.receive(), reason=reason)
            for _ in range(EMAILS["in_progress"]):
                await worker.receive()
            await until(
                lambda: admin.peek_queue("emails", "dead"), lambda found: len(found) >= EMAILS["dead"]
            )
            ready.set()
            await asyncio.Future()


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--port", type=int, help="of the first console, before the others; default: free ones"
    )
    port = parser.parse_args().port
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        contextlib.suppress(KeyboardInterrupt),
        TemporaryDirectory(prefix="odradek-demo-") as folder,
        Nodes(Path(folder), http_ports=port and range(port, port + len(IDS))) as nodes,
    ):
        nodes.start()
        Shop(nodes.grpc).__enter__()  # never left: Ctrl-C stops the nodes too, so nobody would answer
        lines = [f"node {node}: {url} (pid {nodes.nodes[node].pid})" for node, url in nodes.urls.items()]
        lines += [
            f"gRPC: {nodes.grpc}",
            f"Kafka: {nodes.bootstrap}",
            "Ctrl-C stops all and deletes the data.",
        ]
        sys.stdout.write("\n".join(lines) + "\n")
        sys.stdout.flush()
        try:
            threading.Event().wait()
        finally:
            logging.disable()  # the shop's clients would warn of each node that goes


if __name__ == "__main__":
    main()
