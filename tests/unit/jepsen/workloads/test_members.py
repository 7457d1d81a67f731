"""Group members through both APIs: the assignments and commits in their histories."""

from itertools import groupby

import pytest
from tests.unit.jepsen.workloads.bench import BOTH_APIS, at_least, records_at_least, sent

from odradek.jepsen import history
from odradek.jepsen.checkers import groups


@pytest.mark.parametrize("style", ["eager", "cooperative", "consumer"])
def test_a_member_tells_what_it_has_and_commits_what_it_was_told(bench, style):
    topics = bench.topic(f"member-{style}")
    known = sent(bench.send(topics, 100))
    spec = bench.spec("kafka-member", topics, 50.0, group=style, style=style, life_s=60.0)
    events = bench.run(spec, records_at_least(len(known)))
    assigned, revoked = [[event for event in events if event.f == f] for f in ("assigned", "revoked")]
    assert [event.value for event in assigned] == [{"group": style, "member": spec.name, "keys": spec.keys}]
    assert sorted(key for event in revoked for key in event.value["keys"]) == spec.keys  # it left
    operations = history.pair(events)
    polls = [operation for operation in operations if operation.invoke.f == "poll"]
    assert all((poll.completion.more or {})["group"] == style for poll in polls)
    commits = [operation for operation in operations if operation.invoke.f == "commit"]
    assert commits and all(commit.type == "ok" for commit in commits)
    ends = {key: 1 + max(offset for where, offset, _ in known if where == key) for key in spec.keys}
    last = {}
    for commit in commits:
        last |= commit.invoke.value["offsets"]
    assert last == ends
    assert groups.check(operations, events) == []


@BOTH_APIS
def test_every_life_is_another_member(bench, api):
    topics = bench.topic(f"{api}-lives")
    bench.send(topics, 20)
    spec = bench.spec(f"{api}-member", topics, 50.0, group=f"{api}-lives", life_s=0.2, away_s=0.01)
    events = bench.run(spec, at_least(2, "crash", "info"))
    members = dict.fromkeys(event.process for event in events)
    assert list(members)[:2] == [spec.name, f"{spec.name}+1"]
    assert groups.check(history.pair(events), events) == []


def test_a_grpc_member_tells_what_it_has_and_commits_what_it_was_told(bench):
    topics = bench.topic("grpc-member")
    known = sent(bench.send(topics, 100))
    spec = bench.spec("grpc-member", topics, 50.0, group="through-grpc", life_s=60.0)
    events = bench.run(spec, records_at_least(len(known)))
    assigned = [event for event in events if event.f == "assigned"]
    assert sorted(assigned[0].value["keys"]) == spec.keys and assigned[0].value["member"] == spec.name
    operations = history.pair(events)
    commits = [operation for operation in operations if operation.invoke.f == "commit"]
    assert commits and all(commit.type == "ok" for commit in commits)
    last = {}
    for commit in commits:
        last |= commit.invoke.value["offsets"]
    assert last == {key: 1 + max(at for where, at, _ in known if where == key) for key in spec.keys}
    assert groups.check(operations, events) == []


def test_a_migrating_member_changes_its_protocol_in_both_directions(bench):
    def protocols(events):
        return [
            name for name, _ in groupby(event.more["protocol"] for event in events if event.f == "subscribe")
        ]

    spec = bench.spec(
        "kafka-member", bench.topic("migrating"), 50.0, group="migrating", migrate_s=0.6, away_s=0.01
    )
    events = bench.run(spec, lambda events: len(protocols(events)) >= 3)
    assert set(protocols(events)) == {"classic", "consumer"}


def test_streams_members_share_the_tasks_and_commit_for_them(bench):
    def committed(events):
        commits = [event.value for event in events if event.f == "commit" and event.type == "ok"]
        return {commit["member"] for commit in commits}, {
            key for commit in commits for key in commit["offsets"]
        }

    spec = bench.spec("kafka-streams", bench.topic("words"), group="counts", life_s=60.0, round_s=0.03)
    events = bench.run(spec, lambda events: list(map(len, committed(events))) == [3, 4])
    assert committed(events)[1] == {*spec.keys, "counts-repartition/0", "counts-repartition/1"}
    assert groups.check(history.pair(events), events) == []
