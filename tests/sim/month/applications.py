"""The clients of a month. An application is an asynchronous generator, and `yield` waits for the next round.

Each tells `Month.lifetimes` how long that which it makes has to last, by Kafka's default settings."""

from bisect import insort
from functools import partial
from itertools import count, cycle

from tests.sim.clocks import EPOCH_MS
from tests.sim.month.files import KEYS, RECORD_BYTES_MAX, Topic
from tests.sim.month.rounds import DAY, HOUR, NEVER, ROUND, WEEK, is_working_time
from tests.sim.setup_and_end import create_topics
from tests.sim.transacting import Requests, fetch_fields

from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.consumer_protocol import ConsumerProtocolSubscription
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch, iter_records

SESSION = 2 * ROUND + HOUR
TOPICS = {
    "plain": {},
    "limited": {"retention.bytes": 2_000},
    "brief": {"retention.ms": 10 * HOUR},
    "table": {"cleanup.policy": "compact"},
    "prompt": {"cleanup.policy": "compact", "max.compaction.lag.ms": DAY},
}
"""The topics that stay, and the kinds of those that come and go."""
BUSY_TOPICS = {
    "clicks": {"retention.bytes": 100_000},
    "traces": {"retention.ms": 10 * HOUR},
    "states": {"cleanup.policy": "compact"},
}
"""These get a large record in every round. Together they would fill a disk within a week."""
_QUEUE = {"odradek.queue.enable": "true"}
_ACCEPT, _REJECT = 1, 3
_GROUP, _SET, _DELETE = 32, 0, 1


class User(Requests):
    """The connections of one application, and the steps that several kinds of them take."""

    again = Requests.again | {E.UNKNOWN_TOPIC_ID}

    def __init__(self, month, client):
        super().__init__(client, month.verdict)
        self.month, self.random, self.expect = month, client.random, month.lifetimes.expect
        self.producer, self._sequences = {}, {}
        self.remembered = 0
        """How long a node may keep its client id after its end."""
        self.loses_power = False
        """Whether the nodes hear nothing of its end."""

    def rounds(self, length):
        """For each round of so many ms, whether there is traffic. There is in the first."""
        end = self.month.now + length
        yield True
        while self.month.now < end:
            yield self.random.random() < (0.9 if is_working_time(self.month.now) else 0.02)

    async def create(self, name, configs, partitions=1):
        settings = {name: {key: str(value) for key, value in configs.items()}}
        await create_topics([(name, index) for index in range(partitions)], self.client, settings)
        (found,) = (await self.call((name, 0), "METADATA", 12, topics=[{"name": name}])).topics
        self.month.topics[name] = Topic(name, configs, partitions, found.topic_id)
        return self.month.topics[name]

    async def delete(self, topic):
        del self.month.topics[topic.name]
        await self.call(
            self.random.randint(1, 3), "DELETE_TOPICS", 5, topic_names=[topic.name], timeout_ms=2_000
        )
        self.expect("topic", topic.name, 0)
        self.expect("topic", topic.topic_id, 0)
        self.month.verdict.count("deleted topics")

    async def init_producer(self, transactional_id=None):
        fields = {"transactional_id": transactional_id, "transaction_timeout_ms": 60_000}
        self.adopt(await self.call(transactional_id or "any", "INIT_PRODUCER_ID", 4, **fields))

    def adopt(self, response):
        self.producer = {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}
        self._sequences = {}

    async def write(self, topic, index=0, *, transactional_id=None, will_commit=True, headers=(), size=400):
        """Write one record. One in four is a tombstone, and some of those are the last of their keys."""
        random, tp = self.random, (topic.name, index)
        key, value = b"%d" % random.randrange(KEYS), bytes(random.randrange(size // 2, size))
        if topic.is_compacted and random.random() < 0.25:
            key, value = random.choice([key, b"%d" % self.month.now]), None
        record = Record(0, EPOCH_MS + self.month.now, key, value, headers)
        sequence = next(self._sequences.setdefault(tp, count()))
        attributes = TRANSACTIONAL if transactional_id else 0
        batch = build_batch([record], base_sequence=sequence, attributes=attributes, **self.producer)
        topics = [{"name": topic.name, "partition_data": [{"index": index, "records": batch}]}]
        fields = {"transactional_id": transactional_id, "acks": -1, "timeout_ms": 2_000, "topic_data": topics}
        offset = (
            (await self.call(tp, "PRODUCE", 12, **fields)).responses[0].partition_responses[0].base_offset
        )
        if will_commit:
            insort(topic.records[index], record._replace(offset=offset))
        if index == 0:  # the marker of a transaction that times out comes a round later
            late = 0 if will_commit else ROUND
            self.expect("producer", (topic.name, self.producer["producer_id"]), DAY, or_longer=late)
        return offset

    async def read(self, topic):
        """Fetch the latest record if it is new, in a fetch session that is never closed."""
        if (
            not (written := topic.records.get(0))
            or EPOCH_MS + self.month.now - written[-1].timestamp > ROUND + HOUR
        ):
            return
        record, tp, data = written[-1], (topic.name, 0), None
        while not data:  # a new leader has yet to learn the high watermark
            fields = fetch_fields(tp, record.offset, 1, 500) | {"isolation_level": 0, "session_epoch": 0}
            data = (await self.call(tp, "FETCH", 12, **fields)).responses[0].partitions[0].records
        (found,) = iter_records(bytes(data), 0)
        self.month.verdict.check(found[:4] == record[:4], "M3 a record is read as it was written", tp, found)

    def offsets(self, topic):
        return [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": self.month.now}]}]

    async def commit(self, group, topic, lasts, member_id="", epoch=-1):
        fields = {"group_id": group, "member_id": member_id, "generation_id_or_member_epoch": epoch}
        await self.call(group, "OFFSET_COMMIT", 9, topics=self.offsets(topic), **fields)
        self.expect("offset", (topic, group), lasts)


async def company(user):
    """Starts the applications that stay, and on each working day one of each kind that ends within two days."""
    month, random = user.month, user.random
    for name, configs in TOPICS.items():
        month.launch(producer, NEVER, await user.create(name, configs))
    month.launch(producer, 0, await user.create("abandoned", {}))
    for name, configs in BUSY_TOPICS.items():
        month.launch(busy_producer, await user.create(name, configs))
    passing = [classic_group, consumer_group, transactor, queue]
    for application in passing:
        month.launch(application, NEVER)
    kinds = cycle(random.sample(list(TOPICS), len(TOPICS)))
    while True:
        if month.now % DAY < ROUND and month.now % WEEK < 5 * DAY:
            longest = 2 * DAY if month.now > DAY else ROUND  # so that a short run sees the first ones expire
            for application in passing:
                month.launch(application, random.randrange(longest))
            month.launch(project, random.randrange(longest), next(kinds))
            month.launch(producer, 0, month.topics[random.choice(list(TOPICS))])
        yield


async def producer(user, length, topic):
    """An idempotent producer. It goes on with its id after a weekend, when the partition has forgotten it."""
    await user.init_producer()
    for is_busy in user.rounds(length):
        if is_busy:
            for index in range(topic.partitions):
                await user.write(topic, index)
        yield


async def busy_producer(user, topic):
    """Writes day and night, so that its topic's newest segment never expires as a whole."""
    await user.init_producer()
    while True:
        await user.write(topic, size=RECORD_BYTES_MAX)
        yield


async def project(user, length, kind):
    """Has a topic for a while, and commits offsets in it and in another without joining a group."""
    topic = await user.create(user.month.new_name(kind), TOPICS[kind], partitions=2)
    group = user.month.new_name("memberless")
    for name in (topic.name, "plain"):
        await user.commit(group, name, WEEK)
    user.expect("group", group, WEEK)
    async for _ in producer(user, length, topic):
        await user.read(topic)
        yield
    await user.delete(topic)
    user.expect("offset", (topic.name, group), 0)


async def transactor(user, length):
    """Commits and aborts transactions with records and offsets. It may leave the last one to its timeout."""
    month = user.month
    name, group = month.new_name("transactor"), month.new_name("transacted")
    await user.init_producer(name)
    for number, is_busy in enumerate(user.rounds(length)):
        if is_busy:
            commits = number == 0 or user.random.random() < 0.8
            topic = month.topics[user.random.choice(list(TOPICS))]
            identity = {"transactional_id": name, **user.producer}
            await user.write(topic, transactional_id=name, will_commit=commits)
            await user.call(
                group, "TXN_OFFSET_COMMIT", 5, group_id=group, topics=user.offsets("plain"), **identity
            )
            user.adopt(await user.call(name, "END_TXN", 5, committed=commits, **identity))
            user.expect("transactional id", name, WEEK)
            if commits:
                user.expect("group", group, WEEK)
                user.expect("offset", ("plain", group), WEEK)
        yield
    if user.random.random() < 0.5:
        await user.write(month.topics["prompt"], transactional_id=name, will_commit=False)
        user.expect("transactional id", name, WEEK, or_longer=ROUND)


_SUBSCRIBED = ["abandoned", "plain"]


async def classic_group(user, length):
    group = user.month.new_name("classic")
    metadata = bytes(2) + encode_to_bytes(ConsumerProtocolSubscription(topics=_SUBSCRIBED), 0)
    fields = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": metadata}]}
    timeouts = {"session_timeout_ms": SESSION, "rebalance_timeout_ms": 60_000}
    joined = await user.call(group, "JOIN_GROUP", 3, group_id=group, **fields, **timeouts)
    identity = {"group_id": group, "member_id": joined.member_id}
    await user.call(group, "SYNC_GROUP", 3, generation_id=joined.generation_id, **identity)

    async def heartbeat():
        await user.call(group, "HEARTBEAT", 3, generation_id=joined.generation_id, **identity)
        return joined.generation_id

    leave = partial(user.call, group, "LEAVE_GROUP", 2, **identity)
    async for _ in _consume(user, length, group, joined.member_id, heartbeat, leave):
        yield


class _Membership:
    """The only member of a consumer group or a share group."""

    def __init__(self, user, api, group, **subscription):
        self.identity = {"group_id": group, "member_id": user.client.loop.name}
        self._call = partial(user.call, group, api, 1, **self.identity)
        self._epoch, self._fields = 0, subscription

    async def heartbeat(self):
        self._epoch = (await self._call(member_epoch=self._epoch, **self._fields)).member_epoch
        self._fields = {}
        return self._epoch

    async def leave(self):
        await self._call(member_epoch=-1)


def consumer_group(user, length):
    group = user.month.new_name("consumer")
    fields = {"subscribed_topic_names": _SUBSCRIBED, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
    member = _Membership(user, "CONSUMER_GROUP_HEARTBEAT", group, **fields)
    return _consume(user, length, group, member.identity["member_id"], member.heartbeat, member.leave)


async def _consume(user, length, group, member_id, heartbeat, leave):
    """A member that leaves or vanishes in the end. Until then only its offset without a subscription expires."""
    epoch = await heartbeat()
    user.expect("group", group)
    await user.commit(group, "abandoned", NEVER, member_id, epoch)
    await user.commit(group, "brief", WEEK, member_id, epoch)
    for is_busy in user.rounds(length):
        epoch = await heartbeat()
        if is_busy:
            await user.read(user.month.topics["plain"])
            await user.commit(group, "plain", NEVER, member_id, epoch)
        yield
    late = user.random.choice([0, 0, 2 * SESSION])  # a restart begins the session again
    await (heartbeat() if late else leave())
    user.expect("group", group, WEEK, or_longer=late)
    user.remembered = WEEK + late  # in the history of the group's rebalances
    for topic in (*_SUBSCRIBED, "brief"):
        user.expect("offset", (topic, group), WEEK, or_longer=late)


async def queue(user, length):
    """Has a queue and its share group. Some messages are delayed, and each must come until it is finished."""
    month, random = user.month, user.random
    topic, group = await user.create(month.new_name("queue"), _QUEUE), month.new_name("share")
    member = _Membership(user, "SHARE_GROUP_HEARTBEAT", group, subscribed_topic_names=[topic.name])
    user.expect("group", group)
    await user.init_producer()
    due = {}

    def configure(operation):
        configs = [{"name": "share.auto.offset.reset", "config_operation": operation, "value": "earliest"}]
        resources = [{"resource_type": _GROUP, "resource_name": group, "configs": configs}]
        return user.call(group, "INCREMENTAL_ALTER_CONFIGS", 1, resources=resources)

    await configure(_SET)
    for is_busy in user.rounds(length):
        await member.heartbeat()
        if is_busy:
            await _work_off(user, topic, member.identity, due)
            delay = random.choice([0, 0, ROUND + HOUR])
            due[await user.write(topic, headers=[("odradek.delay.ms", b"%d" % delay)])] = month.now + delay
        yield
    await member.leave()
    steps = [partial(user.delete, topic), partial(user.call, group, "DELETE_GROUPS", 2, groups_names=[group])]
    for step in random.sample(steps, 2):
        await step()
    await configure(_DELETE)
    user.expect("group", group, 0)


async def _work_off(user, topic, identity, due):
    """Take the messages that are due in a new share session, and finish them."""

    def call(api, epoch, batches, **fields):
        partitions = [{"partition_index": 0, "acknowledgement_batches": batches}]
        topics = [{"topic_id": topic.topic_id, "partitions": partitions}]
        return user.call(
            (topic.name, 0), api, 1, share_session_epoch=epoch, topics=topics, **identity, **fields
        )

    wanted = [offset for offset, at in due.items() if at < user.month.now]
    response = await call(
        "SHARE_FETCH", 0, [], max_wait_ms=1_000 if wanted else 0, min_bytes=1, max_records=100, batch_size=100
    )
    ranges = [
        one for found in response.responses for part in found.partitions for one in part.acquired_records
    ]
    got = sorted(offset for one in ranges for offset in range(one.first_offset, one.last_offset + 1))
    user.month.verdict.check(got == wanted, "M3 a queue delivers what is due", topic.name, got, wanted)
    user.month.verdict.count("messages delivered", len(got))
    batches = []
    for offset in got:
        del due[offset]
        kind = user.random.choice([_ACCEPT, _ACCEPT, _REJECT])
        batches.append({"first_offset": offset, "last_offset": offset, "acknowledge_types": [kind]})
    await call("SHARE_ACKNOWLEDGE", user.random.choice([1, -1]), batches)
