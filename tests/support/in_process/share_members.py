"""A member of a share group that sends ShareFetch and ShareAcknowledge to the handlers of a node in memory."""

from tests.support.waiting import until

from odradek.node.net.liveness import ClientLiveness
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareAction, ShareRecordState
from odradek.proto.kafka.record_batch import build_batch, iter_headers, iter_records
from odradek.proto.kafka.records import Record

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
INDEXED = {"odradek.queue.enable": "true"}


async def configure(kafka, name, configs, resource_type=32):
    changes = [{"name": key, "value": str(value)} for key, value in configs.items()]
    resource = {"resource_type": resource_type, "resource_name": name, "configs": changes}
    (answer,) = (await kafka.ask("INCREMENTAL_ALTER_CONFIGS", resources=[resource])).responses
    assert not answer.error_code, answer


async def make_queue(kafka, configs=(), group_id="q", start=0, partitions=(0,)):
    """Create a share group on the topic `t`."""
    if configs:
        await configure(kafka, group_id, dict(configs))
    offsets = [{"partition_index": index, "start_offset": start} for index in partitions]
    topics = [{"topic_name": "t", "partitions": offsets}]
    response = await kafka.ask("ALTER_SHARE_GROUP_OFFSETS", group_id=group_id, topics=topics)
    assert not response.error_code, response


async def publish(kafka, *headers, value=b"v", topic="t", partition=0, transactional_id=None, **producer):
    """Write one batch. Each argument has the headers of a record, without `odradek.` before their names."""
    now_ms = kafka.node.wall_ms()
    records = [
        Record(at, now_ms, b"k", value, [(_name(key), str(text).encode()) for key, text in own.items()])
        for at, own in enumerate(headers)
    ]
    data = [
        {"name": topic, "partition_data": [{"index": partition, "records": build_batch(records, **producer)}]}
    ]
    response = await kafka.ask(
        "PRODUCE", 12, transactional_id=transactional_id, acks=-1, timeout_ms=9000, topic_data=data
    )
    assert not response.responses[0].partition_responses[0].error_code, response


def _name(key):
    return key if key == "own" else "odradek." + key.replace("_", ".")


async def manage(kafka, action, *states, group_id="q", **fields):
    response = await kafka.ask(
        "MANAGE_SHARE_PARTITION",
        context={"is_node": True},
        group_id=group_id,
        topic="t",
        topic_id=kafka.node.image.topic("t").topic_id,
        action=ShareAction[action],
        states=[ShareRecordState[state] for state in states],
        **fields,
    )
    assert not response.error_code, response
    return response


async def counts(kafka, names, **fields):
    found = (await manage(kafka, "DESCRIBE", **fields)).counts
    return tuple(getattr(found, name) for name in names.split())


async def peek(kafka, state, limit=100):
    return [iter_records(one.batch)[0] for one in (await manage(kafka, "PEEK", state, limit=limit)).entries]


class ShareMember:
    def __init__(self, kafka, name="a", group_id="q", partitions=(0,), **context):
        self.kafka, self.partitions, self.epoch = kafka, partitions, 0
        self.ids = {"group_id": group_id, "member_id": name}
        self.connection = ClientLiveness()
        self.context = {"liveness": self.connection} | context
        self.topic_id = kafka.node.image.topic("t").topic_id

    async def ask(self, api, partitions, **fields):
        fields = {"share_session_epoch": self.epoch} | self.ids | fields
        self.epoch += 1
        topics = [{"topic_id": self.topic_id, "partitions": partitions}]
        self.response = await self.kafka.ask(api, context=self.context, topics=topics, **fields)
        return self.response

    async def fetch(self, most=500, wait_ms=5000, mode=1, acks=(), **fields):
        """Return the acquired offsets with their delivery counts."""
        partitions = [
            {"partition_index": index, "acknowledgement_batches": _batches(acks)} for index in self.partitions
        ]
        limits = {"max_records": most, "max_wait_ms": wait_ms, "min_bytes": 1, "share_acquire_mode": mode}
        response = await self.ask("SHARE_FETCH", partitions, **limits | fields)
        assert not response.error_code, response
        acquired = []
        for one in (one for topic in response.responses for one in topic.partitions):
            assert not (one.error_code or one.acknowledge_error_code), one
            sent = {
                record.offset
                for at, _ in iter_headers(one.records)
                for record in iter_records(one.records, at)
            }
            for span in one.acquired_records:
                offsets = range(span.first_offset, span.last_offset + 1)
                assert sent.issuperset(offsets), one
                acquired += [(offset, span.delivery_count) for offset in offsets]
        return acquired

    async def offsets(self, most=500, wait_ms=5000, **fields):
        return [offset for offset, _ in await self.fetch(most, wait_ms, **fields)]

    async def nothing(self):
        return not await self.fetch(wait_ms=30)

    async def acknowledge(self, *acks, **fields):
        """Each acknowledgement has a first offset, a last offset, one type or a list, and perhaps further fields."""
        partitions = [{"acknowledgement_batches": _batches(acks)}]
        response = await self.ask("SHARE_ACKNOWLEDGE", partitions, **fields)
        return ErrorCode(response.error_code or response.responses[0].partitions[0].error_code).name


def _batches(acks):
    return [
        {
            "first_offset": first,
            "last_offset": last,
            "acknowledge_types": kind if isinstance(kind, list) else [kind],
        }
        | dict(*more)
        for first, last, kind, *more in acks
    ]


async def until_counts(kafka, names, expected):
    await until(lambda: counts(kafka, names), lambda found: found == expected)


async def trim(kafka, offset, topic="t"):
    topics = [{"name": topic, "partitions": [{"offset": offset}]}]
    response = await kafka.ask("DELETE_RECORDS", topics=topics, timeout_ms=9000)
    assert not response.topics[0].partitions[0].error_code, response
