"""Two nodes get the same seeded frames, whole and damaged. One has the fast paths. Both must write the same bytes."""

import asyncio
from collections import Counter
from random import Random

import pytest
from tests.support.in_process.data_path import (
    Topic,
    at,
    batch,
    fetch_request,
    produce_request,
)
from tests.unit.node.api.kafka.sides import LONG_NAME, Side

from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.messages.classic_group import HeartbeatRequest
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.storage.log_config import LogConfig

TOPICS = ["t", "u"] * 5 + ["led", "missing", LONG_NAME]


def draw_request(random, world):
    choice = random.choice
    places = [(choice(TOPICS), choice([0, 0, 0, 1, 1, 5])) for _ in range(choice([1, 1, 1, 1, 1, 0, 2, 3]))]
    kind = random.random()
    if kind < 0.1:
        return HeartbeatRequest(group_id="g", generation_id=choice([0, 27]), member_id="m"), choice(
            [0, 1, 3, 4, 4, 4]
        )
    if kind < 0.65:
        producer = choice([(), (random.randrange(20), choice([0, 0, 1, 2]))])
        records = choice([None] + [batch(choice([1, 3]), bytes(choice([0, 1, 100, 6000])), *producer)] * 20)
        request = produce_request([(*place, records) for place in places], choice([-1, -1, -1, 1, 1, 0, 2]))
        request.transactional_id = choice([None] * 20 + ["", "id"])
        return request, random.randint(3, 13)
    replica_id = choice([-1, -1, 2])
    ends = Counter({place: one.log.log_end_offset for place, one in world.replicas.opened().items()})
    asked = [
        at(ends[topic, index] + choice([-20, -2, -1, -1, 0, 1]), index, topic, last_epoch=choice([-1, 0]))
        for topic, index in places
    ]
    sessions = [(one.session_id, one.epoch) for one in world.node.fetch.watches][-2:]
    request = fetch_request(asked, choice([(0, -1), (0, 0), *sessions]), isolation_level=choice([0, 1]))
    request.replica_id, request.replica_state = replica_id, FetchRequest.ReplicaState(replica_id=replica_id)
    return request, random.randint(4, 18)


def draw_frame(random, world):
    request, version = draw_request(random, world)
    header = RequestHeader(request.INFO.key, version, random.randint(-9, 9), random.choice(["a", "a", None]))
    frame = bytearray(b"".join(encode_request_frame(header, request))[4:])
    if random.random() < 0.4:
        where = random.choice(
            [random.randrange(8, min(len(frame), 50))] * 3 + [len(frame) - random.randrange(4)]
        )
        byte = bytes([random.choice([0, 1, 2, 3, 127, 128, 255])])
        frame[where : where + random.choice([0, 1, 1, 1, len(frame)])] = random.choice([b"", byte, byte])
    return frame


@pytest.mark.parametrize(
    ("seed", "config"),
    [
        (0, LogConfig()),
        pytest.param(1, LogConfig(flush_messages=9), marks=pytest.mark.ci),
        pytest.param(2, LogConfig(message_timestamp_type="LogAppendTime"), marks=pytest.mark.ci),
    ],
)
async def test_fast_paths_and_handlers_give_the_same_bytes(seed, config):
    asyncio.get_running_loop().slice_clock = int  # long work never pauses
    random = Random(seed)
    sides = direct, general = Side(config, has_fast_paths=True), Side(config, has_fast_paths=False)
    for _ in range(1500):
        frame, fate = draw_frame(random, direct), random.random()
        for side in sides:
            side.written.clear()
            side.send(frame)
            if not side.lease.held:  # the controller refuses it
                side.replicas.acknowledgements.on_lease_renewed()
                await asyncio.sleep(0)
            side.lease.held = fate > 0.05
            if fate < 0.6:
                side.flush()
            elif fate < 0.7:
                side.pass_time(300)
        assert Counter(direct.written) == Counter(general.written), frame
    assert direct.handled[0] < 0.85 * general.handled[0] and list(direct.handled) == [0], (
        "the fast paths were not used"
    )
    assert direct.fetch(at(0), at(0, 1)).response == general.fetch(at(0), at(0, 1)).response


def test_the_id_of_a_deleted_topic_does_not_reach_a_new_topic_of_its_name():
    side = Side(LogConfig(flush_messages=9), has_fast_paths=True)
    frame = b"".join(
        encode_request_frame(RequestHeader(0, 13, 1, "a"), produce_request([("u", 0, batch())]))
    )[4:]
    side.send(frame)
    assert side.partition("u").log.log_end_offset == 1
    side.replicas.on_topics_changed([side.topics.known["u"]], [])
    side.topics.known["u"] = Topic("u", b"U" * 16)
    side.send(frame)
    assert side.partition("u").log.log_end_offset == 0


@pytest.mark.parametrize("acks", [-1, 1])
@pytest.mark.parametrize("has_fast_paths", [False, True])
def test_a_lease_that_ends_after_the_append_changes_no_answer(has_fast_paths, acks):
    request = produce_request([("u", 0, batch())], acks)
    frame = b"".join(encode_request_frame(RequestHeader(0, 9, 1, "a"), request))[4:]
    sides = steady, lapsed = [Side(LogConfig(), has_fast_paths=has_fast_paths) for _ in range(2)]
    for side in sides:
        for is_held in (True, side is steady):  # the first request opens the partition for the fast path
            side.send(frame)
            side.lease.held = is_held
            side.flush()
    assert lapsed.written == (steady.written[:1] if acks == 1 else steady.written)
    lapsed.lease.held = True
    lapsed.replicas.acknowledgements.on_lease_renewed()
    assert lapsed.written == steady.written and len(steady.written) == 2
