"""A producer, a consumer and a share consumer, with the requests of Kafka's Java clients. Any error fails the run."""

import base64
from collections import Counter

from tests.calls.cluster import NAME

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.record_batch import Record, build_batch

_ACCEPT = 1
_FETCH_LIMITS = {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 << 20}


def _partitions(response):
    parts = [part for topic in response.responses for part in topic.partitions]
    assert not any(one.error_code for one in (response, *parts)), response
    return parts


class Producer:
    """Without idempotence it sends the requests of librdkafka, whose default that is."""

    def __init__(self, cluster, *, is_idempotent):
        self._cluster, self._is_idempotent = cluster, is_idempotent
        self._sequences = Counter()
        self.unanswered = 0

    def connect(self):
        self._connection = yield from self._cluster.connect(self._cluster.leader)
        if self._is_idempotent:
            response = yield from self._connection.ask(ApiKey.INIT_PRODUCER_ID, 5, transactional_id=None)
            self._identity = {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}
        return self

    def send(self, partition, count=1):
        now_ms = self._cluster.loop.wall_ns() // 1_000_000
        fields = self._identity | {"base_sequence": self._sequences[partition]} if self._is_idempotent else {}
        batch = build_batch([Record(offset, now_ms, None, bytes(100)) for offset in range(count)], **fields)
        self._sequences[partition] += count
        data = [{"index": partition, "records": batch}]
        topics = [{"name": NAME, "topic_id": self._cluster.topic_id, "partition_data": data}]
        version = 13 if self._is_idempotent else 10
        self._connection.send(
            ApiKey.PRODUCE, version, self._on_response, acks=-1, timeout_ms=30_000, topic_data=topics
        )
        self.unanswered += 1

    def _on_response(self, response):
        assert not response.responses[0].partition_responses[0].error_code, response
        self.unanswered -= 1


class Consumer:
    """Always has a Fetch under way, in a session."""

    def __init__(self, cluster, connection, partitions):
        self._cluster, self._connection = cluster, connection
        self._epoch = 0
        self.offsets = dict.fromkeys(range(partitions), 0)
        self._fetch(0, self.offsets)

    def _fetch(self, session_id, moved):
        same = {"current_leader_epoch": 0, "partition_max_bytes": 1 << 20}
        parts = [same | {"partition": index, "fetch_offset": offset} for index, offset in moved.items()]
        topics = [{"topic_id": self._cluster.topic_id, "partitions": parts}] if parts else []
        session = {"session_id": session_id, "session_epoch": self._epoch}
        self._connection.send(ApiKey.FETCH, 18, self._on_response, topics=topics, **session, **_FETCH_LIMITS)
        self._epoch += 1

    def _on_response(self, response):
        moved = {part.partition_index: part.high_watermark for part in _partitions(response) if part.records}
        self.offsets |= moved
        self._fetch(response.session_id, moved)


class OldConsumer(Consumer):
    """Uses version 4, which has no sessions, like the benchmark of latency."""

    def _fetch(self, session_id, moved):
        same = {"partition_max_bytes": 1 << 20}
        parts = [same | {"partition": index, "fetch_offset": at} for index, at in self.offsets.items()]
        topics = [{"topic": NAME, "partitions": parts}]
        self._connection.send(ApiKey.FETCH, 4, self._on_response, topics=topics, **_FETCH_LIMITS)


class ShareConsumer:
    """Each poll is one ShareFetch, which accepts the messages of the poll before."""

    def __init__(self, cluster, connection, number):
        self._cluster, self._connection = cluster, connection
        member_id = base64.urlsafe_b64encode((number + 1).to_bytes(16)).decode()[:22]
        self._member = {"group_id": NAME, "member_id": member_id}
        self._member_epoch = self._session_epoch = self.received = 0
        self._acquired = {}  # by the partitions that the next request names

    def heartbeat(self, coordinator):
        topics = None if self._member_epoch else [NAME]
        fields = self._member | {"member_epoch": self._member_epoch, "subscribed_topic_names": topics}
        response = yield from coordinator.ask(ApiKey.SHARE_GROUP_HEARTBEAT, 1, **fields)
        self._member_epoch = response.member_epoch
        if assignment := response.assignment:
            self._acquired = {
                index: [] for topic in assignment.topic_partitions for index in topic.partitions
            }

    def poll_one(self):
        self._poll(self._on_response, max_records=1, batch_size=1, share_acquire_mode=1)

    def keep_polling(self, response=None):
        if response:
            self._on_response(response)
        self._poll(self.keep_polling, max_records=500, batch_size=500)

    def _poll(self, on_response, **fields):
        parts = [
            {"partition_index": index, "acknowledgement_batches": [_accept(one) for one in ranges]}
            for index, ranges in self._acquired.items()
        ]
        topics = [{"topic_id": self._cluster.topic_id, "partitions": parts}] if parts else []
        fields |= self._member | _FETCH_LIMITS | {"share_session_epoch": self._session_epoch}
        self._connection.send(ApiKey.SHARE_FETCH, 2, on_response, topics=topics, **fields)
        self._session_epoch += 1

    def _on_response(self, response):
        parts = _partitions(response)
        assert not any(part.acknowledge_error_code for part in parts), response
        self._acquired = {
            part.partition_index: part.acquired_records for part in parts if part.acquired_records
        }
        for part in parts:
            for one in part.acquired_records:
                assert part.records, response
                assert one.delivery_count == 1, response
                self.received += one.last_offset - one.first_offset + 1


def _accept(one):
    return {"first_offset": one.first_offset, "last_offset": one.last_offset, "acknowledge_types": [_ACCEPT]}
