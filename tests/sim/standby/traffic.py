"""What applications and operators do at the source of a history."""

import asyncio
import json
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count

from tests.sim.amqp.staged import StagedClient
from tests.sim.aws.staged_sqs import ARN, StagedSqs
from tests.sim.guards.clients import _CLIENT, RPCS, Refused
from tests.support.clients.schema_registry import record

from odradek.client.descriptions import Acl
from odradek.client.errors import OdradekError
from odradek.node.api.grpc.methods import GrpcCall
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import TRANSACTIONAL
from odradek.proto.queue_configs import DECLARED_PREFIXES
from odradek.v1 import queue_service_pb2 as queue_pb

ANCHOR = "input"
"""The one topic that is never deleted. The transactions commit their offsets for it."""
TOPICS = "a", "b", "c"
QUEUE_TOPIC = "jobs"
AMQP_QUEUES = "mails", "audit"
SQS_QUEUES = "orders", "pay.fifo"
VISIBILITY_S = 12 * 3600
TRANSACTIONAL_IDS = "sink-1", "sink-2", "sink-3"
LONG_DELAY_MS = 5 * 86_400_000
_KEYS = b"k1", b"k2", b"k3", b"k4", b"k5"


@dataclass(slots=True)
class Transaction:
    """Each of its values, and the metadata of its offset, begins with `label`."""

    transactional_id: str
    number: int
    producer: dict[str, int]
    sequences: dict[tuple[str, int], int] = field(default_factory=dict)

    @property
    def label(self):
        return f"txn-{self.number}"


@dataclass(slots=True)
class Ledger:
    """What the applications know. It goes back with the source's disk."""

    open: dict[str, Transaction] = field(default_factory=dict)
    last: dict[str, Transaction] = field(default_factory=dict)
    """The newest transaction of each transactional id."""
    committed: dict[str, Transaction] = field(default_factory=dict)
    """By label."""
    sequences: dict[tuple[str, int], int] = field(default_factory=dict)
    """The next one of the idempotent producer in each partition."""
    named: dict[str, dict] = field(default_factory=dict)
    """The last request of the named producer for each topic."""


class _Worker:
    """The client's end of a `Receive` stream. It acknowledges each message as `decide` says, until none comes."""

    def __init__(self, queue, limit, decide):
        self._requests = asyncio.Queue()
        self._requests.put_nowait(queue_pb.ReceiveRequest(join={"queue": queue}, credit=limit))
        self._decide = decide
        self._limit = limit
        self.records = []

    async def read(self):
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                return await self._requests.get()
        return None

    async def write(self, response):
        if not isinstance(response, queue_pb.ReceiveResponse):
            response = queue_pb.ReceiveResponse.FromString(bytes(response))
        for delivery in response.deliveries:
            for message_id, one in enumerate(delivery.records, delivery.first_id):
                self.records.append((delivery.topic, delivery.partition, one.offset, one.value))
                if len(self.records) <= self._limit:
                    settlement = {"ids": [message_id], "outcome": self._decide()}
                    self._requests.put_nowait(queue_pb.ReceiveRequest(settlements=[settlement]))


def work(site, queue, limit, decide=lambda: queue_pb.OUTCOME_ACCEPT):
    """Acknowledge up to `limit` messages of a queue. Returns each delivery's topic, partition, offset and value."""

    async def run():
        worker = _Worker(queue, limit, decide)
        await RPCS["Receive"].method.call(GrpcCall(site.clients.node, _CLIENT), worker)
        return worker.records

    return site.clients.run(run())


@contextmanager
def amqp_client(site):
    client = StagedClient(site, pause_s=0.02)
    yield client
    client.close()


class Traffic:
    """Each public method is one random step. No two records have the same value."""

    def __init__(self, site, random):
        self._site = site
        self._random = random
        self._numbers = count(1)
        self.ledger = Ledger()
        site.admin("create_topic", ANCHOR, partition_count=1)
        for name in TOPICS:
            self._create(name)
        site.admin("create_queue", QUEUE_TOPIC, partition_count=2, backoff_ms=100, backoff_max_ms=100)
        self._idempotent = site.new_producer()
        self._cold_copy = None
        usual = {
            self.write: 8,
            self.delete_keys: 2,
            self.transact: 6,
            self.end_transaction: 4,
            self.publish_by_name: 2,
            self.enqueue: 3,
            self.work_on_queue: 2,
            self.use_amqp: 2,
            self.use_sqs: 2,
            self.commit_offset: 1,
            self.trim: 2,
            self.change_topic: 3,
            self.change_access: 1,
            self.change_schemas: 1,
            self.restart: 2,
        }
        # Each history has much of some steps, so that they meet.
        self._weights = {step: weight * random.choice([0.2, 1, 1, 3]) for step, weight in usual.items()}

    def step(self):
        (step,) = self._random.choices(list(self._weights), list(self._weights.values()))
        step()
        return step.__name__

    def _value(self, label="plain"):
        return f"{label} {next(self._numbers)}".encode()

    def _topic(self, name):
        return self._site.clients.node.image.topic(name)

    def _partition(self, names=TOPICS):
        name = self._random.choice([one for one in names if self._topic(one)] or [ANCHOR])
        return name, self._random.choice([0, self._random.randrange(len(self._topic(name).partitions))])

    def _queues(self):
        return [one for one in self._site.admin("list_queues") if not one.startswith(DECLARED_PREFIXES)]

    # Records

    def _send(self, place, label="plain", **batch):
        topic, index = place
        value = None if self._random.random() < 0.2 else self._value(label)
        headers = [("label", label.encode())]
        keys = self._random.sample(_KEYS, self._random.choice([1, 1, 2]))
        self._site.write(topic, value, index=index, keys=keys, headers=headers, **batch)
        return len(keys)

    def write(self):
        place = self._partition()
        for _ in range(self._random.randint(1, 4)):
            if self._random.random() < 0.5:
                self._send(place)
            else:
                sequence = self.ledger.sequences.get(place, 0)
                sequence += self._send(place, base_sequence=sequence, **self._idempotent)
                self.ledger.sequences[place] = sequence

    def delete_keys(self):
        """Write tombstones, and give compaction the time to remove them too."""
        topic, index = self._partition()
        while self.ledger.open:  # compaction stops at an open transaction
            self.end_transaction()
        self._site.write(topic, None, index=index, keys=self._random.sample(_KEYS, 3))
        for _ in range(2):
            self._site.write(topic, self._value().ljust(200), index=index, keys=[b"filler"])
            self._site.wait(1.1)

    def publish_by_name(self):
        topic, _ = self._partition()
        last = self.ledger.named.get(topic)
        records = [{"key": b"named", "value": self._value(), "partition": 0}]
        sequence = last["sequence"] + 1 if last else 0
        request = {"topic": topic, "records": records, "producer_name": "named", "sequence": sequence}
        self._site.grpc("Publish", **request)
        self.ledger.named[topic] = request

    def commit_offset(self):
        topic, index = self._partition()
        position = {"topic": topic, "partition": index, "position": {"edge": "EDGE_LATEST"}}
        self._site.grpc("SetGroupOffsets", group_id="readers", positions=[position])

    # Transactions

    def _begin(self, name):
        kafka = self._site.clients.kafka
        answer = kafka("INIT_PRODUCER_ID", 4, transactional_id=name, transaction_timeout_ms=10**9)
        producer = {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}
        begun = Transaction(name, next(self._numbers), producer)
        fields = {"transactional_id": name, "group_id": name, **producer}
        kafka("ADD_OFFSETS_TO_TXN", 3, **fields)
        offsets = [{"name": ANCHOR, "partitions": [{"committed_metadata": begun.label}]}]
        kafka("TXN_OFFSET_COMMIT", 3, topics=offsets, **fields)
        self.ledger.open[name] = begun
        self.ledger.last[name] = begun
        return begun

    def transact(self):
        name = self._random.choice(TRANSACTIONAL_IDS)
        transaction = self.ledger.open.get(name) or self._begin(name)
        for _ in range(self._random.randint(1, 3)):
            place = self._partition((*TOPICS, QUEUE_TOPIC))
            self._add(transaction, place)
            sequence = transaction.sequences.get(place, 0)
            batch = {
                "version": 11,
                "attributes": TRANSACTIONAL,
                "base_sequence": sequence,
                **transaction.producer,
            }
            transaction.sequences[place] = sequence + self._send(place, transaction.label, txn=name, **batch)
        if self._random.random() < 0.4:
            self._end(transaction)

    def _add(self, transaction, place):
        topic, index = place
        self._site.clients.kafka(
            "ADD_PARTITIONS_TO_TXN",
            3,
            v3_and_below_transactional_id=transaction.transactional_id,
            v3_and_below_producer_id=transaction.producer["producer_id"],
            v3_and_below_producer_epoch=transaction.producer["producer_epoch"],
            v3_and_below_topics=[{"name": topic, "partitions": [index]}],
        )

    def end_transaction(self):
        if self.ledger.open:
            self._end(self._random.choice(list(self.ledger.open.values())))

    def _end(self, transaction):
        commits = self._random.random() < 0.7
        name = transaction.transactional_id
        fields = {"transactional_id": name, "committed": commits, **transaction.producer}
        while error := self._site.ask("END_TXN", 3, **fields).error_code:
            assert error == ErrorCode.CONCURRENT_TRANSACTIONS
            self._site.wait(0.2)
        self._site.wait(0.05)  # for the markers
        del self.ledger.open[name]
        if commits:
            self.ledger.committed[transaction.label] = transaction

    # Queues

    def enqueue(self):
        for _ in range(self._random.randint(1, 5)):
            delay_ms = self._random.choice([None, None, None, 1000, LONG_DELAY_MS])
            records = [{"value": self._value(), "delay_ms": delay_ms, "partition": self._random.randrange(2)}]
            self._site.grpc("Publish", topic=QUEUE_TOPIC, records=records)

    def work_on_queue(self):
        queue = self._random.choice(self._queues())
        outcomes = [*[queue_pb.OUTCOME_ACCEPT] * 3, queue_pb.OUTCOME_REJECT, queue_pb.OUTCOME_RELEASE]
        if not any(map(self._topic, self._site.admin("describe_queue", queue).topics)):
            return
        if self._random.random() < 0.1:
            self._site.admin("redrive_queue", queue)
        work(self._site, queue, self._random.randint(1, 6), lambda: self._random.choice(outcomes))

    def use_amqp(self):
        queue = self._random.choice(AMQP_QUEUES)
        with amqp_client(self._site) as client:
            client.declare_exchange("shop", "direct")
            client.declare(queue)
            client.bind(queue, "shop", self._random.choice("xy"))
            for _ in range(self._random.randrange(6)):
                client.publish("shop", self._random.choice("xy"), self._value())
            taken = [client.get(queue) for _ in range(self._random.randrange(6))]
            for delivery in filter(None, taken):
                if self._random.random() < 0.8:
                    client.ack(delivery)
            if self._random.random() < 0.1:
                client.delete(queue)

    def use_sqs(self):
        queue = self._random.choice(SQS_QUEUES)
        sqs = StagedSqs(self._site)
        sqs.create(queue)
        sqs.set(queue, VisibilityTimeout=str(VISIBILITY_S - self._random.randrange(60)))
        topic = {"name": "sales.fifo", "subscriptions": [{"queue": ARN + queue}]}
        self._site.grpc("ImportDefinitions", content=json.dumps({"sns_topics": [topic]}).encode())
        for _ in range(self._random.randrange(6)):
            body = self._value().decode()
            ids = {"message_deduplication_id": body.replace(" ", "-")} if queue.endswith(".fifo") else {}
            sqs("SendMessage", queue, message_body=body, message_group_id=self._random.choice("xyz"), **ids)
        received = sqs("ReceiveMessage", queue, max_number_of_messages=self._random.randint(1, 5))
        for message in received.messages or ():
            receipt = message.receipt_handle
            match self._random.choice(["delete", "delete", "release", "keep"]):
                case "delete":
                    sqs("DeleteMessage", queue, receipt_handle=receipt)
                case "release":
                    sqs("ChangeMessageVisibility", queue, receipt_handle=receipt, visibility_timeout=0)
        if self._random.random() < 0.1:
            sqs("DeleteQueue", queue)

    # Operators

    def _create(self, name):
        configs = {
            "cleanup.policy": self._random.choice(["delete", "delete", "compact", "compact,delete"]),
            "internal.segment.bytes": 300,
            "min.cleanable.dirty.ratio": 0,
            "delete.retention.ms": self._random.choice([0, 4000, 600_000]),
            "retention.ms": self._random.choice([-1, -1, 20_000]),
            "retention.bytes": self._random.choice([-1, -1, 900]),
        }
        self._site.admin("create_topic", name, partition_count=self._random.randint(1, 2), configs=configs)

    def _delete(self, name):
        self._site.admin("delete_topic", name)
        self.ledger.named.pop(name, None)
        for sequences in self.ledger.sequences, *(one.sequences for one in self.ledger.open.values()):
            for place in [one for one in sequences if one[0] == name]:
                del sequences[place]

    def trim(self):
        place = self._partition()
        topic, index = place
        asked = {"topic": topic, "partition": index, "position": {"edge": "EDGE_LATEST"}}
        level = "ISOLATION_LEVEL_READ_UNCOMMITTED"
        end = self._site.grpc("ListOffsets", partitions=[asked], isolation_level=level).partitions[0].offset
        with suppress(OdradekError):  # a topic that is only compacted
            self._site.admin(
                "delete_records", {place: self._random.choice([end, self._random.randint(0, end)])}
            )

    def change_topic(self):
        name = self._random.choice(TOPICS)
        if not self._topic(name):
            self._create(name)
            return
        with suppress(OdradekError, Refused):  # a queue's topic cannot be compacted
            match self._random.choice(["delete", "again", "grow", "policy", "policy", "queue"]):
                case "delete":
                    self._delete(name)
                case "again":
                    self._delete(name)
                    self._create(name)
                case "grow":
                    self._site.admin("create_partitions", name, len(self._topic(name).partitions) + 1)
                case "policy":
                    self._set_policy(name, self._random.choice(["delete", "compact", "compact,delete"]))
                case "queue":
                    self._set_policy(name, "delete")
                    self._site.admin("create_queue", f"of-{name}", topic=name, start="earliest")
        self._site.wait(0.05)

    def _set_policy(self, name, policy):
        change = {"name": "cleanup.policy", "operation": "CONFIG_OPERATION_SET", "value": policy}
        resource = {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": name}
        self._site.grpc("UpdateConfigs", resource=resource, changes=[change])

    def change_access(self):
        name = self._random.choice(["ann", "bob"])
        acl = Acl(principal=f"User:{name}", operation="read", resource_type="topic", resource_name=ANCHOR)
        if name in [one.name for one in self._site.admin("list_users")]:
            self._site.admin("delete_user", name)
            self._site.admin("delete_acls", [acl])
        else:
            self._site.admin("set_user", name, self._value().decode())
            self._site.admin("create_acls", [acl])

    def change_schemas(self):
        http = self._site.clients.http
        subject = self._random.choice(["s", "t"])
        if subject in http("GET /subjects") and self._random.random() < 0.3:
            http(f"DELETE /subjects/{subject}")
        else:
            http(f"POST /subjects/{subject}/versions", record(f"f{next(self._numbers)}"))

    def restart(self):
        """Stop the node, and take a cold copy of its disk or go back to the last one."""
        node = self._site.node
        self._site.stop(node)
        if self._cold_copy and self._random.random() < 0.6:
            node.disk, self.ledger = deepcopy(self._cold_copy)
            node.machine.disk = node.disk
        else:
            self._cold_copy = deepcopy((node.disk, self.ledger))
        self._site.start(node)
