"""The short scripts that someone would write in place of `odradek produce`.

    peer_script.py FORMAT BOOTSTRAP TOPIC FILE [REGISTRY SCHEMA_FILE]

The start is measured too, so each format imports only what it needs.
"""

import sys

from confluent_kafka import Producer


def from_lines(file):
    for line in file:
        yield None, line.removesuffix("\n")


def from_json(file):
    import json

    for line in file:
        record = json.loads(line)
        yield record["key"], record["value"]


def from_csv(file):
    import csv
    import json

    for row in csv.DictReader(file):
        yield None, json.dumps(row, ensure_ascii=False, separators=(",", ":"))


def _serialized(serializer, topic, values):
    from confluent_kafka.serialization import MessageField, SerializationContext

    context = SerializationContext(topic, MessageField.VALUE)
    for value in values:
        yield None, serializer(value, context)


def _as_avro(values, topic, url, schema_file):
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.avro import AvroSerializer

    with open(schema_file, encoding="utf-8") as schema:
        serializer = AvroSerializer(SchemaRegistryClient({"url": url}), schema.read())
    return _serialized(serializer, topic, values)


def from_json_avro(file, *registry):
    import json

    return _as_avro(map(json.loads, file), *registry)


def from_csv_avro(file, *registry):
    import csv

    def typed(row):
        numbers = {name: int(row[name]) for name in ("id", "quantity", "weight")}
        return row | numbers | {"price": float(row["price"]), "paid": row["paid"] == "true"}

    return _as_avro(map(typed, csv.DictReader(file)), *registry)


def from_json_protobuf(file, topic, url, schema_file):
    """`schema_file` is the module that protoc has generated."""
    import runpy

    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
    from google.protobuf.json_format import Parse

    order = runpy.run_path(schema_file)["Order"]
    serializer = ProtobufSerializer(order, SchemaRegistryClient({"url": url}))
    return _serialized(serializer, topic, (Parse(line, order()) for line in file))


def main(form, bootstrap, topic, path, *registry):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "acks": "all"})
    with open(path, encoding="utf-8", newline="") as file:
        read = globals()[f"from_{form}"]
        for key, value in read(file, topic, *registry) if registry else read(file):
            while True:
                try:
                    producer.produce(topic, value, key)
                    break
                except BufferError:
                    producer.poll(0.1)
            producer.poll(0)
    producer.flush()


if __name__ == "__main__":
    main(*sys.argv[1:])
