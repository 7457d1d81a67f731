"""The topics and share groups of a run, and how they are created."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from random import Random
from typing import Final, NamedTuple, TypeVar

from odradek.jepsen.checkers.share.records import GroupRules
from odradek.jepsen.workloads.share.client import ShareClient, require
from odradek.jepsen.workloads.spec import keys_of
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest as AlterConfigs
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsResponse
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest as AlterOffsets
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsResponse
from odradek.proto.kafka.messages.topics import CreateTopicsRequest, CreateTopicsResponse

T = TypeVar("T")

JOBS, BRIEF, PLAIN = "jobs", "brief", "plain"
"""A queue topic that keeps everything, one with a short retention, and a topic without the headers of queues."""
WORKERS, AUDIT = "workers", "audit"
ROUTES: Final = (None, "order", "order.paid", "order.paid.late", "user.paid", "user.new")
BROKER_SETTINGS: Final = {
    "group.share.heartbeat.interval.ms": "500",
    "group.share.min.heartbeat.interval.ms": "500",
    "group.share.session.timeout.ms": "4000",
    "group.share.min.session.timeout.ms": "4000",
    "group.share.min.record.lock.duration.ms": "1000",
    "log.retention.check.interval.ms": "500",
}
_PATTERNS: Final = (["order.#"], ["*.paid", "order"], ["#.late", "user.*"])
_GROUP_RESOURCE: Final = 32


class Plan(NamedTuple):
    """The settings of a run. `topics` has partition counts."""

    topics: Mapping[str, int]
    groups: Mapping[str, GroupRules]
    lock_ms: int
    retention_ms: int
    longest_delay_ms: int
    open_records: int
    has_append_time: bool
    keeps_unfinished: bool

    @property
    def keys(self) -> list[str]:
        return keys_of(self.topics)

    @property
    def letter_topics(self) -> dict[str, int]:
        return {letter_topic(name): 1 for name, rules in self.groups.items() if rules.has_dead_letters}

    @property
    def all_topics(self) -> dict[str, int]:
        return {**self.letter_topics, **self.topics}

    @property
    def has_order(self) -> bool:
        return any(rules.is_ordered for rules in self.groups.values())

    def is_stamped_by_broker(self, topic: str) -> bool:
        return self.has_append_time and topic == JOBS


def letter_topic(group: str) -> str:
    return f"dlq.{group}"


def draw(random: Random) -> Plan:
    """Return a plan with a queue that has dead letters, and a group that has bindings or else is no queue."""
    backoff_ms = random.choice([200, 600])
    workers = GroupRules(random.choice([2, 3, 5]), True, True, backoff_ms, 3 * backoff_ms, is_queue=True)
    bindings = {JOBS: random.choice(_PATTERNS), BRIEF: random.choice(_PATTERNS)}
    audit = GroupRules(
        random.choice([1, 3]), random.random() < 0.3, random.random() < 0.3, bindings=bindings, is_queue=True
    )
    return Plan(
        topics={JOBS: random.choice([1, 2]), BRIEF: 1, PLAIN: 1},
        groups={WORKERS: workers, AUDIT: audit if random.random() < 0.8 else GroupRules(3)},
        lock_ms=random.choice([1_000, 2_000]),
        retention_ms=random.choice([1_000, 2_500]),
        longest_delay_ms=random.choice([1_000, 5_000]),
        open_records=random.choice([100, 20_000]),
        has_append_time=random.random() < 0.3,
        keeps_unfinished=random.random() < 0.7,
    )


def with_order(plan: Plan) -> Plan:
    """Return the plan with all of its queues in order by key."""
    groups = {name: rules._replace(is_ordered=rules.is_queue) for name, rules in plan.groups.items()}
    return plan._replace(groups=groups)


async def persist(
    client: ShareClient, attempt: Callable[[], Awaitable[T]], deadline_s: float = float("inf")
) -> T:
    """Retry `attempt` after each OSError. Raises TimeoutError after the deadline."""
    while True:
        try:
            return await attempt()
        except OSError as error:
            if client.link.now_s() > deadline_s:
                raise TimeoutError(f"no answer in time: {error}") from error
            await client.recover()


async def create(client: ShareClient, plan: Plan, deadline_s: float = float("inf")) -> None:
    """Set up the groups and topics. Groups go first, so a node that knows a topic knows them. Raises TimeoutError."""
    for group in plan.groups:
        await persist(client, partial(_configure, client, group, _group_configs(plan, group)), deadline_s)
    for topic, count in plan.all_topics.items():
        await persist(
            client, partial(_create_topic, client, topic, count, _topic_configs(plan, topic)), deadline_s
        )
    for group, rules in plan.groups.items():
        if rules.is_queue:  # retention waits for it from now on
            await persist(client, partial(_start_at_zero, client, plan, group), deadline_s)
    setup = {
        "groups": {name: rules._asdict() for name, rules in plan.groups.items()},
        "retention_ms": {BRIEF: plan.retention_ms},
        "keeps_unfinished": plan.keeps_unfinished,
    }
    client.link.complete(client.link.invoke("share-setup", None), "ok", setup)


def _group_configs(plan: Plan, group: str) -> dict[str, object]:
    rules = plan.groups[group]
    configs: dict[str, object] = {
        "share.auto.offset.reset": "latest" if rules.is_queue else "earliest",
        "share.isolation.level": "read_committed" if rules.read_committed else "read_uncommitted",
        "share.record.lock.duration.ms": plan.lock_ms,
        "share.delivery.count.limit" if rules.limit > 1 else "odradek.share.max.deliveries": rules.limit,
    }
    if rules.is_queue:
        configs["odradek.share.max.open.records"] = plan.open_records
    if rules.is_ordered:
        configs["odradek.share.ordered"] = "true"
    if rules.backoff_ms:
        configs["odradek.share.backoff.ms"] = rules.backoff_ms
        configs["odradek.share.backoff.max.ms"] = rules.backoff_max_ms
    if rules.bindings:
        entries = (f"{topic}:{pattern}" for topic, patterns in rules.bindings.items() for pattern in patterns)
        configs["odradek.share.bindings"] = ",".join(entries)
    if rules.has_dead_letters:
        configs["errors.deadletterqueue.topic.name"] = letter_topic(group)
        configs["errors.deadletterqueue.copy.record.enable"] = "true"
    return configs


def _topic_configs(plan: Plan, topic: str) -> dict[str, object]:
    if topic in plan.letter_topics:
        return {"errors.deadletterqueue.group.enable": "true"}
    configs: dict[str, object] = {} if topic == PLAIN else {"odradek.queue.enable": "true"}
    if plan.is_stamped_by_broker(topic):
        configs["message.timestamp.type"] = "LogAppendTime"
    if topic == BRIEF:
        configs |= {"retention.ms": plan.retention_ms, "segment.ms": plan.retention_ms // 2}
        if not plan.keeps_unfinished:
            configs["odradek.queue.keep.unfinished"] = "false"
    return configs


async def _configure(client: ShareClient, group: str, configs: Mapping[str, object]) -> None:
    changes = [AlterConfigs.AlterableConfig(name=name, value=str(value)) for name, value in configs.items()]
    resource = AlterConfigs.AlterConfigsResource(
        resource_type=_GROUP_RESOURCE, resource_name=group, configs=changes
    )
    request = AlterConfigs(resources=[resource])
    response = await client.ask(client.link.any_address(), request, 1, IncrementalAlterConfigsResponse)
    require(response.responses[0].error_code, response)


async def _create_topic(
    client: ShareClient, name: str, partitions: int, configs: Mapping[str, object]
) -> None:
    values = [CreateTopicsRequest.CreatableTopicConfig(name=key, value=str(configs[key])) for key in configs]
    topic = CreateTopicsRequest.CreatableTopic(
        name=name, num_partitions=partitions, replication_factor=-1, configs=values
    )
    request = CreateTopicsRequest(topics=[topic], timeout_ms=2_000)
    response = await client.ask(client.link.any_address(), request, 7, CreateTopicsResponse)
    require(response.topics[0].error_code, response, E.TOPIC_ALREADY_EXISTS)


async def _start_at_zero(client: ShareClient, plan: Plan, group: str) -> None:
    topics = [
        AlterOffsets.AlterShareGroupOffsetsRequestTopic(
            topic_name=topic,
            partitions=[
                AlterOffsets.AlterShareGroupOffsetsRequestPartition(partition_index=index)
                for index in range(count)
            ],
        )
        for topic, count in plan.topics.items()
    ]
    request = AlterOffsets(group_id=group, topics=topics)
    response = await client.ask(await client.coordinator(group), request, 0, AlterShareGroupOffsetsResponse)
    require(response.error_code, response)
    for topic in response.responses:
        for partition in topic.partitions:
            require(partition.error_code, response)
