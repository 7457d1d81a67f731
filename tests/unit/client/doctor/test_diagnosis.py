import shlex
from dataclasses import replace

import pytest

from odradek.client.descriptions import ClusterNode, LogDir, NodeStatus, QuorumVoter
from odradek.client.doctor.diagnosis import diagnose, diagnose_in_steps
from odradek.client.doctor.facts import (
    ClockFact,
    DialedListener,
    DoctorFinding,
    Facts,
    GroupSample,
    LagFact,
    PartitionFact,
)
from odradek.client.errors import from_reason


def _node(node_id, alive, same_host_ids=()):
    return ClusterNode(node_id, alive, "", 0, 0, same_host_ids=same_host_ids)


HEALTHY = Facts(
    server="10.0.0.1:50051",
    controller_id=1,
    nodes=tuple(_node(number, True) for number in (1, 2, 3)),
    listeners=tuple(DialedListener(number, "GRPC", f"10.0.0.{number}", 50051) for number in (1, 2, 3)),
    partitions=(PartitionFact("orders", 0, 1, (1, 2, 3), (1, 2, 3), min_in_sync=2),),
    voters=(QuorumVoter(1, 0, 0, True), QuorumVoter(2, 0, 40, True), QuorumVoter(3, 0, 40, True)),
    groups=tuple(GroupSample("billing", "stable", frozenset({"m1", "m2"}), 7) for _ in range(8)),
    watched_ms=4000,
    log_dirs=((1, LogDir("/data", 100, 50)),),
    clocks=(ClockFact(1, 3.0, 1.0),),
    fsync_path="/data",
    fsync_ms=(1.0, 2.0, 3.0),
)


def _with(**changed):
    return Facts(**{name: getattr(HEALTHY, name) for name in Facts.__dataclass_fields__} | changed)


def _only(facts):
    found = diagnose(facts)
    assert len(found) == 1, found
    return found[0]


def test_the_note_on_the_permission_rule_of_amqp_comes_once_for_the_cluster():
    security = tuple(
        DoctorFinding("note", "permissions", f"node {number} {setting}", "Problem.", "Advice.")
        for number in (1, 2)
        for setting in ("super.users", "odradek.amqp.authorization")
    )
    subjects = [one.subject for one in diagnose(_with(security=security))]
    assert subjects == ["node 1 super.users", "odradek.amqp.authorization", "node 2 super.users"]


def test_two_nodes_advertise_one_address():
    listeners = tuple(DialedListener(number, "PLAINTEXT", "10.0.0.1", 9092) for number in (1, 2, 3))
    found = diagnose(_with(nodes=(*HEALTHY.nodes[:2], _node(3, False)), listeners=listeners))
    shared = [one for one in found if one.check == "listener"]
    assert [(one.severity, one.subject) for one in shared] == [
        ("critical", "node 1 PLAINTEXT"),
        ("critical", "node 2 PLAINTEXT"),
    ]
    assert "and another node does too" in shared[0].problem


def test_a_node_that_is_down_is_not_also_an_address_that_cannot_be_dialed():
    nodes = (_node(1, True), _node(2, False))
    listeners = (DialedListener(2, "GRPC", "10.0.0.2", 50051, "refused"),)
    found = _only(_with(nodes=nodes, listeners=listeners))
    assert (found.severity, found.subject) == ("warning", "node 2")


@pytest.mark.parametrize(("server", "severity"), [("localhost:1", "note"), ("10.0.0.1:1", "critical")])
def test_a_name_of_a_container_network_beside_a_listener_for_the_host(server, severity):
    listeners = (DialedListener(1, "IN", "kafka", 1, "unresolved"), DialedListener(1, "OUT", "10.0.0.1", 2))
    assert _only(_with(listeners=listeners, server=server)).severity == severity


@pytest.mark.parametrize(
    ("name", "other", "severity"),
    [("OUT", "kafka", "note"), ("GRPC", "kafka", "critical"), ("OUT", "localhost", "critical")],
)
def test_a_port_of_the_host_seen_from_a_container(name, other, severity):
    listeners = (DialedListener(1, name, "localhost", 1, "refused"), DialedListener(1, "IN", other, 2))
    assert _only(_with(listeners=listeners, server="localhost:3")).severity == severity


@pytest.mark.parametrize(
    ("host", "failure", "said"),
    [
        ("kafka", "unresolved", "cannot be resolved"),
        ("10.0.0.9", "refused", "published port"),
        ("10.0.0.9", "timeout", "firewall"),
        ("10.0.0.9", "Network is unreachable", "Network is unreachable"),
        ("0.0.0.0", None, "not the address of a machine"),
        ("localhost", None, "that machine itself"),
        ("127.0.0.2", None, "that machine itself"),
    ],
)
def test_an_address_that_clients_cannot_use(host, failure, said):
    found = _only(_with(listeners=(DialedListener(1, "PLAINTEXT", host, 9092, failure),)))
    assert found.severity == "critical" and found.check == "listener"
    assert said in found.problem + found.advice and f"{host}:9092" in found.problem
    assert "advertised.listeners" in found.advice


def test_loopback_is_fine_for_a_cluster_on_this_machine():
    assert (
        diagnose(_with(server="localhost:50051", listeners=(DialedListener(1, "GRPC", "127.0.0.1", 1),)))
        == []
    )


def test_partitions_are_told_by_their_cause():
    partitions = tuple(
        PartitionFact("orders", number, 1, (1, 2, 3), (1, 2), min_in_sync=2) for number in range(7)
    )
    found = _only(_with(partitions=partitions))
    assert found.severity == "warning" and "under-replicated" in found.problem
    assert "7 partitions have" in found.problem and "node 3" in found.advice
    assert found.subject == "orders/0, orders/1, orders/2, orders/3, orders/4 and 2 more"


def test_too_few_replicas_to_write():
    found = _only(_with(partitions=(PartitionFact("orders", 0, 1, (1, 2, 3), (1,), min_in_sync=2),)))
    assert found.severity == "critical" and "acks=all are rejected" in found.problem
    assert "nodes 2, 3" in found.problem


def test_a_quorum_without_a_leader():
    found = _only(_with(partitions=(PartitionFact("orders", 0, -1, (1, 2, 3), (2,), min_in_sync=2),)))
    assert found.severity == "critical" and found.advice.startswith("Start node 2.")


@pytest.mark.parametrize(
    ("heard", "severity", "said"),
    [
        ((0, 10, 60_000), "warning", "if one more fails"),
        ((0, 10, -1), "warning", "if one more fails"),
        ((0, 9_000, 9_000), "critical", "Only 1 of 3"),
        ((0, 10, 10, 10, 9_000), "warning", "1 more may fail"),
        ((0, 10, 10, 9_000, 9_000), "warning", "if one more fails"),
        ((0,), "note", "one voter"),
        ((0, 10), "note", "2 voters"),
    ],
)
def test_quorums(heard, severity, said):
    voters = tuple(QuorumVoter(number, 0, ms, True) for number, ms in enumerate(heard, 1))
    found = _only(_with(voters=voters))
    assert (found.severity, said in found.problem) == (severity, True), found


def test_a_quorum_without_a_leader_and_a_voter_behind():
    slow, leaderless = _only(_with(voters=None)), _only(Facts(voters=None))
    assert slow.severity == "warning" and "did not answer in time" in slow.problem
    assert leaderless.severity == "critical" and "has no leader" in leaderless.problem
    behind = (*HEALTHY.voters[:2], QuorumVoter(3, 0, 10, False))
    assert _only(_with(voters=behind)).severity == "note"


def _samples(*seen):
    return tuple(
        GroupSample("billing", state, frozenset(members.split()), number) for state, members, number in seen
    )


@pytest.mark.parametrize(
    "seen",
    [
        [("stable", "a b", 3), ("stable", "a b", 5)],
        [("stable", "a", 0), ("stable", "a b", 0), ("stable", "a", 0)],
        [
            ("stable", "a", 0),
            ("preparing_rebalance", "a", 0),
            ("stable", "a", 0),
            ("completing_rebalance", "a", 0),
        ],
    ],
)
def test_members_that_flap(seen):
    found = _only(_with(groups=_samples(*seen)))
    assert found.check == "group" and "2 times in 4.0 s" in found.problem


def test_a_consumer_group_may_grow_and_reconcile_but_not_flap_or_wait_long():
    def sample(members, epoch, waited_ms=4000):
        return GroupSample("g", "reconciling", frozenset(members), epoch, "consumer", "a\x1b", waited_ms)

    assert not diagnose(_with(groups=(sample("a", 1), sample("abc", 3), sample("abcd", 4))))
    assert "2 times" in _only(_with(groups=(sample("ab", 1), sample("ab", 3)))).problem
    assert r"waited 31.0 s for member a\x1b" in _only(_with(groups=(sample("a", 1, 31_000),))).problem


def test_a_streams_group_that_is_not_ready():
    assert "gets no tasks" in _only(_with(groups=_samples(*[("not_ready", "a", 1)] * 3))).problem


def test_one_rebalance_is_none_to_speak_of():
    assert (
        diagnose(_with(groups=_samples(("stable", "a", 3), ("stable", "a b", 4), ("stable", "a b", 4)))) == []
    )


def test_a_rebalance_without_an_end():
    found = _only(_with(groups=_samples(*[("preparing_rebalance", "a", 3)] * 5)))
    assert "does not rejoin" in found.problem


def test_disks():
    assert (
        _only(
            _with(log_dirs=((1, LogDir("/d", 0, 0, error=from_reason("KAFKA_STORAGE_ERROR", ""))),))
        ).severity
        == "critical"
    )
    assert _only(_with(log_dirs=((1, LogDir("/d", 1000, 90)),))).severity == "warning"
    assert _only(_with(log_dirs=((1, LogDir("/d", 1000, 20)),))).severity == "critical"
    assert diagnose(_with(log_dirs=((1, LogDir("/d", -1, -1)),))) == []


def test_fsync():
    assert _only(_with(fsync_ms=(25.0, 30.0, 35.0))).severity == "warning"
    assert _only(_with(fsync_ms=(250.0,) * 3)).severity == "critical"
    assert _only(_with(fsync_ms=(1.0, 1.0, 2000.0))).severity == "warning"


def test_clocks():
    assert _only(_with(clocks=(ClockFact(2, -900.0, 5.0),))).problem.startswith(
        "The clock of node 2 is 900 ms behind"
    )
    assert _only(_with(clocks=(ClockFact(2, 60_000.0, 5.0),))).severity == "critical"
    assert diagnose(_with(clocks=(ClockFact(2, 900.0, 500.0),))) == []


def test_what_is_not_known_is_a_note_and_the_worst_comes_first():
    found = diagnose(_with(unknown=("Could not look at x.",), controller_id=-1))
    assert [one.severity for one in found] == ["critical", "note"]


@pytest.mark.parametrize(
    ("replicas", "min_in_sync", "problem"),
    [((1,), 1, "one replica"), ((1, 2), 2, "no more replicas than min.insync.replicas")],
)
def test_a_topic_that_cannot_lose_a_node(replicas, min_in_sync, problem):
    partitions = tuple(PartitionFact("thin", at, 1, replicas, replicas, min_in_sync) for at in (0, 1))
    found = _only(_with(partitions=(*HEALTHY.partitions, *partitions)))
    assert (found.severity, found.subject) == ("warning", "thin") and problem in found.problem
    assert not diagnose(_with(partitions=partitions, nodes=HEALTHY.nodes[:1]))


def test_a_setting_that_the_user_may_not_see_is_told():
    found = _only(_with(partitions=(PartitionFact("orders", 0, 1, (1, 2), (1, 2), min_in_sync=None),)))
    assert (found.severity, found.subject) == ("note", "orders") and "DescribeConfigs" in found.advice


def test_one_host_is_not_advised_to_have_more_replicas():
    nodes = (_node(1, True, (1001,)), _node(1001, True, (1,)))
    partitions = (PartitionFact("thin", 0, 1, (1,), (1,), 1),)
    assert not diagnose(_with(nodes=nodes, partitions=partitions))


def test_replicas_that_share_a_host_are_reported_once_there_is_another():
    host = (_node(1, True, (1001,)), _node(1001, True, (1,)))
    partitions = (
        PartitionFact("early", 0, 1, (1, 1001), (1, 1001), 1),
        PartitionFact("late", 0, 1, (1001, 2), (1001, 2), 1),
    )
    assert not diagnose(_with(nodes=host, partitions=partitions[:1]))
    (finding,) = diagnose(_with(nodes=(*host, _node(2, True)), partitions=partitions))
    assert "Topic early has partitions with several replicas on one host" in repr(finding)


def test_replicas_that_are_being_added_are_not_missing():
    growing = PartitionFact("orders", 0, 1, (1, 2, 3), (1,), 1, adding_replicas=(2, 3))
    assert diagnose(_with(partitions=(growing,))) == []
    lacking = PartitionFact("orders", 0, 1, (1, 2, 3), (1,), 1, adding_replicas=(3,))
    assert "Bring node 2 back" in _only(_with(partitions=(lacking,))).advice


def test_settings_that_do_not_name_the_voters():
    def facts(count, listed, founds_alone):
        nodes = [
            NodeStatus(one, True, True, True, True, "1", False, f"h{one}:1", (), False)
            for one in range(1, count + 1)
        ]
        return _with(
            statuses=(nodes[0]._replace(listed_voters=listed, founds_alone=founds_alone), *nodes[1:])
        )

    assert diagnose(facts(1, (1,), True)) == diagnose(facts(3, (1, 2, 3), False)) == []
    for listed in ((1,), ()):
        found = _only(facts(3, listed, True))
        assert found.severity == "warning" and "second cluster" in found.problem
        assert "bootstrap.servers=h1:1,h2:1,h3:1," in found.advice
    assert _only(facts(5, (1, 2, 3), False)).severity == "note"


def test_an_unfinished_restore_is_critical():
    found = _only(_with(restoring=("orders",)))
    assert (found.severity, found.subject) == ("critical", "orders")


@pytest.mark.parametrize(
    ("changed", "said"), [({"reachable": False}, "2 of 3 voters"), ({"cordoned": True}, "cordoned")]
)
def test_a_controller_that_was_just_killed_and_a_cordon_are_found(changed, said):
    statuses = [
        NodeStatus(node, False, True, True, True, "0.3.0", False, "", (), False) for node in (1, 2, 3)
    ]
    statuses[2] = statuses[2]._replace(**changed)
    assert said in _only(_with(statuses=tuple(statuses))).problem


@pytest.mark.parametrize(
    ("causes", "members", "is_flapping"),
    [
        ("joined left joined left joined", "a", True),
        ("joined joined joined joined joined", "ab", True),
        ("joined joined joined joined joined", "abcde", False),
        ("left left left left left", "a", False),
        ("left joined left joined left", "", False),
        ("joined left joined", "a", False),
    ],
)
def test_recent_rebalances_show_a_flapping_group_at_one_look(causes, members, is_flapping):
    causes = tuple(f"member_{one}" for one in causes.split())
    found = diagnose(_with(groups=(GroupSample("g", "stable", frozenset(members), recent_causes=causes),)))
    assert ["rebalanced 5 times or more" in one.problem for one in found] == [True] * is_flapping


def test_nodes_that_join_and_leave_an_amqp_queue_are_no_flapping_members():
    sample = GroupSample(
        "jobs", "stable", frozenset("a"), recent_causes=("member_joined", "member_left") * 5, type="share"
    )
    assert _only(_with(groups=(sample,))).subject == "jobs"
    assert not diagnose(_with(groups=(replace(sample, group_id="amqp.jobs"),)))


@pytest.mark.parametrize(
    ("group_id", "words"),
    [
        ("billing", ["billing"]),
        ("a b; rm -rf $HOME 'x'", ["a b; rm -rf $HOME 'x'"]),
        ("--all", ["--", "--all"]),
        ("x` or `odradek topic delete orders", ["GROUP"]),
        ("x\nodradek topic delete orders", ["GROUP"]),
        ("x\\'; ls", ["GROUP"]),
    ],
)
def test_a_group_id_is_one_word_of_one_command(group_id, words):
    sample = GroupSample(group_id, "not_ready", frozenset("a"), 1, "streams", rebalancing_ms=31_000)
    found = diagnose(_with(groups=(sample,), lags=(LagFact(group_id, "t", 1, 10**9),)))
    commands = [shlex.split(command) for one in found for command in one.advice.split("`")[1::2]]
    assert commands == [["odradek", "group", "describe", *words]] * 2


def test_groups_that_were_left_out_are_named():
    assert _only(_with(skipped_groups=("x", "y"))).subject == "x, y"


def test_the_rules_pause_at_each_partition():
    partitions = tuple(PartitionFact("t", index, 1, (1, 2, 3), (1,), 1 + index % 2) for index in range(2000))
    assert len(list(diagnose_in_steps(_with(partitions=partitions)))) > 2 * len(partitions)


def test_the_advice_on_default_replicas_names_the_number():
    (finding,) = diagnose(replace(HEALTHY, defaults_to_one_replica=True))
    assert "default.replication.factor=3 on all nodes" in finding.advice
