"""Celery with real workers. It has its defaults, but for the settings that a test names."""

import contextlib
import time
from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest
from celery import chord
from celery.exceptions import TaskRevokedError
from tests.support.clients.celery_app import add, flaky, hold, mark, total
from tests.support.clients.celery_site import Site
from tests.support.waiting import wait_until

DAY_S = 86_400


@pytest.fixture
def site_with(amqp_url, tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda **settings: stack.enter_context(Site(tmp_path, {"broker_url": amqp_url} | settings))


def test_a_worker_runs_a_task_and_leaves_a_countdown_to_the_broker(site_with):
    site = site_with(result_backend="rpc://")
    site.start("one", pool="solo")
    mark.apply_async(["tomorrow"], countdown=DAY_S)
    assert add.delay(2, 3).get(30) == 5
    assert site.inspect().scheduled() == {"one@test": []}
    assert site.labels() == []


@pytest.mark.ci
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_results_errors_and_retries_come_back_by_rpc(site_with, pool):
    site = site_with(result_backend="rpc://")
    (worker,) = site.start("one", pool=pool)
    results = [add.delay(number, 1) for number in range(20)]
    assert [result.get(30) for result in results] == list(range(1, 21))
    assert add.delay("x" * 2_000_000, "y").get(30) == "x" * 2_000_000 + "y"

    mended, hopeless = flaky.delay(failures=2), flaky.delay(failures=3)
    assert mended.get(30) == 2
    with pytest.raises(ValueError, match="not yet"):
        hopeless.get(30)
    runs = site.runs()
    assert sorted(run.label for run in runs) == [0, 0, 1, 1, 2, 2]
    assert runs[-1].at - runs[0].at >= 2
    worker.stop()


@pytest.mark.ci
def test_chords_and_chains_run_while_the_processes_of_the_pool_are_replaced(site_with, tmp_path):
    # The file system has no counters, so a task with a countdown looks whether the head of a chord is done.
    site = site_with(result_backend=f"file://{tmp_path}", worker_max_tasks_per_child=5)
    site.start("one")
    sum_of_doubles = chord((add.s(number, number) for number in range(10)), total.s())
    assert (sum_of_doubles | add.s(1) | add.s(2))().get(60) == 93


@pytest.mark.ci
def test_two_workers_share_a_burst_and_obey_remote_control(site_with, tmp_path):
    site = site_with()
    control = site.app.control
    one, two = site.start("one", "two")
    assert site.inspect(2).ping() == {"one@test": {"ok": "pong"}, "two@test": {"ok": "pong"}}

    for number in range(100):
        mark.delay(number, work_s=0.04)
    assert sorted(site.labels(100)) == list(range(100))
    shares = Counter(run.worker for run in site.runs())
    assert min(shares["one"], shares["two"]) >= 8, shares  # even a stalled worker gets what it may prefetch

    added = control.add_consumer("extra", destination=["two@test"], reply=True, timeout=30)
    assert added == [{"two@test": {"ok": "add consumer extra"}}]
    held = hold.apply_async(("held", str(tmp_path / "gate")), queue="extra")
    assert site.runs(101)[-1][:2] == ("held", "two")
    wait_until(lambda: [task["id"] for task in site.inspect(2).active()["two@test"]] == [held.id])
    control.revoke(held.id, terminate=True)
    wait_until(lambda: site.inspect(2).active() == {"one@test": [], "two@test": []})

    control.shutdown()
    assert (one.process.wait(30), two.process.wait(30)) == (0, 0)


@pytest.mark.ci
def test_a_task_that_is_revoked_or_expires_during_its_countdown_does_not_run(site_with):
    site = site_with(result_backend="rpc://")
    site.start("one")
    revoked = mark.apply_async(["revoked"], countdown=DAY_S)
    revoked.revoke()
    mark.apply_async(["expired"], countdown=1.5, expires=0.5)
    kept = mark.apply_async(["kept"], countdown=2, expires=60)
    with pytest.raises(TaskRevokedError):
        revoked.get(30)
    kept.get(30)
    assert site.labels() == ["kept"]


@pytest.mark.ci
def test_a_revoked_task_is_discarded_at_once_and_any_other_waits_for_its_eta(site_with):
    site = site_with(result_backend="rpc://")
    (worker,) = site.start("one", pool="solo")
    by_id = mark.apply_async(["by id"], countdown=DAY_S)
    stamped = mark.si("stamped").set(countdown=DAY_S)
    stamped.stamp(order="o-17")
    by_stamp = stamped.apply_async()
    unknown = mark.apply_async(["unknown to the worker"], countdown=DAY_S)
    site.app.control.revoke(by_id.id, reply=True, limit=1, timeout=30)
    site.app.control.revoke_by_stamped_headers({"order": "o-17"}, reply=True, limit=1, timeout=30)
    site.app.control.revoke(unknown.id, destination=["other@test"])
    worker.await_log(f"Discarding revoked task: {mark.name}[{by_id.id}]")

    def scheduled():
        return {one["request"]["id"] for one in site.inspect().scheduled()["one@test"]}

    # Without `expires`, a worker looks at a task's stamps when it is due.
    wait_until(lambda: scheduled() == {by_stamp.id, unknown.id})
    assert site.labels() == []


@pytest.mark.ci
def test_a_monitor_gets_the_events_of_workers_and_tasks(site_with):
    site = site_with(worker_send_task_events=True, task_send_sent_event=True)
    events = []
    with site.app.connection_for_read() as connection:
        receiver = site.app.events.Receiver(connection, handlers={"*": events.append})

        def await_event(kind):
            while kind not in [event["type"] for event in events]:
                listening.drain_events(timeout=30)

        with receiver.consumer_context(wakeup=False) as (listening, _, _):
            (worker,) = site.start("one")
            await_event("worker-online")
            task = add.delay(2, 3)
            await_event("task-succeeded")
            worker.stop()
            await_event("worker-offline")
    of_task = {event["type"]: event for event in events if event.get("uuid") == task.id}
    assert set(of_task) == {"task-sent", "task-received", "task-started", "task-succeeded"}
    assert of_task["task-succeeded"]["result"] == "5"


@pytest.mark.ci
def test_waiting_tasks_run_by_priority(site_with):
    site = site_with(task_queue_max_priority=10)
    priorities = [0, 5, 10, 2, 8] * 4
    for number, priority in enumerate(priorities):
        mark.apply_async([number], priority=priority)
    site.await_ready(20)
    site.start("one", slots=1)
    assert site.labels(20) == sorted(range(20), key=lambda number: -priorities[number])


@pytest.mark.ci
def test_a_warm_restart_loses_and_repeats_no_task(site_with, tmp_path):
    site = site_with()
    (old,) = site.start("old", slots=1)
    hold.delay("running", str(tmp_path / "gate"))
    site.runs(1)
    due = {f"countdown {seconds}": time.time() + seconds for seconds in (1, 4, 6)}
    for seconds in (1, 4, 6):
        mark.apply_async([f"countdown {seconds}"], countdown=seconds)
    mark.delay("prefetched")
    wait_until(lambda: ["prefetched"] in [task["args"] for task in site.inspect().reserved()["old@test"]])
    old.process.terminate()
    old.await_log("Warm shutdown")
    (tmp_path / "gate").touch()
    assert old.process.wait(30) == 0

    site.start("new")
    assert sorted(site.labels(5)) == sorted([*due, "prefetched", "running"])
    assert [run for run in site.runs() if run.at < due.get(run.label, 0)] == []


@pytest.mark.ci
def test_with_late_acks_the_task_of_a_killed_worker_runs_again(site_with, tmp_path):
    site = site_with(task_acks_late=True, result_backend="rpc://")
    (killed,) = site.start("killed")
    result = hold.delay("task", str(tmp_path / "gate"))
    site.runs(1)
    killed.kill()
    (tmp_path / "gate").touch()
    site.start("next")
    result.get(30)
    assert [run.worker for run in site.runs()] == ["killed", "next"]


@pytest.mark.ci
def test_a_worker_and_a_countdown_outlive_a_crash_of_the_node(site_with, start_amqp_node):
    node = start_amqp_node()
    site = site_with(broker_url=node.url(), broker_transport_options={"confirm_publish": True})
    site.start("one")
    due = time.time() + 5
    mark.apply_async(["countdown"], countdown=5)
    node.kill()
    node.start()
    mark.delay("afterwards")
    runs = {run.label: run.at for run in site.runs(2, timeout_s=60)}
    assert set(runs) == {"countdown", "afterwards"}
    assert runs["countdown"] >= due
    assert site.inspect().ping() == {"one@test": {"ok": "pong"}}


@pytest.mark.ci
def test_quorum_queues_delay_tasks_by_celery_s_own_chain_of_queues(site_with):
    # Celery uses the chain only with an exchange that is not direct. A countdown of 3 s passes two of its 28 queues.
    site = site_with(
        task_default_queue_type="quorum",
        task_default_exchange_type="topic",
        broker_transport_options={"confirm_publish": True},
    )
    (worker,) = site.start("one")
    mark.apply_async(["far"], countdown=30 * DAY_S)
    sent = time.time()
    mark.apply_async(["near"], countdown=3)
    mark.delay("now")
    runs = {run.label: run.at for run in site.runs(2)}
    assert set(runs) == {"now", "near"}
    assert runs["near"] >= sent + 3
    assert site.inspect().scheduled() == {"one@test": []}
    # It is ready, so the broker does not delay it by its header `eta` on top of the chain.
    site.await_ready(1, "celery_delayed_21")
    assert "WARNING" not in worker.log.read_text().partition("Connected to")[2]


@pytest.mark.parametrize(
    "count",
    [
        pytest.param(2500, marks=pytest.mark.ci),  # more than a share partition has locks
        pytest.param(100_000, marks=[pytest.mark.long, pytest.mark.timeout(900)]),
    ],
)
def test_the_broker_holds_tasks_until_they_are_due(site_with, record_property, count):
    site = site_with()
    (worker,) = site.start("one")
    mark.delay("before")
    site.runs(1)
    resident = worker.resident_bytes()
    for number in range(count):
        mark.apply_async([number], countdown=DAY_S + number)
    last_sent = time.time()
    mark.delay("behind")
    assert site.labels(2, timeout_s=60) == ["before", "behind"]

    sent = datetime.now(UTC)
    mark.apply_async(["soon"], eta=sent + timedelta(seconds=2))
    (soon,) = site.runs(3)[2:]
    assert soon.label == "soon"
    assert soon.at >= sent.timestamp() + 2
    assert site.inspect().scheduled() == {"one@test": []}
    assert worker.log.read_text().count("] received") == 3
    growth = worker.resident_bytes() - resident
    record_property("new_task_waited_s", site.runs()[1].at - last_sent)
    record_property("worker_resident_bytes", resident)
    record_property("worker_growth_bytes", growth)
    assert growth < 5 * 2**20
