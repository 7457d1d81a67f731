import json

import yaml

from odradek.client.cli.output.group_views import group_data, group_text
from odradek.client.cli.output.rendering import render
from odradek.client.descriptions import (
    Group,
    GroupMember,
    GroupRebalance,
    GroupTask,
    RebalanceMove,
    Subtopology,
)
from odradek.client.lag import GroupLag, Lag, PartitionLag, TopicLag

ORDERS = tuple(("orders", index) for index in range(4))
MOVES = RebalanceMove("orders", (0, 1, 2, 7), "", "m1"), RebalanceMove("vat", (1,), "gone", "b-2")
ENDED = GroupRebalance(
    "classic", 3, 0, 3100, False, "member_left", "gone left", 2, "b-2", "b at /h", 3000, 9, MOVES
)
GOING = GroupRebalance(
    "consumer", 4, 9000, 800, True, "member_joined", "b-2 joined", 0, "m1", "a at /h", 700, 0, ()
)


def text(group, lag=GroupLag("g")):  # noqa: B008
    return group_text(group, group_data(group, lag))


def test_a_share_group_has_members_and_neither_offsets_nor_owners():
    members = [GroupMember(one, "", "c", "/h", ORDERS, 3, False, ORDERS, "", ("orders",)) for one in "ab"]
    assert text(Group("q", "stable", "share", "simple", 1, 3, members, "share", 3)).splitlines() == [
        "q: stable, 2 members, coordinator 1, assignor simple, type share, epoch 3;"
        " for its records see: odradek queue describe q",
        "MEMBER  CLIENT  EPOCH  RACK  SUBSCRIPTION  PARTITIONS",
        "a       c           3  -     orders        orders/0-3",
        "b       c           3  -     orders        orders/0-3",
    ]


def test_a_consumer_group_that_migrates():
    members = (
        GroupMember("m1", "", "a", "/h", ORDERS, 3, False, ORDERS[:2], "r1", (), "ord.*"),
        GroupMember("b-2", "", "b", "/h", (), 4, True, ORDERS[2:], "", ("orders", "vat")),
    )
    group = Group("g", "reconciling", "consumer", "uniform", 1, 4, members, "consumer", 4, (ENDED, GOING))
    partitions = tuple(
        PartitionLag(index, Lag(4, age_ms=age_ms), 5, 9) for index, age_ms in enumerate((4200, 0, None))
    )
    total = Lag(12, age_ms=4200, certain_age_ms=4200)
    lag = GroupLag("g", total, (TopicLag("orders", total, partitions),))
    assert text(group, lag).splitlines() == [
        "g: reconciling, 2 members, lag 12, coordinator 1, assignor uniform, type consumer, epoch 4,"
        " lag unknown in 1 partition, 4.2 s behind",
        "TOPIC   PARTITION  OFFSET  END  LAG  MEMBER  INSTANCE  CLIENT  HOST  BEHIND",
        "orders          0       5    9    4  m1             -  a       /h    4.2 s",
        "orders          1       5    9    4  m1             -  a       /h    0 ms",
        "orders          2       5    9    4  m1             -  a       /h    -",
        "orders          3       -    -    -  m1             -  a       /h    -",
        "",
        "MEMBER  CLIENT  PROTOCOL  EPOCH  RACK  SUBSCRIPTION  PARTITIONS  TARGET",
        "m1      a       consumer      3  r1    /ord.*/       orders/0-3  orders/0,1",
        "b-2     b       classic       4  -     orders,vat    -           orders/2,3",
        "",
        "Rebalance at 1970-01-01T00:00:00.000Z: took 3.1 s, to generation 3",
        "  cause   gone left (and 2 later causes)",
        "  waited  3.0 s for b-2 (b at /h)",
        "  moved   9 partitions",
        "          orders/0-2,7  nobody -> m1 (a)",
        "          vat/1         gone -> b-2",
        "          and 4 more",
        "",
        "Rebalance at 1970-01-01T00:00:09.000Z: in progress for 800 ms",
        "  cause   b-2 joined",
        "  waits   700 ms for m1 (a at /h)",
    ]
    data = group_data(group, lag)
    assert json.loads(render(data, [], "json")) == yaml.safe_load(render(data, [], "yaml")) == data
    assert [row["target_member"] for row in data["partitions"]] == ["m1", "m1", "b-2", "b-2"]


def test_a_streams_group_has_tasks():
    tasks = GroupTask("0", 0, "active"), GroupTask("0", 1, "standby")
    one = GroupMember("m", "", "a", "/h", (), 2, False, tasks=tasks, target_tasks=tasks, process_id="p")
    other = one._replace(tasks=(), endpoint="h:80")
    moved = ENDED._replace(type="streams", moved=1, moves=(RebalanceMove("0", (1,), "x", "y"),))
    parts = (Subtopology("0", ("in", "more")),)
    shown = text(
        Group("g", "stable", "streams", "sticky", 1, 2, (one, other), "streams", 2, (moved,), 0, parts)
    )
    lines = [" ".join(line.split()) for line in shown.splitlines()]
    assert {"m a p 2 - - 0_0 0_1 reached", "m a p 2 - h:80 - - 0_0, standby 0_1"} <= set(lines)
    assert {"0 in,more", "moved 1 task", "0_1 x -> y"} <= set(lines)


def test_what_clients_wrote_cannot_steer_the_terminal():
    bad = "é\x1b[2J\n\x9b\u202e"
    member = GroupMember(bad, bad, bad, bad, ORDERS[:1], 1, False, (), bad, (bad,), bad)
    moves = (RebalanceMove(bad, (0,), bad, bad),)
    story = ENDED._replace(reason=bad, waited_for=bad, waited_client=bad, moves=moves)
    shown = text(Group(bad, "stable", bad, bad, 1, 1, (member,), "consumer", 1, (story,)))
    assert r"cause   é\x1b[2J\n\x9b\u202e" in shown
    assert shown.count("\n") == 13 and shown.replace("\n", "").isprintable()
