"""The applications of the teams `shop` and `mail`, in one process that runs until it is killed.

They note in a journal what the cluster has acknowledged. Each value is `RUN-NUMBER`, and so is unique.
"""

import itertools
import json
import ssl
import sys
import threading
import time
import traceback
import uuid
from base64 import b64encode
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path

import grpc
import pika
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.client import Security, sync
from odradek.v1.record_pb2 import Record
from odradek.v1.record_service_pb2 import PublishRequest
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

ORDERS = "shop.orders"
INVOICES = "shop.invoices"
PRICES = "shop.prices"
JOBS = "mail.jobs"
EVENTS = "mail.events"
PARTITIONS = 2
_PAUSE_S = 0.3
_OF_ORDERS = SerializationContext(ORDERS, MessageField.VALUE)


@dataclass(frozen=True, kw_only=True)
class Login:
    """One user at one site. The addresses are lists with commas."""

    user: str
    password: str
    ca: str
    kafka: str
    grpc: str
    http: str
    amqp: str

    @property
    def librdkafka(self):
        return {
            "bootstrap.servers": self.kafka,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": self.user,
            "sasl.password": self.password,
            "log_level": 0,
        }

    @property
    def security(self):
        return Security(tls_ca=self.ca, username=self.user, password=self.password)

    def consumer(self, group, **settings):
        own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        return Consumer(self.librdkafka | own | settings)

    def registry(self):
        urls = ",".join(f"https://{address}" for address in self.http.split(","))
        login = f"{self.user}:{self.password}"
        return SchemaRegistryClient({"url": urls, "ssl.ca.location": self.ca, "basic.auth.user.info": login})

    def amqp_connection(self):
        """To the virtual host `mail`."""
        common = {
            "virtual_host": "mail",
            "credentials": pika.PlainCredentials(self.user, self.password),
            "ssl_options": pika.SSLOptions(ssl.create_default_context(cafile=self.ca)),
        }
        addresses = (address.split(":") for address in self.amqp.split(","))
        return pika.BlockingConnection(
            [pika.ConnectionParameters(host, int(port), **common) for host, port in addresses]
        )

    def publish(self, request):
        """Repeat a request through each node in turn, until one answers."""
        credentials = grpc.ssl_channel_credentials(Path(self.ca).read_bytes())
        header = ("authorization", "Basic " + b64encode(f"{self.user}:{self.password}".encode()).decode())
        addresses = itertools.cycle(self.grpc.split(","))
        while True:
            with grpc.secure_channel(
                next(addresses), credentials, [("grpc.enable_http_proxy", 0)]
            ) as channel:
                try:
                    return RecordServiceStub(channel).Publish(request, timeout=30, metadata=[header])
                except grpc.RpcError as error:
                    if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                        raise
            time.sleep(_PAUSE_S)


@dataclass(frozen=True, kw_only=True)
class Entry:
    """One line of the journal."""

    kind: str
    value: str
    run: int
    time_s: float
    partition: int = 0
    offset: int = 0
    epoch: int = 0


def read_journal(path):
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return [Entry(**json.loads(line)) for line in lines]


def number_of(value):
    return int(value.partition("-")[2])


def is_poison(value):
    return number_of(value) % 4 == 1


def is_delayed(value):
    return number_of(value) % 4 == 2


def event_request(name, value):
    records = [Record(value=value.encode())]
    return PublishRequest(topic=EVENTS, records=records, producer_name=name, sequence=number_of(value))


def order_of(deserializer, message):
    return deserializer(message.value(), _OF_ORDERS)["id"]


class Applications:
    """Each public method is one application. The producers stop once the file `JOURNAL.RUN.stop` exists."""

    def __init__(self, journal, run, shop, mail):
        self._journal = journal
        self._run = run
        self._shop = shop
        self._mail = mail
        self._numbers = {}

    def _note(self, kind, value, **place):
        entry = Entry(kind=kind, value=value, run=self._run, time_s=time.time(), **place)
        with self._journal.open("a") as file:
            file.write(json.dumps(asdict(entry)) + "\n")

    def _values(self, kind):
        numbers = self._numbers.setdefault(kind, itertools.count())
        while not self._journal.with_suffix(f".{self._run}.stop").exists():
            yield f"{self._run}-{next(numbers)}"
            time.sleep(_PAUSE_S)
        self._note("stopped", kind)

    def _produce(self, producer, topic, value, data, key):
        def on_delivery(error, message):
            if error is None:
                self._note(topic, value, partition=message.partition(), offset=message.offset())

        producer.produce(topic, data, key, on_delivery=on_delivery)
        producer.flush()

    def write_orders(self, _):
        """Each run registers a new version of the schema."""
        added = [{"name": f"field{run}", "type": "int", "default": 0} for run in range(self._run)]
        schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}, *added]}
        serializer = AvroSerializer(self._shop.registry(), json.dumps(schema))
        producer = Producer(self._shop.librdkafka | {"enable.idempotence": True})
        for value in self._values(ORDERS):
            self._produce(producer, ORDERS, value, serializer({"id": value}, _OF_ORDERS), value)

    def write_prices(self, _):
        """A poison value stands for a tombstone."""
        producer = Producer(self._shop.librdkafka | {"enable.idempotence": True})
        for value in self._values(PRICES):
            self._produce(
                producer, PRICES, value, None if is_poison(value) else value, str(number_of(value) % 7)
            )

    def write_invoices(self, exits):
        """Exactly one for each order."""
        producer = Producer(self._shop.librdkafka | {"transactional.id": "shop.billing"})
        producer.init_transactions()
        deserializer = AvroDeserializer(self._shop.registry())
        consumer = self._shop.consumer("shop.billing", **{"group.instance.id": "billing"})
        exits.callback(consumer.close)
        consumer.subscribe([ORDERS])
        while True:
            if messages := [one for one in consumer.consume(100, 1) if not one.error()]:
                orders = [order_of(deserializer, one) for one in messages]
                ends = {one.partition(): one.offset() + 1 for one in messages}
                offsets = [TopicPartition(ORDERS, *end) for end in ends.items()]
                producer.begin_transaction()
                for order in orders:
                    producer.produce(INVOICES, order, order)
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
                producer.commit_transaction()
                for order in orders:
                    self._note(INVOICES, order)

    def read_orders(self, exits):
        """The journal is its store of offsets and leader epochs."""
        places = {index: TopicPartition(ORDERS, index, OFFSET_BEGINNING) for index in range(PARTITIONS)}
        for one in read_journal(self._journal):
            if one.kind == "order read":
                places[one.partition] = TopicPartition(
                    ORDERS, one.partition, one.offset + 1, leader_epoch=one.epoch
                )
        deserializer = AvroDeserializer(self._shop.registry())
        consumer = self._shop.consumer("shop.reader")
        exits.callback(consumer.close)
        consumer.assign(list(places.values()))
        while True:
            if (message := consumer.poll(1)) and not message.error():
                place = {"partition": message.partition(), "offset": message.offset()}
                self._note(
                    "order read", order_of(deserializer, message), epoch=message.leader_epoch(), **place
                )

    def write_events(self, _):
        name = str(uuid.uuid4())
        self._note("producer name", name)
        for value in self._values(EVENTS):
            answer = self._mail.publish(event_request(name, value))
            self._note(EVENTS, value, partition=answer.partitions[0], offset=answer.offsets[0])

    def write_jobs(self, exits):
        producer = exits.enter_context(sync.Producer(self._mail.grpc, security=self._mail.security))
        for value in self._values(JOBS):
            written = producer.publish(JOBS, value.encode(), delay=86_400 if is_delayed(value) else None)
            self._note(JOBS, value, partition=written.partition, offset=written.offset)

    def do_jobs(self, exits):
        worker = exits.enter_context(sync.QueueConsumer(self._mail.grpc, JOBS, security=self._mail.security))
        for message in worker:
            value = message.value.decode()
            self._note("job begun", value)
            if worker.reject(message) if is_poison(value) else worker.accept(message):
                self._note("job settled", value)

    def write_letters(self, exits):
        """It declares nothing, so the exchange and its bindings must be there."""
        channel = exits.enter_context(self._mail.amqp_connection()).channel()
        channel.confirm_delivery()
        for value in self._values("letter"):
            channel.basic_publish(
                "post", "letter.new", value, pika.BasicProperties(delivery_mode=2), mandatory=True
            )
            self._note("letter", value)

    def read_letters(self, exits):
        """Nobody reads the queues `copies` and `failed`."""
        channel = exits.enter_context(self._mail.amqp_connection()).channel()
        for method, _, body in channel.consume("letters"):
            self._note("letter read", body.decode())
            if is_poison(body.decode()):
                channel.basic_reject(method.delivery_tag, requeue=False)
            else:
                channel.basic_ack(method.delivery_tag)
        raise ConnectionError("the consumer was cancelled")


def _supervise(application):
    """Start an application again when it fails."""
    while True:
        try:
            with ExitStack() as exits:
                return application(exits)
        except Exception:
            traceback.print_exc()
        time.sleep(1)


if __name__ == "__main__":
    journal, run, *logins = sys.argv[1:]
    applications = Applications(Path(journal), int(run), *(Login(**json.loads(one)) for one in logins))
    for name in vars(Applications):
        if not name.startswith("_"):
            threading.Thread(target=_supervise, args=[getattr(applications, name)], daemon=True).start()
    threading.Event().wait()
