"""Kafka requests for many partitions at once, encoded before they are sent."""

from tests.support.clients import wire
from tests.support.clients.kafka_messages import build

from odradek.common.slices import finish
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.error_responses import with_errors
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame

PATIENCE_S = 900
_VERSIONS = {
    "PRODUCE": 9,
    "FETCH": 12,
    "LIST_OFFSETS": 7,
    "METADATA": 12,
    "OFFSET_COMMIT": 8,
    "OFFSET_FETCH": 8,
    "CREATE_TOPICS": 7,
    "DELETE_TOPICS": 5,
    "DESCRIBE_CONFIGS": 4,
    "DESCRIBE_LOG_DIRS": 4,
    "INCREMENTAL_ALTER_CONFIGS": 1,
    "UPDATE_FEATURES": 1,
}


class Request:
    def __init__(self, api, **fields):
        self._key, self._version = ApiKey[api], _VERSIONS[api]
        header = RequestHeader(self._key, self._version, 0, "growth")
        self.frame = b"".join(encode_request_frame(header, build(request_class(self._key), fields)))

    def send(self, server):
        with server.connect(PATIENCE_S) as connection:
            connection.send(self.frame)
            self.received = connection.receive()
        return self

    def _response(self):
        _, position = decode_response_header(self.received, self._key, self._version)
        return decode(response_class(self._key), self._version, self.received, position)

    def errors(self):
        return finish(with_errors(self._response(), {-1, *range(1, 200)}))

    def checked(self):
        errors = self.errors()
        assert not errors, f"{self._key.name} has {len(errors)} errors: {errors[0]!r:.300}"
        return self._response()


def _topics(topics, **fields):
    return [
        {"name": name, "partitions": [{"partition_index": at, **fields} for at in partitions]}
        for name, partitions in topics.items()
    ]


def list_offsets(topics, timestamp=-1):
    return Request("LIST_OFFSETS", replica_id=-1, topics=_topics(topics, timestamp=timestamp))


def produce(topic, partitions, size):
    batch = wire.record_batch([bytes(size)])
    data = [{"name": topic, "partition_data": [{"index": at, "records": batch} for at in partitions]}]
    return Request("PRODUCE", acks=-1, timeout_ms=30_000, topic_data=data)


def fetch(topics):
    asked = [
        {
            "topic": name,
            "partitions": [{"partition": at, "partition_max_bytes": 50 << 20} for at in partitions],
        }
        for name, partitions in topics.items()
    ]
    return Request("FETCH", min_bytes=1, max_bytes=50 << 20, session_epoch=0, topics=asked)
