"""The checker of the workload `sqs`, on histories with one flaw each, and on those that only look flawed."""

import pytest

from odradek.jepsen.checkers.sqs.check import check
from odradek.jepsen.checkers.sqs.messages import QUEUES
from odradek.jepsen.checkers.verdict import count_acknowledged
from odradek.jepsen.history import NEMESIS, Event, pair

FIFO = "steps.fifo"
SECOND = 10**9


class Run:
    """A history in which each event takes 1 ms. It begins with a message for each queue, or the checker gives up."""

    def __init__(self):
        self.events = []
        self._now = 0
        self.send("news", 100)
        self.send("news.fifo", 101, group="other")
        for queue in QUEUES:
            number = 101 if queue.endswith(".fifo") else 100
            count = 4 if queue == "dead" else 1
            self.receive(queue, number, count=count)
            self.delete(queue, number, count=count)

    def wait(self, seconds):
        self._now += seconds * SECOND

    def note(self, f, value=None, type_="info", *, process=NEMESIS, op=None, error=None, more=None):
        self._now += SECOND // 1000
        op = len(self.events) if op is None else op
        self.events.append(Event(self._now, process, op, type_, f, value, error, more))
        return op

    def fault(self, name):
        for phase in ("start", "stop"):
            self.note("fault", {"fault": 1, "name": name, "phase": phase})

    def begin(self, f, value, **more):
        return self.note(f, value, "invoke", process="client", more=more)

    def end(self, op, outcome="ok", value=None, error="InvalidParameterValue", **more):
        invoke = self.events[op]
        error = {"ok": None, "info": "ReadTimeoutError", "fail": error}[outcome]
        value = invoke.value if value is None else value
        self.note(invoke.f, value, outcome, process="client", op=op, error=error, more=more)

    def send(self, route, number, outcome="ok", *, f="sqs-send", delay_s=0, group="g", **told):
        self.end(self.begin(f, [["send", route, number]], delay_s=delay_s, group=group), outcome, **told)

    def begin_receive(self, queue, hide_s=10):
        return self.begin("sqs-receive", {"queue": queue, "hide_s": hide_s})

    def answer(self, op, *numbers, count=1, sequence=None):
        self.end(op, value=[{"id": number, "count": count, "sequence": sequence} for number in numbers])

    def receive(self, queue, *numbers, hide_s=10, **told):
        self.answer(self.begin_receive(queue, hide_s), *numbers, **told)

    def delete(self, queue, number, outcome="ok", *, count=1, **told):
        self.end(self.begin("sqs-delete", {"queue": queue, "id": number, "count": count}), outcome, **told)

    def hide(self, queue, number, hide_s, outcome="ok", *, count=1):
        value = {"queue": queue, "id": number, "count": count, "hide_s": hide_s}
        self.end(self.begin("sqs-hide", value), outcome)

    def found(self):
        """Return the kinds of anomaly so far, without the drain that shows losses."""
        return [one.kind for one in check(self.events) if one.detail != "the SQS queues were not drained"]

    def found_after_drain(self):
        self.note("sqs-drained")
        return self.found()


@pytest.fixture
def run():
    return Run()


def test_a_run_needs_a_drain_and_a_delivery_from_each_queue(run):
    assert [one.kind for one in check(run.events)] == ["gave-up"]
    assert run.found_after_drain() == []
    assert [one.kind for one in check(run.events[-1:])] == ["gave-up"] * len(QUEUES)


def test_a_repeated_send_counts_as_no_further_record(run):
    run.send("news.fifo", 101, f="sqs-resend")
    assert count_acknowledged(pair(run.events)) == 2


# -- losses


@pytest.mark.parametrize(("outcome", "found"), [("ok", ["sqs-lost"]), ("info", [])])
def test_a_confirmed_message_must_reach_each_queue_of_its_topic(run, outcome, found):
    run.send("news", 1, outcome)
    run.receive("jobs", 1)
    run.delete("jobs", 1)
    assert run.found_after_drain() == found


@pytest.mark.parametrize(("outcome", "found"), [("fail", ["sqs-lost"]), ("info", [])])
def test_a_delivered_message_stays_unless_a_delete_may_have_worked(run, outcome, found):
    run.send(FIFO, 1, "info")
    run.receive(FIFO, 1)
    run.wait(11)
    run.delete(FIFO, 1, outcome)
    assert run.found_after_drain() == found


@pytest.mark.parametrize(("count", "found"), [(4, []), (3, ["sqs-redrive"])])
def test_a_message_may_end_as_a_dead_letter_after_its_last_receive(run, count, found):
    run.send("jobs", 1)
    run.receive("dead", 1, count=count)
    run.delete("dead", 1, count=count)
    assert run.found_after_drain() == found


def test_a_dead_letter_must_stay_too(run):
    run.send("jobs", 1)
    run.receive("dead", 1, count=4)
    assert run.found_after_drain() == ["sqs-lost"]


def test_a_message_is_not_received_beyond_the_limit(run):
    run.send("jobs", 1)
    run.receive("jobs", 1, count=4)
    assert run.found() == ["sqs-redrive"]


@pytest.mark.parametrize(("queue", "number"), [("copies", 1), ("dead", 2), ("jobs", "damaged")])
def test_a_queue_delivers_only_what_was_sent_to_it(run, queue, number):
    run.send("jobs", 1)
    run.receive(queue, number, count=4)
    assert run.found() == ["sqs-unexpected"]


# -- times


@pytest.mark.parametrize(("wait_s", "found"), [(1, ["sqs-early"]), (2, [])])
def test_a_delay_ends_before_the_answer_of_a_receive(run, wait_s, found):
    run.send("jobs", 1, delay_s=2)
    poll = run.begin_receive("jobs")
    run.wait(wait_s)
    run.answer(poll, 1)
    assert run.found() == found


@pytest.mark.parametrize(
    ("fault", "wait_s", "found"), [("kill", 9, ["sqs-early"]), ("kill", 10, []), ("clock-step", 0, [])]
)
def test_only_a_clock_fault_shortens_a_visibility_timeout(run, fault, wait_s, found):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.fault(fault)
    run.wait(wait_s)
    run.receive("jobs", 1, count=2)
    assert run.found() == found


def test_a_clock_fault_that_is_long_over_excuses_nothing(run):
    run.fault("clock-step")
    run.wait(10)
    run.send("jobs", 1, delay_s=2)
    run.receive("jobs", 1)
    assert run.found() == ["sqs-early"]


@pytest.mark.parametrize(
    ("hide_s", "outcome", "wait_s", "found"),
    [(0, "ok", 0, []), (0, "info", 0, []), (20, "ok", 15, ["sqs-early"]), (20, "info", 15, [])],
)
def test_a_change_of_visibility_may_count_if_unknown_and_must_if_confirmed(
    run, hide_s, outcome, wait_s, found
):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.hide("jobs", 1, hide_s, outcome)
    run.wait(wait_s)
    run.receive("jobs", 1, count=2)
    assert run.found() == found


@pytest.mark.parametrize(("outcome", "found"), [("ok", ["sqs-early"]), ("info", [])])
def test_only_an_unanswered_release_may_end_a_later_receive(run, outcome, found):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.hide("jobs", 1, 0, outcome)
    run.receive("jobs", 1, count=2)
    run.receive("jobs", 1, count=3)
    assert run.found() == found


# -- deletes and handles


@pytest.mark.parametrize(("outcome", "found"), [("ok", ["sqs-undeleted"]), ("info", [])])
def test_a_confirmed_delete_is_final(run, outcome, found):
    run.send("jobs", 1)
    run.receive("jobs", 1, hide_s=0)
    run.delete("jobs", 1, outcome)
    run.receive("jobs", 1, count=2)
    assert run.found() == found


def test_a_receive_that_began_before_a_delete_may_have_the_message(run):
    run.send("jobs", 1)
    run.receive("jobs", 1, hide_s=0)
    slow = run.begin_receive("jobs")
    run.delete("jobs", 1)
    run.answer(slow, 1, count=2)
    assert run.found() == []


@pytest.mark.parametrize(("wait_s", "found"), [(5, ["sqs-handle"]), (10, [])])
def test_a_handle_works_after_a_failover_until_its_time_is_over(run, wait_s, found):
    run.send(FIFO, 1)
    run.receive(FIFO, 1)
    run.fault("kill")
    run.wait(wait_s)
    run.delete(FIFO, 1, "fail")
    assert run.found() == found


def test_a_handle_may_be_refused_after_an_unanswered_delete(run):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.delete("jobs", 1, "info")
    run.hide("jobs", 1, 20, "fail")
    assert run.found() == []


def test_no_other_refusal_is_right(run):
    run.send("jobs", 1, "fail", error="AWS.SimpleQueueService.NonExistentQueue")
    assert run.found() == ["sqs-refused"]


# -- groups


@pytest.mark.parametrize(("numbers", "found"), [((1, 2), []), ((2, 1), ["sqs-order"]), ((2,), ["sqs-order"])])
def test_an_answer_has_a_group_from_its_first_message_on(run, numbers, found):
    run.send(FIFO, 1)
    run.send(FIFO, 2)
    run.receive(FIFO, *numbers)
    assert run.found() == found


@pytest.mark.parametrize("first", [{"outcome": "info"}, {"group": "another"}])
def test_a_message_may_pass_an_unconfirmed_one_and_those_of_other_groups(run, first):
    run.send(FIFO, 1, **first)
    run.send(FIFO, 2)
    run.receive(FIFO, 2, 1)
    assert run.found() == []


def test_a_group_is_in_one_receive_at_a_time(run):
    run.send(FIFO, 1)
    run.send(FIFO, 2)
    run.receive(FIFO, 1)
    run.receive(FIFO, 2)
    assert run.found() == ["sqs-overlap"]


def test_an_unanswered_delete_frees_a_group_unless_its_message_comes_again(run):
    run.send(FIFO, 1)
    run.send(FIFO, 2)
    run.receive(FIFO, 1, hide_s=0)
    run.delete(FIFO, 1, "info")
    run.receive(FIFO, 2)
    assert run.found() == []
    run.receive(FIFO, 1, count=2)
    assert run.found() == ["sqs-order"]


# -- duplicates


@pytest.mark.parametrize(
    ("sequence", "fault", "wait_s", "found"),
    [
        ("7", "kill", 0, []),
        ("8", "kill", 280, ["sqs-duplicate"]),
        ("8", "kill", 300, []),
        ("8", "clock-step", 0, []),
    ],
)
def test_a_repeated_send_is_stored_again_only_after_the_interval(run, sequence, fault, wait_s, found):
    run.send(FIFO, 1, sequence="7")
    run.fault(fault)
    run.wait(wait_s)
    run.send(FIFO, 1, f="sqs-resend", sequence=sequence)
    assert run.found() == found


def test_deliveries_show_that_a_topic_has_stored_a_message_twice(run):
    run.send("news.fifo", 1)
    run.receive("copies.fifo", 1, sequence="7")
    run.receive("copies.fifo", 1, sequence="8")
    assert run.found() == ["sqs-duplicate"]


@pytest.mark.parametrize(("queue", "count", "found"), [("jobs", 1, ["sqs-duplicate"]), ("dead", 4, [])])
def test_only_a_dead_letter_may_come_twice_with_one_count(run, queue, count, found):
    run.send("jobs", 1)
    run.receive(queue, 1, count=count)
    run.receive(queue, 1, count=count)
    assert run.found() == found


@pytest.mark.parametrize(("outcome", "alive"), [("ok", 1), ("info", 0)])
def test_a_queue_whose_consumer_is_busy_with_deletes_is_not_stuck(run, outcome, alive):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.fault("kill")
    run.delete("jobs", 1, outcome)
    run.wait(11)
    run.note("phase", "stopping")
    assert run.found() == ["sqs-stuck"] * (len(QUEUES) - alive)


@pytest.mark.parametrize("outcome", ["ok", "info"])
def test_a_confirmed_delete_does_not_excuse_a_later_receive_without_a_message(run, outcome):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.fault("kill")
    run.delete("jobs", 1)
    run.end(run.begin_receive("jobs"), outcome, value=[])
    run.wait(11)
    run.note("phase", "stopping")
    assert run.found() == ["sqs-stuck"] * len(QUEUES)


@pytest.mark.parametrize(("outcome", "alive"), [("ok", 0), ("info", 1)])
def test_a_confirmed_delete_excuses_an_earlier_receive_only_if_that_failed(run, outcome, alive):
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.fault("kill")
    run.end(run.begin_receive("jobs"), outcome, value=[])
    run.delete("jobs", 1)
    run.wait(11)
    run.note("phase", "stopping")
    assert run.found() == ["sqs-stuck"] * (len(QUEUES) - alive)


def test_each_queue_delivers_soon_after_the_last_fault(run):
    run.fault("kill")
    run.send("jobs", 1)
    run.receive("jobs", 1)
    run.wait(11)
    run.note("phase", "stopping")
    assert run.found() == ["sqs-stuck"] * (len(QUEUES) - 1)
