"""Whole clusters under random faults: no seed breaks an invariant, and a seed is the same run every time.

In processes of their own, because a run needs string hashes that do not change. `make sim SEEDS=n` runs more.
"""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from tests.sim.conditions import names
from tests.sim.sick.sicknesses import SICKNESSES
from tests.support.places import ROOT

USUAL = (
    "fault ",
    "partition leaders",
    "records acknowledged",
    "commits",
    "with small steps",
    "AMQP confirms",
    "transactions committed",
    "records compacted away",
    "settled groups of consumers",
    "settled groups of streams",
    "commits with an old epoch",
    "share redeliveries",
    "share records redriven",
)
OF_GROUPS = (
    *(
        f"{how} migrations to {protocol}"
        for how in ("online", "offline")
        for protocol in ("classic", "consumer")
    ),
    *(f"commits of {whom}" for whom in ("fenced members", "a member that left", "a replaced member")),
    "taken from a zombie",
    "commits in transactions",
    "assignments by a pattern",
    "assignments with standby tasks",
    "revocations of consumers",
    "revocations of streams",
    "fault depose_coordinator",
)
WITH_GROUPS = ("--with", "consumer_groups", "--with", "streams_groups")
WITH_SHARE_GROUPS = ("--with", "share_groups", "--with", "queue_workers")
OF_SHARE_GROUPS = (
    *(f"share dead letters, {reason}" for reason in ("rejected", "exhausted", "expired")),
    *(f"share acknowledgements, {outcome}" for outcome in ("ok", "fail", "info")),
    *(f"share {change} by id" for change in ("cancel", "redrive", "drop")),
    *(f"queue {what}" for what in ("locks resumed", "locks lost", "messages unseen", "messages expired")),
    "share records freed under faults",
    "share reloads",
    "share records removed",
    "fault jump_clock",
    "fault jump_all_clocks",
    "fault depose_unknowing_leader",
    "fault strike_share_leader",
)
WITH_AMQP = ("--with", "amqp_clients")
OF_AMQP = (
    *(f"AMQP {kind} queues" for kind in ("exclusive", "server-named", "auto-delete", "expiring")),
    *(f"AMQP {what}" for what in ("requeues", "redeliveries", "dead letters", "delayed deliveries")),
    "AMQP nacks of full disks",
    "AMQP connections lost",
    "AMQP looks at idle consumers",
    "fault strike_amqp_leader",
)
WITH_RECEIVES = ("--with", "borrowers")
OF_RECEIVES = (
    "receives repeated",
    *(f"receives {call}, {result}" for call in ("finished", "changed") for result in ("done", "expired")),
    "fault strike_leader",
)
OF_REDRIVES = (
    *(f"moved messages, {kind}" for kind in ("ordered", "standard")),
    *(f"move tasks {end}" for end in ("completed", "cancelled")),
)
WITH_TIERS = ("--with", "tiered_topics")
OF_TIERS = (
    *(f"fault bucket {trouble}" for trouble in ("slow", "failing", "hanging", "away")),
    *(f"bucket {requests}, late" for requests in ("writes", "deletions")),
    "deletions of tiered records",
    "fault crowded disk",
    "fault elect_laggard",
    "fault quiet partition",
    "full disks freed by tiers",
    "leaders with an empty local log",
    "objects with several blocks",
    "retries of stored batches",
    "seeks by time",
    "stored batches read",
)
OF_A_MONTH = (
    *(f"expired {what}" for what in ("groups", "offsets", "producers", "transactional ids")),
    *(f"records removed by {limit}" for limit in ("age", "size")),
    *(f"{what} removed" for what in ("old values", "tombstones")),
    "deleted topics",
    "messages delivered",
    "restarts",
    *(f"AMQP tasks, {kind}" for kind in ("new", "delayed", "retried")),
    *(f"AMQP visitors that {end}" for end in ("close", "crash", "lose power")),
    "AMQP calls",
    "AMQP queues that were left alone",
    "expired AMQP queues",
)
OF_SICK_NODES = (
    *(f"sick: {sickness.__name__}" for sickness in SICKNESSES),
    *(
        f"sick: lanes of {kind}"
        for kind in ("records", "transactions", "commits", "share", "worker", "amqp", "sqs")
    ),
)
OPERATIONS = ("changes of the voters", "changes of the listener", "disks replaced")
CONDITIONS = tuple(f"with {condition}" for condition in names())


def simulate(*arguments: str) -> str:
    """The output of `python -m tests.sim`, which must find nothing."""
    done = subprocess.run(
        [sys.executable, "-m", "tests.sim", *arguments],
        cwd=ROOT,
        env={**os.environ, "PYTHONHASHSEED": "0"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.timeout(600)
def test_one_seed_breaks_no_invariant() -> None:
    told = simulate("1", "--chaos", "6")
    assert [what for what in USUAL[:4] if what not in told] == [], told


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("seeds", "expected"),
    [
        pytest.param(4, USUAL[:4], marks=pytest.mark.ci),
        pytest.param(
            30, (*USUAL, *CONDITIONS, *OPERATIONS, "fault kill", "fault isolate"), marks=pytest.mark.long
        ),
    ],
)
def test_no_seed_breaks_an_invariant(seeds: int, expected: tuple[str, ...]) -> None:
    told = simulate("--seeds", str(seeds), "--chaos", "6")
    for what in expected:
        assert what in told, f"no {what} in {seeds} seeds: the runs test nothing\n{told}"


@pytest.mark.ci
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [(("--with", "queue_workers"), "queue tasks run"), (("--sick",), "sick: lanes of worker")],
)
def test_the_workers_that_use_the_client_still_run(arguments, expected):
    """They drive the client's own `QueueConsumerState`, so a change of the client can break them."""
    assert expected in simulate("1", "--chaos", "3", *arguments)


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_groups_migrate_and_fence_their_members_under_faults() -> None:
    told = simulate("--seeds", "30", *WITH_GROUPS)
    assert [what for what in OF_GROUPS if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_share_groups_keep_their_promises_under_faults() -> None:
    told = simulate("--seeds", "30", *WITH_SHARE_GROUPS)
    assert [what for what in OF_SHARE_GROUPS if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_amqp_queues_keep_their_promises_under_faults() -> None:
    told = simulate("--seeds", "30", *WITH_AMQP)
    assert [what for what in OF_AMQP if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_receives_keep_their_promises_under_faults() -> None:
    told = simulate("--seeds", "30", *WITH_RECEIVES)
    assert [what for what in OF_RECEIVES if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_queues_keep_their_promises_on_hosts_with_several_processes() -> None:
    told = simulate("--seeds", "5", "--nodes", "3", "--with", "several_processes", *WITH_AMQP, *WITH_RECEIVES)
    assert [what for what in ("AMQP confirms", "receives finished, done") if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_dead_letters_and_move_tasks_keep_their_promises_under_faults() -> None:
    told = simulate("--seeds", "20", "--with", "redrives")
    assert [what for what in OF_REDRIVES if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_tiered_topics_keep_their_promises_under_faults() -> None:
    told = simulate("--seeds", "30", *WITH_TIERS)
    assert [what for what in OF_TIERS if what not in told] == [], told


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_one_sick_node_or_link_stops_no_client() -> None:
    told = simulate("--seeds", str(len(SICKNESSES)), "--sick")
    assert [what for what in OF_SICK_NODES if what not in told] == [], told


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("seed", "conditions"),
    [
        pytest.param("1", (), marks=pytest.mark.ci),
        pytest.param("5", (*WITH_GROUPS, *WITH_SHARE_GROUPS, *WITH_AMQP), marks=pytest.mark.long),
        pytest.param("3", WITH_TIERS, marks=pytest.mark.long),
        pytest.param("2", ("--sick",), marks=pytest.mark.long),
        pytest.param("11", (*WITH_GROUPS, *WITH_SHARE_GROUPS, *WITH_AMQP), marks=pytest.mark.long),
    ],
)
def test_a_seed_is_the_same_run_every_time(seed: str, conditions: tuple[str, ...]) -> None:
    runs = [simulate(seed, "--chaos", "3", *conditions, *more) for more in ([], ["--twice"])]
    assert len({told.rpartition("trace ")[2].split()[0] for told in runs}) == 1


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("days", "more"),
    [
        pytest.param("10", (), marks=pytest.mark.ci),
        pytest.param("31", ("counts that level off",), marks=pytest.mark.long),
    ],
)
def test_a_cluster_lives_for_longer_than_its_retention(days, more):
    told = simulate("--seeds", "1", "--month", days)
    assert [what for what in (*OF_A_MONTH, *more) if what not in told] == [], told
