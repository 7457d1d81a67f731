"""Publish and subscribe: every subscriber gets every record.

When: several parts of a system need the same records (an order was placed: billing, mail, statistics), each at its own
speed. To divide records among workers, use `WorkQueue`, or a `Consumer` in a group.

How: publish with `Producer.publish`. A subscriber without a name reads alone and commits nothing: with "latest" it gets
the records that are published while it runs (after `ready`), with "earliest" also all that the topic holds. A
subscriber with a `name` is a consumer group of its own: it continues at its committed offsets after a restart, and
`start` applies only the first time. Two processes with the same name share the records.

Guaranteed: the order of each partition, and so of each key. The subscriber reads the next record after the handler has
returned. With a name, every record is handled at least once. An error of the handler ends `run`, and the record is not
acknowledged: handle expected errors in the handler. A record that a deserializer cannot read is logged and passed; a
subscriber with a name first writes it to `<topic>.dlq`.

Not guaranteed: an order between partitions. Without a name: records that are published while the subscriber does not
run.

A subscribed topic or a partition that is created after the first start is read from its first record, even with
"latest". With a name, that includes those that are created while the subscriber does not run.

    async def on_order(record: ConsumerRecord) -> None:
        await mail.confirm(record.value)

    mailer = Subscriber("localhost:50051", on_order, topics=["orders"], name="mailer", start="earliest")
    audit = Subscriber("localhost:50051", audit_log.append, topic_pattern=r"orders\\..*", name="audit")
    async with running(mailer, audit):
        async with Producer("localhost:50051") as producer:
            await producer.publish("orders", b"{...}", key=b"customer-7")
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from odradek.client import tracing
from odradek.client.errors import DeserializationError
from odradek.client.patterns.argument_checks import check_function, check_name, check_topic
from odradek.client.patterns.log_access import Log, Writer, log_of
from odradek.client.patterns.runs import ServiceRuns
from odradek.client.patterns.worker import dead_letters
from odradek.client.patterns.worker.handlers import HandlerRunner, from_any_handler
from odradek.client.patterns.worker.worker_lane import WorkerLane
from odradek.client.records import ConsumerRecord
from odradek.client.serializers import decoder_of

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import ConsumerSettings

Handler: TypeAlias = Callable[[ConsumerRecord[Any, Any]], Awaitable[None] | None]

log = logging.getLogger(__name__)


class Subscriber:
    """Calls a handler for every record of some topics, one record at a time and in order within each partition.

    * `servers`: gRPC addresses or a `Cluster`.
    * `handler`: a function that takes a `ConsumerRecord`. An exception stops the subscriber, and the record is not
      marked as processed.
    * `topics` or `topic_pattern`: a list of topics, or a regular expression that must match a whole topic name.
    * `name`: the consumer group that saves the subscriber's progress. Processes with the same name divide the records.
      A subscriber without a name saves no progress.
    * `start`: where to begin at the first start. "latest" skips the records that exist then, and "earliest" reads all.
    * `key_deserializer`, `value_deserializer`: functions that convert bytes to an object. A record that cannot be
      decoded is logged and skipped. A subscriber with a `name` first copies the record to the dead-letter topic
      `<topic>.dlq`, where you can inspect it.

    The attribute `handled_count` is the number of records that the handler has processed.
    """

    handled_count: int

    def __init__(
        self,
        servers: str | Log,
        handler: Handler,
        *,
        topics: Sequence[str] = (),
        topic_pattern: str | None = None,
        name: str | None = None,
        start: Literal["latest", "earliest"] = "latest",
        key_deserializer: Callable[[bytes], Any] | None = None,
        value_deserializer: Callable[[bytes], Any] | None = None,
    ) -> None:
        check_function("the handler", handler, "the record")
        if isinstance(topics, str):
            raise ValueError(f"topics must be a list of names: write [{topics!r}]")
        topics = [check_topic("topic", one) for one in topics or ()]
        if bool(topics) == (topic_pattern is not None):
            raise ValueError("give either topics or topic_pattern")
        if topic_pattern is not None:
            check_name("topic_pattern", topic_pattern)
        if name not in (None, ""):
            check_name("name", name)
        if start not in ("latest", "earliest", "none"):
            raise ValueError(f'start must be "latest" or "earliest", not {start!r}')
        self._log = log_of(servers)
        self._name = name
        self._decode = decoder_of(
            {"key_deserializer": key_deserializer, "value_deserializer": value_deserializer}
        )
        self._writer: Writer | None = None
        self._handler = handler
        self._settings: ConsumerSettings = {
            "topics": topics,
            "topic_pattern": topic_pattern,
            "group_id": name,
            "offset_reset": start,
        }
        self._runs = ServiceRuns(self._log, self._prepare)
        self._prepare()

    def _prepare(self) -> None:
        self._dead_letter_topics: set[str] = set()
        self._runner = HandlerRunner(1)
        self._lane = WorkerLane(self._log, self._handle, 1, self._settings)
        self.handled_count = 0

    async def run(self) -> None:
        """Handle records until `stop`. Raises the handler's error, or OdradekError if the consumer fails."""
        await self._runs.run(self._work)

    async def _work(self) -> None:
        async with self._log.writer() as self._writer:
            await self._lane.run()

    async def ready(self) -> None:
        """Wait until the subscriber is receiving records, or has stopped."""
        await self._runs.before_ready()
        await self._lane.ready()

    @from_any_handler
    def stop(self) -> None:
        """Take no new records. `run` returns when the running handler has finished."""
        self._runs.before_stop()
        self._lane.stop()

    async def _handle(self, record: ConsumerRecord) -> bool:
        with tracing.process_span(record, self._name):
            try:
                decoded = self._decode(record)
            except DeserializationError as error:
                tracing.note_error(error)
                await self._put_aside(record, error)
            else:
                await self._runner.call(self._handler, decoded)
                self.handled_count += 1
        return True

    async def _put_aside(self, record: ConsumerRecord, error: DeserializationError) -> None:
        assert self._writer is not None
        # A `topic_pattern` may match the dead letter topic too, and the letter would go round for ever.
        if self._name is None or dead_letters.attempts_of(record):
            log.error("%s, so it is skipped", error.message)
            return
        log.error("%s, so it is a dead letter", error.message)
        topic = dead_letters.dead_letter_topic(record.topic)
        if topic not in self._dead_letter_topics:
            await self._log.create_topic(topic)
            self._dead_letter_topics.add(topic)
        headers = dead_letters.failed_headers(record, self._name, 1, error)
        await self._writer.publish(topic, record.value, record.key, headers=headers)
