"""Twin groups get the same random OffsetCommits, one through the fast path and the other through the handler."""

import asyncio
from dataclasses import replace
from random import Random

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.kafka_messages import build
from tests.support.in_process.handlers import CONTEXT
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke
from tests.unit.node.api.kafka.handlers.responses import UNKNOWN_ID

from odradek.common import slices
from odradek.common.durations import SUM, new_durations
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.table import SESSION
from odradek.node.metadata.image import RESTORE_ID
from odradek.node.net.liveness import ClientLiveness
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode_exactly
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest, OffsetCommitResponse
from odradek.raft.ports import ProposalQueueFullError, ProposalTooLargeError

KEY = ApiKey.OFFSET_COMMIT
KINDS = ("simple", "classic", "static", "consumer", "share")
EVERYTHING = ("READ GROUP *", "READ TOPIC *")
SETTINGS = {"group.initial.rebalance.delay.ms": "0", "offset.metadata.max.bytes": "10"}


class Side:
    """A connection with or without the fast path, and a group of each kind that only it commits to."""

    def __init__(self, kafka, name):
        self.kafka = kafka
        self.name = name
        self.mutes = 0
        self.members = {}
        self.handled = 0
        self.durations = new_durations()
        self.written = asyncio.Queue()
        self.connect()

    def connect(self):
        route = self.kafka.node.router.routes()[KEY]

        def call(*arguments):
            self.handled += 1
            return route.call(*arguments)

        fast_path = route.fast_path if self.name == "fast" else None
        routes = {KEY: route._replace(call=call, fast_path=fast_path, durations=self.durations)}
        self.context = replace(CONTEXT, principal="User:alice", liveness=ClientLiveness())
        self.session = KafkaSession(self, routes, lambda *_: self.context, self.kafka.node.quotas)

    def write(self, buffers):
        self.written.put_nowait(b"".join(buffers))

    def mute(self):
        self.mutes += 1

    async def join(self, user):
        self.members["simple"] = "", -1, None
        for kind, instance_id in ("classic", None), ("static", "i"):
            group = {"group_id": self.name + kind, "group_instance_id": instance_id}
            fields = {"session_timeout_ms": 600_000, "protocol_type": "p", "protocols": [{"name": "n"}]}
            fields["rebalance_timeout_ms"] = 600_000
            joined = await self.kafka.ask("JOIN_GROUP", 5 if instance_id else 3, user, **group, **fields)
            assert not joined.error_code
            member = {"member_id": joined.member_id, "generation_id": joined.generation_id}
            assert not (await self.kafka.ask("SYNC_GROUP", 3, user, **group, **member)).error_code
            self.members[kind] = joined.member_id, joined.generation_id, instance_id
        for kind, more in (
            ("consumer", {"rebalance_timeout_ms": 600_000, "topic_partitions": []}),
            ("share", {}),
        ):
            fields = {"group_id": self.name + kind, "member_id": "m", "subscribed_topic_names": ["t"], **more}
            joined = await self.kafka.ask(f"{kind.upper()}_GROUP_HEARTBEAT", 1, user, **fields)
            assert not joined.error_code
            self.members[kind] = "m", joined.member_epoch, None

    async def commit(self, version, kind, mistake, fields):
        member_id, generation, instance_id = self.members[kind]
        member = {
            "group_id": self.name + kind,
            "member_id": member_id,
            "generation_id_or_member_epoch": generation,
            "group_instance_id": instance_id,
        }
        request = build(OffsetCommitRequest, member | mistake | fields)
        frame = encode_request_frame(RequestHeader(KEY, version, len(repr(fields)), "a"), request)
        self.session.receive(memoryview(b"".join(frame))[4:])
        return await asyncio.wait_for(self.written.get(), 10)

    def machine(self, kind):
        return self.kafka.node.coordinators.read(GroupShard, self.name + kind)

    def offsets(self, kind):
        """Return the stored offsets, with their retention in place of their times."""
        return {
            (topic, index): (
                *one[:3],
                one.topic_id,
                max(one.expire_timestamp_ms - one.commit_timestamp_ms, -1),
            )
            for topic, partitions in self.machine(kind).committed_offsets(self.name + kind).items()
            for index, one in partitions.items()
        }

    def was_renewed(self, kind):
        """Whether the member's session was extended since the last call, which shortens it."""
        timers, key = self.machine(kind).groups.timers, (SESSION, self.name + kind, self.members[kind][0])
        now_ms = self.kafka.node.coordinators.monotonic_ms()
        is_long = (timers.deadline_of(key) or 0) > now_ms + 400_000
        if is_long:
            timers.set(key, now_ms + 300_000)
        return is_long


def seldom(random, usual, *others):
    return random.choice(others) if random.random() < 0.08 else usual


def random_commit(random, image, version):
    topics = []
    for _ in range(seldom(random, 1, 0, 2, 3)):
        name = seldom(random, random.choice(("t", "t", "u", "restored")), "missing", "__consumer_offsets")
        partitions = [
            {
                "partition_index": seldom(random, index % 3, -1, 3, 0),
                "committed_offset": random.randrange(-1, 1000),
                "committed_leader_epoch": random.randrange(-1, 3),
                "committed_metadata": seldom(random, random.choice(("", "é")), None, "m" * 10, "m" * 11),
            }
            for index in range(seldom(random, random.choice((1, 1, 3)), 0, 2, 9))
        ]
        if random.random() < 0.02:
            partitions = [{"committed_offset": offset} for offset in range(random.choice((250, 251)))]
        topic = image.topic(name)
        topics.append(
            {"name": name, "topic_id": topic.topic_id if topic else UNKNOWN_ID, "partitions": partitions}
        )
    return {
        "topics": topics,
        "retention_time_ms": random.choice((-1, 600_000)),
        "is_start": version >= 8 and seldom(random, False, True),
    }


def random_mistake(random):
    anonymous = {"member_id": "", "generation_id_or_member_epoch": -1, "group_instance_id": None}
    wrong = [{"generation_id_or_member_epoch": epoch} for epoch in (0, 99)]
    wrong += [{"member_id": "other"}, {"group_instance_id": "other"}, anonymous, anonymous]
    return random.choice(wrong) if random.random() < 0.4 else {}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("seed", "is_secured"),
    [(1, True), pytest.param(2, False, marks=pytest.mark.ci), pytest.param(3, True, marks=pytest.mark.ci)],
)
async def test_both_ways_answer_store_and_audit_alike(start, monkeypatch, seed, is_secured):
    random = Random(seed)
    kafka = await start(SETTINGS | (AUTHORIZER if is_secured else {}))
    node, access = kafka.node, kafka.node.access
    for name, configs in ("t", {}), ("u", {}), ("restored", {RESTORE_ID: "r"}):
        await kafka.create(name, [1], [1], [1], configs=configs)
    user = await grant(node, "alice", *EVERYTHING) if is_secured else {}
    sides = fast, general = Side(kafka, "fast"), Side(kafka, "slow")
    for side in sides:
        await side.join(user)
    decisions, errors = [], set()
    access.audit.decision = lambda event, _, api, operation, resource, name: decisions.append(
        (event, resource)
    )

    async def outcome(side, version, kind, mistake, fields, trouble):
        decisions.clear()
        with monkeypatch.context() as patch:
            if trouble == "overtaken":
                side.connect()
                side.context.liveness.end()
                patch.setattr(side.context.liveness, "_seen_us", 0)
            elif trouble is not None:
                patch.setattr(node.coordinators.shard(side.name + kind).log, "_refusal", lambda _: trouble)
            frame = await side.commit(version, kind, mistake, fields)
        if trouble == "overtaken":
            side.connect()
        return frame, side.offsets(kind), side.was_renewed(kind), decisions.copy()

    for _ in range(200):
        if is_secured and random.random() < 0.3:
            await revoke(node, "alice")
            await grant(
                node,
                "alice",
                *random.choice([EVERYTHING] * 3 + [EVERYTHING[1:], ("READ GROUP *", "READ TOPIC t")]),
            )
        access.audit.events = seldom(random, {"denied"}, {"denied", "allowed"})
        version = random.choice((2, 3, 4, 5, 6, 7, 8, 8, 9, 9, 10))
        for kind in random.choices(KINDS, (2, 2, 3, 2, 1), k=4):
            trouble = seldom(random, None, "overtaken", ProposalQueueFullError(), ProposalTooLargeError())
            step = version, kind, random_mistake(random), random_commit(random, node.image, version), trouble
            found = await outcome(fast, *step)
            assert found == await outcome(general, *step), step
            _, body_at = decode_response_header(found[0][4:], KEY, version)
            errors.update(errors_in(decode_exactly(OffsetCommitResponse, version, found[0][4:], body_at)))

    assert general.handled == 800 and fast.handled < 500
    assert sum(fast.durations) - fast.durations[SUM] == 800
    assert errors >= {
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.UNSUPPORTED_VERSION,
        ErrorCode.OFFSET_METADATA_TOO_LARGE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.INVALID_COMMIT_OFFSET_SIZE,
    }
    assert not is_secured or errors >= {
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    }


async def test_a_members_usual_commit_takes_the_fast_path_in_each_version(start):
    kafka = await start(SETTINGS)
    topic_id = await kafka.create("t", [1], [1], [1])
    side = Side(kafka, "fast")
    await side.join({})
    for version in range(2, 11):
        partitions = [{"partition_index": index, "committed_offset": version} for index in range(3)]
        fields = {"topics": [{"name": "t", "topic_id": topic_id, "partitions": partitions}]}
        for kind in ["simple", "classic", "static"] + ["consumer"] * (version >= 9):
            await side.commit(version, kind, {}, fields)
            assert [one[0] for one in side.offsets(kind).values()] == [version] * 3
    assert not side.handled


async def test_the_fast_path_is_charged_to_the_request_quota_and_left_when_that_is_exceeded(
    start, monkeypatch
):
    kafka = await start(SETTINGS)
    await kafka.create("t", [1])
    entity = [{"entity_type": "user", "entity_name": "alice"}]
    quota = {"entity": entity, "ops": [{"key": "request_percentage", "value": 1.0}]}
    await kafka.ask("ALTER_CLIENT_QUOTAS", entries=[quota])
    worked_s = 0.0
    commit = GroupShard.commit

    def slow_commit(*arguments):
        nonlocal worked_s
        worked_s += 0.008
        return commit(*arguments)

    monkeypatch.setattr(GroupShard, "commit", slow_commit)
    monkeypatch.setattr(slices, "clock_of", lambda _: lambda: worked_s)
    now_ms = kafka.node.quotas.now_ms()
    monkeypatch.setattr(kafka.node.quotas, "now_ms", lambda: now_ms)
    side = Side(kafka, "fast")
    side.members["simple"] = "", -1, None
    throttle_times = []
    for offset in range(3):
        topics = [{"name": "t", "partitions": [{"committed_offset": offset}]}]
        frame = (await side.commit(8, "simple", {}, {"topics": topics}))[4:]
        _, body_at = decode_response_header(frame, KEY, 8)
        throttle_times.append(decode_exactly(OffsetCommitResponse, 8, frame, body_at).throttle_time_ms)
    side.session.closed()

    # A second allows 10 ms of work, and two commits took 16.
    assert throttle_times == [0, 0, pytest.approx(600, abs=1)]
    assert side.handled == 1 and side.mutes
    assert side.offsets("simple")["t", 0][0] == 2
