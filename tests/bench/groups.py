"""`make bench SUITE=groups`: how long a group takes to settle, how many partitions move, and how long others wait.

All members run in one Python process, subscribe to the same ten topics with the `uniform` assignor, and fetch nothing.
The time runs from the first join, the leave, or the killed member's last heartbeat, to the last response that changes a
member. At least 4 partitions must move for the join, and 5 for the other changes. A turn fails if a member gets an
error, or if a partition has two owners.
"""

import asyncio
import contextlib
import random
from functools import cache, partial

from tests.bench import bystander
from tests.bench.definitions import KAFKA, Line, Load, Runs, Scenario
from tests.bench.group_members import GroupConnection, HeartbeatingGroup
from tests.bench.stage import PATIENCE_S
from tests.support.clients import wire
from tests.support.waiting import wait_until

from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.consumer_group import ConsumerGroupDescribeRequest

HEARTBEAT_S, SESSION_S = 1, 4
TOPICS = 10
_PAUSE_S = 0.5
"""After the heartbeat interval that settling takes, this outlasts `group.consumer.assignment.interval.ms`."""
_PROPERTIES = {
    f"group.consumer.{bound}{name}.ms": str(seconds * 1000)
    for name, seconds in (("heartbeat.interval", HEARTBEAT_S), ("session.timeout", SESSION_S))
    for bound in ("", "min.")
}


@cache
def _topics(stage, partitions):
    """Made once, because 10,000 partitions take Kafka longer than a turn."""
    with stage.server.connect(PATIENCE_S) as connection:
        wire.create_topics(connection, {bystander.TOPIC: 1})
    stage.records_in(bystander.TOPIC)
    return [stage.new_topic(partitions) for _ in range(TOPICS)]


def _await_coordinator(server, group_id):
    """Kafka creates and loads its coordinators when a client first looks for one."""

    async def describe():
        with contextlib.closing(await GroupConnection().open(server.port)) as connection:
            return (await connection.call(ConsumerGroupDescribeRequest(group_ids=[group_id]))).groups[0]

    def is_loaded():
        with server.connect(PATIENCE_S) as connection:
            connection.call(wire.FIND_COORDINATOR, 0, wire.string(group_id))
        return asyncio.run(describe()).error_code == ErrorCode.GROUP_ID_NOT_FOUND

    wait_until(is_loaded, PATIENCE_S, f"the coordinator of {group_id}")


async def _rebalances(group, members):
    """The seconds until the group first settles, and then the seconds and the moved partitions of each change."""
    phases = [HEARTBEAT_S * number / members for number in range(members)]
    random.Random(0).shuffle(phases)
    with contextlib.closing(group):
        began = await group.join(phases)
        values = [await group.settled() - began]
        for change in partial(group.join, [0]), partial(group.remove, True), partial(group.remove, False):
            await asyncio.sleep(_PAUSE_S)
            before, began = dict(group.owners), await change()
            values.append(await group.settled() - began)
            values.append(sum(owner is not before[partition] for partition, owner in group.owners.items()))
        await group.leave()
    return values


def _turn(stage, members, partitions):
    each = stage.scaled(partitions // TOPICS)
    group = HeartbeatingGroup(stage.server.port, _topics(stage, each), each * TOPICS)
    _await_coordinator(stage.server, group.group_id)
    with bystander.Bystander(stage.server) as others:
        values = asyncio.run(_rebalances(group, max(2, stage.scaled(members))))
    return *values, max(others.api_versions_ms), max(others.produce_ms)


def _load(members, partitions, runs):
    moved = Line("Partitions that move", "partitions", 1)
    lines = [
        Line(f"{members:,} members join on {partitions:,} partitions: until settled", "s", 1),
        Line("One more joins: until settled", "s", 1),
        moved,
        Line("One leaves: until settled", "s", 1),
        moved,
        Line("One is killed: until settled", "s", 1),
        moved,
        Line("Longest wait of another client's ApiVersions, worst round", "ms", bound=50, summary=max),
        Line("Longest wait of another client's Produce, worst round", "ms", bound=50, summary=max),
    ]
    return Load(
        f"groups-{members}", partial(_turn, members=members, partitions=partitions), lines, [KAFKA], runs
    )


# The small group warms the brokers up for the large one too.
SCENARIOS = [
    Scenario(
        "Rebalances", [_load(200, 1000, Runs.WARM), _load(2000, 10_000, Runs.COLD)], properties=_PROPERTIES
    )
]
