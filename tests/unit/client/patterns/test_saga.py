import asyncio
from functools import partial
from unittest.mock import patch

import pytest
from tests.unit.client.patterns.memory_log import JumpingClock, MemoryLog, StandingClock

from odradek.client.errors import ClosedError
from odradek.client.patterns.retry_policy import Reject, RetryPolicy
from odradek.client.patterns.saga import Saga, SagaRunner, Step, start_saga
from odradek.client.patterns.saga_state import Kind, SagaEntry
from odradek.client.patterns.service import running


class Services:
    """Three services that write down what they are asked to do."""

    def __init__(self, log):
        self.log = log
        self.keys = []
        self.cancelled = []
        self.failures = {}
        self.gates = {}

    def saga(self):
        names = ("flight", "hotel", "payment")
        return Saga("trip", [Step(name, self._carry_out, self._carry_out) for name in names])

    async def _carry_out(self, context):
        step = context.key.removeprefix(f"{context.saga_id}/")
        self.keys.append(context.key)
        self.log.notify()
        if step in self.gates:
            try:
                await self.gates[step].wait()
            except asyncio.CancelledError:
                self.cancelled.append(context.key)
                raise
        if self.failures.get(step):
            raise self.failures[step].pop(0)
        return f"{step} for {context.data} after {','.join(context.results)}"


def runner_of(log, services, clock=None):
    policy = RetryPolicy(max_attempts=2, first_delay_ms=10, jitter=0)
    return SagaRunner(
        log,
        "trips",
        services.saga(),
        retry=policy,
        compensation_retry=policy,
        clock=clock or JumpingClock(),
    )


def kinds(log):
    entries = [SagaEntry.from_json(value or b"") for value in log.values("trips")]
    return [f"{entry.kind.value} {entry.step}".strip() for entry in entries if entry is not None]


async def test_all_steps_are_carried_out_in_order():
    log = MemoryLog(partition_count=2)
    services = Services(log)
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1", "alice")
        outcome = await runner.outcome("s1")
        assert await runner.outcome("s1") == outcome
    assert outcome.is_completed
    assert services.keys == ["s1/flight", "s1/hotel", "s1/payment"]
    assert outcome.results["payment"] == "payment for alice after flight,hotel"
    assert kinds(log) == ["started", "done flight", "done hotel", "done payment", "completed"]


async def test_what_was_done_is_compensated_in_reverse_order():
    log = MemoryLog()
    services = Services(log)
    services.failures["payment"] = [Reject("no money")]
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1")
        outcome = await runner.outcome("s1")
    assert (outcome.kind, outcome.error) == (Kind.COMPENSATED, "payment: Reject: no money")
    assert services.keys == ["s1/flight", "s1/hotel", "s1/payment", "s1/hotel/undo", "s1/flight/undo"]


async def test_a_step_is_tried_again_before_that():
    log, clock = MemoryLog(), JumpingClock()
    services = Services(log)
    services.failures["hotel"] = [ValueError("busy")]
    runner = runner_of(log, services, clock)
    async with running(runner):
        await runner.start("s1")
        assert (await runner.outcome("s1")).is_completed
    assert services.keys.count("s1/hotel") == 2
    assert clock.slept_ms == [10]


async def test_a_compensation_that_fails_is_stuck_until_it_is_retried():
    log = MemoryLog()
    services = Services(log)
    services.failures = {
        "hotel": [Reject("full")],
        "flight/undo": [ValueError("airline is down"), ValueError("airline is down")],
    }
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1")
        assert (await runner.outcome("s1")).kind is Kind.STUCK
        assert runner.stuck() == {"s1": "flight: ValueError: airline is down"}
        await runner.retry_stuck("s1")
        await log.until(lambda: "compensated" in kinds(log))
    assert kinds(log)[-3:] == ["retried", "undone flight", "compensated"]


async def test_a_saga_goes_on_where_a_dead_runner_left_it():
    log = MemoryLog(partition_count=2)
    services = Services(log)
    services.gates["hotel"] = asyncio.Event()
    dying = asyncio.create_task(runner_of(log, services).run())
    await start_saga(log.writer(), "trips", "s1", "alice")
    await log.until(lambda: "s1/hotel" in services.keys)
    dying.cancel()
    with pytest.raises(asyncio.CancelledError):
        await dying
    services.gates.clear()
    runner = runner_of(log, services)
    async with running(runner):
        assert (await runner.outcome("s1")).is_completed
    assert services.keys == ["s1/flight", "s1/hotel", "s1/hotel", "s1/payment"]


async def test_stop_finishes_the_step_and_the_next_runner_does_the_rest():
    log = MemoryLog()
    services = Services(log)
    services.gates["hotel"] = asyncio.Event()
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1")
        await log.until(lambda: "s1/hotel" in services.keys)
        runner.stop()
        services.gates["hotel"].set()
    assert kinds(log) == ["started", "done flight", "done hotel"]
    other = runner_of(log, services)
    async with running(other):
        assert (await other.outcome("s1")).is_completed
    assert services.keys.count("s1/hotel") == 1


async def test_stop_does_not_wait_for_the_next_attempt():
    log, clock = MemoryLog(), StandingClock()
    services = Services(log)
    services.failures["flight"] = [ValueError("busy")]
    runner = runner_of(log, services, clock)
    async with running(runner):
        await runner.start("s1")
        await clock.fell_asleep.wait()
    assert kinds(log) == ["started"]


async def test_a_saga_that_has_run_a_step_of_another_name_is_stuck():
    log = MemoryLog()
    services = Services(log)
    await log.create_topic("trips")
    async with log.writer() as writer:
        await start_saga(writer, "trips", "t1", "alice")
        await writer.publish("trips", SagaEntry(1, Kind.DONE, "plane").to_json(), b"t1")
    async with running(runner := runner_of(log, services)):
        outcome = await runner.outcome("t1")
    assert outcome.kind is Kind.STUCK and outcome.error.startswith("plane: ") and not services.keys


async def test_a_saga_is_started_once():
    log = MemoryLog()
    services = Services(log)
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1", "first")
        await runner.start("s1", "second")
        outcome = await runner.outcome("s1")
        await runner.start("s1", "third")
        await runner.start("s2")
        await runner.outcome("s2")
    assert outcome.results["flight"] == "flight for first after "
    assert services.keys.count("s1/flight") == 1


async def test_the_entry_that_is_first_in_the_log_counts():
    log = MemoryLog()
    services = Services(log)
    services.gates["flight"] = asyncio.Event()
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("s1")
        await log.until(lambda: "s1/flight" in services.keys)
        log.write("trips", SagaEntry(1, Kind.FAILED, "flight", "by another runner").to_json(), b"s1")
        log.write("trips", b"no entry", b"s1")
        services.gates["flight"].set()
        outcome = await runner.outcome("s1")
    assert outcome.kind is Kind.COMPENSATED
    assert services.keys == ["s1/flight"]


async def test_names_of_steps_are_unique_and_a_runner_has_to_run():
    step = Step("a", Services(MemoryLog())._carry_out)
    with pytest.raises(ValueError):
        Saga("x", [step, step])
    with pytest.raises(ClosedError):
        await SagaRunner(MemoryLog(), "trips", Saga("x", [step])).start("s1")


async def test_nothing_is_done_before_the_whole_past_is_known():
    log = MemoryLog()
    services = Services(log)
    log.write("trips", SagaEntry(0, Kind.STARTED).to_json(), b"s1")
    for _ in range(2_000):  # more than one poll brings
        log.write("trips", b"no entry", b"s1")
    log.write("trips", SagaEntry(1, Kind.DONE, "flight").to_json(), b"s1")
    runner = runner_of(log, services)
    async with running(runner):
        assert (await runner.outcome("s1")).is_completed
    assert services.keys == ["s1/hotel", "s1/payment"]


async def test_a_saga_that_went_elsewhere_is_left_alone_here():
    log = MemoryLog(partition_count=2)
    one, two = Services(log), Services(log)
    one.gates["flight"] = asyncio.Event()
    ids = [f"s{number}" for number in range(10)]
    async with running(runner_of(log, one)):
        for saga_id in ids:
            await start_saga(log.writer(), "trips", saga_id)
        await log.until(lambda: len(one.keys) == 10)
        moved = {(record.key or b"").decode() for record in log.topics["trips"][1]}
        assert 0 < len(moved) < 10
        async with running(runner_of(log, two)):  # it gets partition 1
            await log.until(lambda: kinds(log).count("completed") == len(moved))
            one.gates["flight"].set()
            await log.until(lambda: kinds(log).count("completed") == 10)
    assert set(one.cancelled) == {f"{saga_id}/flight" for saga_id in moved}
    assert kinds(log).count("done flight") == 10


@pytest.mark.parametrize("result", [{1}, {(1, 2): 3}, "x" * 2_000_000], ids=["set", "key", "large"])
async def test_a_step_whose_result_cannot_be_stored_runs_once_and_is_compensated(result):
    log, keys = MemoryLog(), []

    def act(context):
        keys.append(context.key)
        return None if context.key == "s/hotel" else result

    for _ in range(2):
        runner = SagaRunner(log, "trips", Saga("trip", [Step("hotel", act, act), Step("pay", act, act)]))
        async with running(runner):
            await runner.start("s")
            outcome = await runner.outcome("s")
        assert outcome.kind is Kind.COMPENSATED and "pay: its result cannot be stored" in outcome.error
    assert keys == ["s/hotel", "s/pay", "s/pay/undo", "s/hotel/undo"]


async def test_a_step_that_ends_cancelled_is_retried():
    log = MemoryLog()
    services = Services(log)
    services.failures["hotel"] = [asyncio.CancelledError()]
    async with running(runner := runner_of(log, services)):
        await runner.start("s")
        assert (await runner.outcome("s")).is_completed
    assert services.keys.count("s/hotel") == 2


async def test_a_rebalance_needs_no_release_from_the_log_of_a_program():
    class OwnLog(MemoryLog):
        def reader(self, **settings):
            async def rebalance(partitions):
                settings["on_revoked"](partitions)
                await settings["on_assigned"](partitions)

            return super().reader(**{**settings, "on_assigned": rebalance})

    log = OwnLog()
    async with running(runner_of(log, Services(log))), running(runner := runner_of(log, Services(log))):
        await runner.start("s")
        await log.until(lambda: "completed" in kinds(log))


async def test_a_finished_saga_leaves_the_memory_but_keeps_its_outcome_and_does_not_start_again():
    log = MemoryLog(partition_count=1)
    services = Services(log)
    runner = runner_of(log, services)
    async with running(runner):
        await runner.start("first", "alice")
        outcome = await runner.outcome("first")
        await runner.start("first", "bob")
        await runner.retry_stuck("first")
        await runner.start("second", "carol")
        await runner.outcome("second")
    assert await runner.outcome("first") == outcome and len(services.keys) == 6
    assert not runner._instances


@pytest.mark.parametrize("partition_count", [1, 2])
async def test_each_runner_tells_the_outcome_of_every_saga(partition_count):
    log = MemoryLog(partition_count=partition_count)
    services = Services(log)
    one, two = runner_of(log, services), runner_of(log, services)
    async with asyncio.timeout(60), running(one), running(two):
        for saga_id in "abcdef":
            await one.start(saga_id)
            outcome = await one.outcome(saga_id)
            assert outcome.is_completed and await two.outcome(saga_id) == outcome
    assert len(services.keys) == 18


@pytest.mark.parametrize("asks_the_first", [True, False])
async def test_a_wait_for_an_outcome_outlasts_a_rebalance_and_ignores_that_it_was_stuck(asks_the_first):
    log = MemoryLog(partition_count=2)
    past = [(Kind.STARTED, ""), (Kind.DONE, "flight"), (Kind.FAILED, "hotel"), (Kind.STUCK, "flight")]
    for number, entry in enumerate([*past, (Kind.RETRIED, "")]):
        log.write("trips", SagaEntry(number, *entry).to_json(), b"s", partition=1)
    slow = Services(log)
    slow.gates["flight/undo"] = asyncio.Event()
    one, two = runner_of(log, slow), runner_of(log, Services(log))
    async with asyncio.timeout(60), running(one):
        waiting = asyncio.create_task((one if asks_the_first else two).outcome("s"))
        async with running(two):
            assert (await waiting).kind is Kind.COMPENSATED


async def test_a_failure_to_read_the_sagas_of_others_fails_only_the_call():
    log = MemoryLog(partition_count=1)
    one, two = runner_of(log, Services(log)), runner_of(log, Services(log))
    async with asyncio.timeout(60), running(one), running(two):
        await two.start("s")
        with patch.object(log, "bounds", side_effect=ConnectionError), pytest.raises(ConnectionError):
            await two.outcome("s")
        assert (await two.outcome("s")).is_completed


async def test_a_wait_that_is_given_up_leaves_nothing_and_calls_no_callback_of_the_user():
    log = MemoryLog(partition_count=1)
    assigned = []
    log.reader = partial(log.reader, on_assigned=assigned.append)  # as `Cluster(consumer=...)` does
    one, two = runner_of(log, Services(log)), runner_of(log, Services(log))
    async with asyncio.timeout(60), running(one), running(two):
        patient = asyncio.create_task(two.outcome("s"))
        for saga_id in "s", "never started":
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(two.outcome(saga_id), 0.01)
        await one.start("s")
        assert (await patient).is_completed
        assert (two._asked, assigned) == ({}, [])


class SlowBounds(MemoryLog):
    """Tells the bounds of an assignment only after the reader has polled twice, as a busy node does."""

    def __init__(self):
        super().__init__()
        self._polled = None

    def reader(self, on_assigned, **settings):
        """Calls `on_assigned` in a task, and returns no record until that has ended, as `Consumer` does."""
        calls = []
        reader = super().reader(
            on_assigned=lambda tps: calls.append(asyncio.create_task(on_assigned(tps))), **settings
        )
        poll, self._polled = reader.poll, asyncio.Semaphore(0)

        async def poll_unless_calling(**options):
            if all(call.done() for call in calls):
                return await poll(**options)
            await asyncio.sleep(0)
            self._polled.release()
            return []

        reader.poll = poll_unless_calling
        return reader

    async def bounds(self, topic):
        for _ in range(2 if self._polled else 0):
            await self._polled.acquire()
        return await super().bounds(topic)


async def test_a_runner_is_not_ready_while_it_asks_where_its_partitions_end():
    log = SlowBounds()
    for entry in SagaEntry(0, Kind.STARTED), SagaEntry(1, Kind.STUCK, "flight", "no refund"):
        log.write("trips", entry.to_json(), b"s1")
    runner = runner_of(log, Services(log))
    async with running(runner):
        assert runner.stuck() == {"s1": "flight: no refund"}
