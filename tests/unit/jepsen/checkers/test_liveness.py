"""Which faults the rule of liveness judges, and that it notices each service that stops during one."""

from dataclasses import replace

import pytest

from odradek.jepsen.checkers import liveness
from odradek.jepsen.checkers.analysis import Analysis
from odradek.jepsen.checkers.verdict import Asked, Policy, RunFacts, judge
from odradek.jepsen.history import IN_SYNC, NEMESIS, Event
from odradek.jepsen.run.checking import check_history

START, STOP, END = 10, 40, 60
ALWAYS = range(END)
NOT_DURING_THE_FAULT = [second for second in ALWAYS if not START <= second <= STOP]
SENT = [["send", "q/0", [0, 1]]]
POLLED = [["poll", {"q/0": [[0, 1]]}]]


def _remark(second, f, value=None):
    return Event(int(second * 10**9), NEMESIS, 0, "info", f, value)


def _fault(start=START, stop=STOP, number=1, **told):
    value = {"fault": number, "name": "sick-link", "nodes": [2], **told}
    return [
        _remark(start, "fault", value | {"phase": "start"}),
        _remark(stop, "fault", value | {"phase": "stop"}),
    ]


WHOLE = _remark(START - 1, IN_SYNC)
JUDGED = [WHOLE, *_fault()]


def _done(seconds, process="queue-kafka-send-0", f="send", value=SENT, outcome="ok"):
    events = []
    for second in seconds:
        asked = Event(second * 10**9, process, second, "invoke", f, value)
        events += [asked, asked._replace(type=outcome)]
    return events


def _history(*parts):
    events = [event for part in parts for event in part]
    return sorted(events, key=lambda event: event.time)


def _stalled(*parts):
    return sorted(anomaly.data["service"] for anomaly in liveness.check(_history(*parts)))


@pytest.mark.parametrize(
    ("process", "f", "value", "services"),
    [
        ("queue-kafka-send-0", "send", SENT, ["Kafka writes to q/0"]),
        ("queue-grpc-send-4", "send", SENT, ["gRPC writes to q/0"]),
        ("queue-kafka-tail-8", "poll", POLLED, ["Kafka reads of q/0"]),
        ("queue-grpc-tail-9.1", "poll", POLLED, ["gRPC reads of q/0"]),
        (
            "kafka-1+3",
            "commit",
            {"group": "g"},
            ["Kafka assignments or commits in group g", "commits in group g"],
        ),
        ("groups-grpc-member-7", "assigned", {"group": "g"}, ["gRPC assignments or commits in group g"]),
        ("t", "txn", SENT, ["committed transactions", "transactions of t"]),
        (
            "t",
            "txn",
            POLLED,
            ["committed transactions", "reads in committed transactions", "transactions of t"],
        ),
        ("s", "share-send", {"key": "jobs/0"}, ["Kafka writes to jobs/0"]),
        (
            "s",
            "share-fetch",
            {"group": "g", "records": {"j/0": [[0]]}},
            ["share deliveries in group g", "share deliveries of j/0"],
        ),
        ("s", "share-ack", {"group": "g", "key": "j/0"}, ["share acknowledgements in group g"]),
        ("a", "amqp-send", [["send", "left", 1]], ["AMQP confirms of route left", "AMQP confirms to a"]),
        ("a", "amqp-delivery", {"queue": "left"}, ["AMQP deliveries of left", "AMQP deliveries to a"]),
        ("s", "sqs-send", [["send", "jobs", 1]], ["SQS sends to jobs"]),
        ("s", "sqs-resend", [["send", "a.fifo", 1]], ["SQS sends to a.fifo"]),
        ("s", "sqs-delete", {"queue": "jobs"}, ["SQS deletes from jobs"]),
        ("s", "sqs-delete", {"queue": "dead"}, []),
    ],
)
def test_a_service_that_waits_for_the_end_of_the_fault_has_stalled(process, f, value, services):
    assert _stalled(JUDGED, _done(ALWAYS, process, f, value)) == []
    failures = _done(range(START, STOP), process, f, value, "info")
    assert _stalled(JUDGED, _done(NOT_DURING_THE_FAULT, process, f, value), failures) == services


@pytest.mark.parametrize(
    ("during", "is_stalled"),
    [([35], False), ([36], True), ([15], False), ([14], True), ([12, 37], False), ([12, 38], True)],
)
def test_no_gap_may_exceed_the_limit_wherever_it_lies(during, is_stalled):
    assert bool(_stalled(JUDGED, _done([0, *during, 50]))) == is_stalled


def test_a_gap_counts_only_from_the_start_to_the_stop_of_the_fault():
    (fault,) = liveness.measure(_history(JUDGED, _done([0, 28, 59])))
    assert fault.gaps == [liveness.Gap(18.0, 0.0, "Kafka writes to q/0")]


def test_another_partition_or_protocol_does_not_hide_a_stall():
    other_key = _done(ALWAYS, "queue-kafka-send-1", value=[["send", "q/1", [0, 1]]])
    other_protocol = _done(ALWAYS, "queue-grpc-send-4")
    assert _stalled(JUDGED, _done(NOT_DURING_THE_FAULT), other_key, other_protocol) == ["Kafka writes to q/0"]


def test_empty_polls_and_wandering_readers_do_not_hide_a_stuck_tail():
    tail = _done(NOT_DURING_THE_FAULT, "queue-kafka-tail-8", "poll", POLLED)
    empty = _done(range(START, STOP), "queue-kafka-tail-8", "poll", [["poll", {}]])
    wandering = _done(ALWAYS, "queue-kafka-read-2", "poll", POLLED)
    assert _stalled(JUDGED, tail, empty, wandering) == ["Kafka reads of q/0"]


def test_other_consumers_do_not_hide_an_amqp_client_that_a_sick_node_holds():
    def consumer(seconds, process):
        return _done(seconds, process, "amqp-delivery", {"queue": "left"})

    held = consumer(NOT_DURING_THE_FAULT, "amqp-2")
    assert _stalled(JUDGED, held, consumer(ALWAYS, "amqp-3")) == ["AMQP deliveries to amqp-2"]
    replaced = consumer(range(5), "amqp-2") + consumer(range(5, END), "amqp-2.1")
    assert _stalled(JUDGED, replaced) == []


@pytest.mark.parametrize(
    ("error", "stalled"), [("abort", []), ("_FENCED", []), ("_TIMED_OUT", ["transactions of t"])]
)
def test_each_transactional_producer_needs_its_coordinator_but_need_not_commit(error, stalled):
    failures = [event._replace(error=error) for event in _done(range(START, STOP), "t", "txn", SENT, "fail")]
    commits = _done(NOT_DURING_THE_FAULT, "t", "txn", SENT) + _done(ALWAYS, "other", "txn", SENT)
    assert _stalled(JUDGED, commits, failures) == stalled


def test_a_client_that_starts_after_the_fault_has_not_stalled():
    assert _stalled(JUDGED, _done(ALWAYS), _done(range(STOP, END), "queue-grpc-send-4")) == []


@pytest.mark.parametrize(
    "nemesis",
    [
        pytest.param(_fault(), id="no whole cluster"),
        pytest.param([_remark(1, IN_SYNC), *_fault(2, 3, number=2), *_fault()], id="not whole since a fault"),
        pytest.param([WHOLE, *_fault(stop=35)], id="too short"),
        pytest.param([WHOLE, *_fault(nodes=[1, 2])], id="two nodes"),
        pytest.param([WHOLE, *_fault(majority=True)], id="no quorum"),
        pytest.param([*JUDGED, *_fault(20, 21, number=2)], id="another within"),
        pytest.param([*JUDGED, *_fault(2, 50, number=2)], id="another around"),
        pytest.param(JUDGED[:2], id="never healed"),
    ],
)
def test_other_faults_are_not_judged(nemesis):
    assert liveness.measure(_history(nemesis, _done(NOT_DURING_THE_FAULT))) == []


def test_a_fault_after_others_is_judged_once_the_cluster_is_whole():
    assert _stalled(_fault(2, 3, number=2), JUDGED, _done(NOT_DURING_THE_FAULT)) == ["Kafka writes to q/0"]


def test_a_stall_makes_the_run_invalid():
    sends = [
        event._replace(value=[["send", "q/0", event.op if event.type == "invoke" else [event.op, event.op]]])
        for event in _done(NOT_DURING_THE_FAULT)
    ]
    (found,) = check_history(Analysis.of(_history(JUDGED, sends)), {})["liveness"]
    assert found.detail == "no Kafka writes to q/0 for 30.0 s during sick-link on node 2 (fault 1)"
    assert Policy().is_fatal(found)


def test_the_verdict_counts_the_judged_faults_and_is_unknown_with_too_few():
    facts = RunFacts(seed=1, command="run", acknowledged=1, asked=Asked(judged_faults=1))
    without_services = liveness.measure(_history(JUDGED))
    assert judge({}, Policy(), replace(facts, judged_faults=without_services)).valid == "unknown"
    judged = liveness.measure(_history(JUDGED, _done([0, 28])))
    verdict = judge({}, Policy(), replace(facts, judged_faults=judged))
    assert verdict.valid is True
    assert verdict.lines()[1:3] == [
        "  liveness: 1 fault judged, with a limit of 25 s",
        "    sick-link on node 2 (fault 1): 1 service, longest gap 18.0 s in Kafka writes to q/0",
    ]
    assert verdict.to_json()["judged_faults"][0]["gaps_s"] == {"Kafka writes to q/0": 18.0}
