"""A saga with a central runner: steps in several services that are all carried out, or compensated in reverse order.

When: no single transaction covers the steps (book a flight, then a hotel, then take the money), and one place should
know the progress. If services should react to each other instead, see `choreography`.

How: a `Saga` is a list of steps. Each has an action and, if it can be undone, a compensation. A `SagaRunner` writes the
start of a saga and the result of each step to a topic; `saga_state` decides the next step. A step that raises is
retried (`retry`; not after `Reject`). If it fails for good, the completed steps are compensated. Runners of the same
saga form a group and divide the partitions of the topic. When one dies, another reads the log of its sagas from the
beginning and continues them. A step gets a context: `data` is the input, `results` has what earlier steps returned
(both JSON), and `key` is "<saga id>/<step>", or "<saga id>/<step>/undo" for a compensation.

A step whose result cannot be stored (no JSON, too large) has failed, and is not retried. Its action has run, so its own
compensation runs too, without that result. A rebalance waits for the steps in progress.

Guaranteed: after `start` has returned, the saga ends as completed, compensated or stuck. It is stuck if a compensation
failed `compensation_retry` times; `retry_stuck` continues it after a repair. Steps run in order, compensations in
reverse order. A saga id is started once, even if `start` is called several times.

Not guaranteed: that a step runs once. It runs again if its runner dies before the result is written, or notices late
that its partitions have moved. So actions and compensations must be idempotent by `key`. A step that raised is not
compensated: an action either has an effect or raises. If it cannot know, let the compensation of an earlier step undo
it. There is no isolation: others see the effect of steps that are compensated later. Attempts are counted again after a
restart. A saga that has run a step which the definition lacks is stuck until that step is back.

    booking = Saga("booking", [
        Step("flight", book_flight, cancel_flight),
        Step("hotel", book_hotel, cancel_hotel),
        Step("payment", take_payment),
    ])
    runner = SagaRunner("localhost:50051", "bookings.saga", booking)
    async with running(runner):
        await runner.start("booking-4711", {"customer": "alice", "to": "Prague"})
        outcome = await runner.outcome("booking-4711")
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.client.errors import ClosedError, RecordTooLargeError
from odradek.client.patterns.argument_checks import (
    check_function,
    check_like,
    check_name,
    check_number,
    check_topic,
)
from odradek.client.patterns.clock import Clock, clock_of, sleep_unless
from odradek.client.patterns.finished_sagas import FinishedSagas
from odradek.client.patterns.foreign_sagas import ForeignSagas
from odradek.client.patterns.kept_topics import KEEP_ALL, check_start, open_kept_topic
from odradek.client.patterns.log_access import Log, Reader, Writer, log_of
from odradek.client.patterns.retry_policy import RetryPolicy, policy_of
from odradek.client.patterns.runs import ServiceRuns
from odradek.client.patterns.saga_state import (
    CompensateStep,
    EndSaga,
    Kind,
    Outcome,
    RunStep,
    SagaEntry,
    SagaState,
)
from odradek.client.patterns.service import first_of
from odradek.client.patterns.worker.handlers import HandlerRunner, error_text, from_any_handler
from odradek.client.records import INT64_MAX, ConsumerRecord, TopicPartition

_LOADING_POLL_MS: Final = 100
_POLL_MS: Final = 1_000
_COMPENSATION_RETRY: Final = RetryPolicy(max_attempts=10)

log = logging.getLogger(__name__)


class StepContext(NamedTuple):
    """The argument that a saga step's action receives, as does its compensation (the function that undoes it)."""

    saga_id: str
    #: An id that stays the same when the action or compensation is repeated. Use it to recognize work that is already
    #: done. A compensation's key differs from that of its action.
    key: str
    #: The data that was passed to `SagaRunner.start`.
    data: Any
    #: The return values of the completed steps, by step name.
    results: Mapping[str, Any]


Action: TypeAlias = Callable[[StepContext], Any]


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a saga: an `action`, and an optional `compensation` that undoes the action.

    Both functions take a `StepContext`. If an action raises an exception, the runner does not call that step's
    `compensation`, so the action must undo its own partial work. An action whose result is not JSON-serializable fails
    without a retry, and the runner calls its `compensation`."""

    name: str
    action: Action
    compensation: Action | None = None

    def __post_init__(self) -> None:
        check_name("the name of a step", self.name)
        check_function(f"the action of step {self.name}", self.action, "the context")
        if self.compensation is not None:
            check_function(f"the compensation of step {self.name}", self.compensation, "the context")


class Saga:
    """Defines a saga: a workflow whose `steps` run in order, and are undone if a later step fails. Do not rename or
    remove steps while sagas are running. Runners with the same topic and saga `name` share the work."""

    def __init__(self, name: str, steps: Sequence[Step]) -> None:
        self.name = check_name("the name of a saga", name)
        for step in check_like("steps", steps, "[Step(name, action)]", "__iter__", "__len__"):
            check_like("each of steps", step, "Step(name, action)", "name", "action", "compensation")
        self.steps = {step.name: step for step in steps}
        if len(self.steps) != len(steps):
            raise ValueError(f"two steps of saga {name} have the same name")


async def start_saga(writer: Writer, topic: str, saga_id: str, data: Any = None) -> None:
    """Write a saga's start entry from any process, for a `SagaRunner` to execute. A repeated start is ignored."""
    check_name("saga_id", saga_id)
    await writer.publish(topic, SagaEntry(0, Kind.STARTED, data=data).to_json(), saga_id.encode())


@dataclass(slots=True)
class _SagaInstance:
    """One started saga in a partition of this runner, with the task that drives it."""

    saga_id: str
    tp: TopicPartition
    state: SagaState
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] | None = None


class SagaRunner:
    """Runs sagas step by step. If a step fails, the runner undoes the completed steps in reverse order.

    * `servers`: gRPC addresses or a `Cluster`.
    * `topic`: the topic that stores the progress of the sagas. The runner creates it. If you create it yourself, set
      `retention.ms` and `retention.bytes` to -1, or the runner can forget sagas.
    * `saga`: the `Saga` to run.
    * `retry` (5 attempts): the `RetryPolicy` for actions.
    * `compensation_retry` (10 attempts): the `RetryPolicy` for compensations, the functions that undo steps. If all
      attempts fail, the saga is stuck until you call `retry_stuck`.
    * `concurrency`: how many sagas run at the same time.
    * `clock`: a replacement for the system clock, for tests.

    Several runners divide the topic's partitions, and take over the sagas of a runner that crashes. A step can
    therefore run more than once.
    """

    def __init__(
        self,
        servers: str | Log,
        topic: str,
        saga: Saga,
        *,
        retry: RetryPolicy | None = None,
        compensation_retry: RetryPolicy | None = None,
        concurrency: int = 100,
        clock: Clock | None = None,
    ) -> None:
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)
        self._saga = check_like("saga", saga, "Saga(name, steps)", "name", "steps")
        self._retry = policy_of("retry", retry)
        self._compensation_retry = policy_of(
            "compensation_retry", _COMPENSATION_RETRY if compensation_retry is None else compensation_retry
        )
        self._clock = clock_of(clock)
        self._random = Random()
        self._concurrency = check_number("concurrency", concurrency, 1)
        self._asked: dict[str, list[asyncio.Future[Outcome]]] = {}
        self._runs = ServiceRuns(self._log, self._prepare)
        self._prepare()

    def _prepare(self) -> None:
        self._runner = HandlerRunner(self._concurrency)
        self._slots = asyncio.Semaphore(self._concurrency)
        self._stable = asyncio.Event()
        """Cleared during a rebalance, in which no attempt starts."""
        self._attempt_count = 0
        """The number of attempts whose outcome is not written yet."""
        self._reader: Reader | None = None
        self._instances: dict[str, _SagaInstance] = {}
        """The sagas that are in progress or stuck."""
        self._finished = FinishedSagas()
        self._loading: dict[TopicPartition, int] = {}
        """The partitions whose history is still being replayed, with the offset at which it ends."""
        self._assigned: frozenset[TopicPartition] | None = None
        self._ready = asyncio.Event()
        self._stopping = asyncio.Event()
        self._writer: Writer | None = None
        self._group: asyncio.TaskGroup | None = None
        self._reading: asyncio.Task[None] | None = None
        self._foreign_partitions: frozenset[TopicPartition] = frozenset()
        self._foreign: ForeignSagas | None = None
        self._following: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Run sagas until you call `stop`, and then finish the steps in progress. Another runner on the same topic,
        running now or started later, continues the unfinished sagas."""
        try:
            await self._runs.run(self._work)
        finally:
            for asked in self._asked.values():
                for promise in asked:
                    promise.cancel()

    async def _work(self) -> None:
        await open_kept_topic(self._log, self._topic, KEEP_ALL)
        for tp, bounds in (await self._log.bounds(self._topic)).items():
            check_start(tp, bounds)
        # Offsets are never committed: the runner that gets a partition reads its sagas from the beginning.
        reader_of_group = self._log.reader(
            topics=(self._topic,),
            group_id=f"{self._topic}.{self._saga.name}",
            offset_reset="earliest",
            auto_commit=False,
            on_assigned=self._on_assigned,
            on_revoked=self._on_revoked,
        )
        try:
            async with (
                self._log.writer() as self._writer,
                reader_of_group as reader,
                asyncio.TaskGroup() as group,
            ):
                self._group, self._reader = group, reader
                if not self._stopping.is_set():
                    self._reading = group.create_task(self._read(reader))
        except BaseExceptionGroup as failed:
            raise first_of(failed) from None
        finally:
            self._writer = None
            self._group = None

    async def ready(self) -> None:
        """Wait until the runner has loaded its sagas from the topic, or has stopped."""
        await self._runs.before_ready()
        await self._ready.wait()

    @from_any_handler
    def stop(self) -> None:
        """Start no new steps. `run` returns when the running steps have finished."""
        self._runs.before_stop()
        self._stopping.set()
        self._stable.set()
        self._ready.set()
        if self._reading is not None:
            self._reading.cancel()
        self._stop_following()
        for instance in self._instances.values():
            instance.changed.set()

    async def start(self, saga_id: str, data: Any = None) -> None:
        """Start a saga with JSON-serializable `data`, without waiting for its steps. The call has no effect if a saga
        with this `saga_id` was already started."""
        await start_saga(self._open_writer(), self._topic, saga_id, data)

    async def outcome(self, saga_id: str) -> Outcome:
        """Wait for a saga to end, and return its outcome.

        You can call this method on any running `SagaRunner`, even if another runner executes the saga. In that case,
        this runner must first read the saga's partition from the beginning. The first call can therefore be slow after
        this runner has started, or after runners have joined or left."""
        if (known := self._known_outcome(check_name("saga_id", saga_id))) is not None:
            return known
        promise: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        asked = self._asked.setdefault(saga_id, [])
        asked.append(promise)
        try:
            self._maybe_follow()
            return await promise
        finally:  # a caller that gave up must not keep memory, or start a replay after each rebalance
            asked.remove(promise)
            if not asked and self._asked.get(saga_id) is asked:
                del self._asked[saga_id]

    def stuck(self) -> dict[str, str]:
        """Return the ids of this runner's stuck sagas, each with its error: an undo failed, or a step is missing."""
        return {
            saga_id: instance.state.error
            for saga_id, instance in self._instances.items()
            if instance.state.outcome is Kind.STUCK
        }

    async def retry_stuck(self, saga_id: str) -> None:
        """Try again to undo the steps of a saga that `stuck` lists. Raises KeyError if the saga is unknown, or if
        another runner executes it."""
        if self._finished.get(saga_id) is not None:
            return
        instance = self._instances[saga_id]
        if instance.state.outcome is Kind.STUCK:
            await self._write(instance, SagaEntry(instance.state.next_number, Kind.RETRIED))

    # -- outcomes

    def _known_outcome(self, saga_id: str) -> Outcome | None:
        if (instance := self._instances.get(saga_id)) is not None:
            return None if instance.tp in self._loading else instance.state.result()
        return self._finished.get(saga_id) or (self._foreign.outcome(saga_id) if self._foreign else None)

    def _maybe_answer(self, saga_id: str) -> None:
        if saga_id in self._asked and (outcome := self._known_outcome(saga_id)) is not None:
            for promise in self._asked.pop(saga_id):
                if not promise.done():
                    promise.set_result(outcome)

    def _maybe_follow(self) -> None:
        """Start to read the partitions of other runners, once a caller waits for an outcome."""
        is_needed = self._asked and self._foreign_partitions and not self._stopping.is_set()
        if is_needed and self._group is not None and self._following is None:
            self._foreign = ForeignSagas(list(self._saga.steps))
            self._following = self._group.create_task(self._follow(self._foreign))

    async def _follow(self, foreign: ForeignSagas) -> None:
        try:
            await foreign.follow(self._log, self._topic, self._foreign_partitions, self._maybe_answer)
        except Exception as error:  # the waiting callers raise it, and this runner's own sagas continue
            if foreign is self._foreign:
                self._foreign = self._following = None
                for saga_id in self._asked.keys() - self._instances.keys():
                    for promise in self._asked.pop(saga_id):
                        if not promise.done():
                            promise.set_exception(error)

    def _stop_following(self) -> None:
        if self._following is not None:
            self._following.cancel()
        self._following = None

    # -- the log

    def _on_revoked(self, _: object) -> None:
        if not self._stopping.is_set():
            self._stable.clear()
            self._release_if_idle()

    def _release_if_idle(self) -> None:
        release = getattr(self._reader, "release", None)  # a custom `Log`'s reader may lack this method
        if release is not None and not self._stable.is_set() and not self._attempt_count:
            release()

    async def _on_assigned(self, partitions: Sequence[TopicPartition]) -> None:
        before, self._assigned = self._assigned or frozenset(), frozenset(partitions)
        for instance in [one for one in self._instances.values() if one.tp not in self._assigned]:
            del self._instances[instance.saga_id]
            if instance.task is not None:
                instance.task.cancel()
        self._finished.forget([tp.partition for tp in before - self._assigned])
        self._stable.set()
        past = {tp: end for tp, end in self._loading.items() if tp in self._assigned}
        # Until their ends are known, the new partitions must not look as if they were loaded.
        self._loading = past | dict.fromkeys(self._assigned - before, INT64_MAX)
        bounds = await self._log.bounds(self._topic)
        new = {tp: bounds[tp] for tp in self._assigned - before}
        for tp, one in new.items():
            check_start(tp, one)
        self._loading = past | {tp: one.end for tp, one in new.items() if one.end > one.start}
        if (others := frozenset(bounds) - self._assigned) != self._foreign_partitions:
            self._stop_following()
            self._foreign, self._foreign_partitions = None, others
        self._maybe_follow()

    async def _read(self, reader: Reader) -> None:
        while True:
            is_loading = not self._ready.is_set() or bool(self._loading)
            for record in await reader.poll(timeout_ms=_LOADING_POLL_MS if is_loading else _POLL_MS):
                self._on_record(record)
            for tp, end in list(self._loading.items()):
                if tp in reader.assignment and reader.position(tp) >= end:
                    del self._loading[tp]
                    for instance in [one for one in self._instances.values() if one.tp == tp]:
                        self._maybe_answer(instance.saga_id)
                        self._maybe_go(instance)
            if self._assigned is not None and not self._loading:
                self._ready.set()

    def _on_record(self, record: ConsumerRecord) -> None:
        entry = None if record.value is None else SagaEntry.from_json(record.value)
        if entry is None or record.key is None:
            return
        saga_id = record.key.decode(errors="replace")
        instance = self._instances.get(saga_id)
        if instance is None:
            if self._finished.get(saga_id) is not None:
                return
            state = SagaState(list(self._saga.steps))
            instance = self._instances[saga_id] = _SagaInstance(saga_id, record.topic_partition, state)
        if instance.state.apply(entry):
            instance.changed.set()
            if (outcome := instance.state.result()) is not None and outcome.kind is not Kind.STUCK:
                self._finished.add(saga_id, instance.tp.partition, outcome)
                del self._instances[saga_id]
            self._maybe_answer(saga_id)
            self._maybe_go(instance)

    async def _write(self, instance: _SagaInstance, entry: SagaEntry) -> None:
        key = instance.saga_id.encode()
        await self._open_writer().publish(self._topic, entry.to_json(), key, partition=instance.tp.partition)

    def _open_writer(self) -> Writer:
        if self._writer is None:
            raise ClosedError("the saga runner is not running")
        return self._writer

    # -- the steps

    def _maybe_go(self, instance: _SagaInstance) -> None:
        if instance.task is None and instance.tp not in self._loading and instance.state.next() is not None:
            assert self._group is not None
            instance.task = self._group.create_task(self._go(instance))

    async def _go(self, instance: _SagaInstance) -> None:
        """Drive a saga to its end. Its log decides each next step, even if another runner wrote the last entry."""
        try:
            async with self._slots:
                while not self._stopping.is_set() and (what := instance.state.next()) is not None:
                    number = instance.state.next_number
                    await self._carry_out(instance, number, what)
                    while instance.state.next_number <= number and not self._stopping.is_set():
                        instance.changed.clear()
                        await instance.changed.wait()
        finally:
            instance.task = None

    async def _carry_out(
        self, instance: _SagaInstance, number: int, what: RunStep | CompensateStep | EndSaga
    ) -> None:
        """Run a saga's next action with retries, until its outcome is in the log as entry `number`, or until `stop`."""
        for attempt in itertools.count(1):
            while not self._stable.is_set():
                await self._stable.wait()
            if self._stopping.is_set() or instance.state.next_number != number:
                return
            self._attempt_count += 1
            try:
                outcome = await self._attempt(instance, number, what, attempt)
                if isinstance(outcome, SagaEntry):
                    await self._write_outcome(instance, outcome)
                    return
            finally:
                self._attempt_count -= 1
                self._release_if_idle()
            await sleep_unless(self._stopping, self._clock, self._clock.now_ms() + outcome)

    async def _write_outcome(self, instance: _SagaInstance, entry: SagaEntry) -> None:
        try:
            await self._write(instance, entry)
        except (TypeError, ValueError, RecursionError, RecordTooLargeError) as error:
            if entry.kind is not Kind.DONE:
                raise
            text = f"its result cannot be stored: {error_text(error)}"
            log.error("step %s/%s failed, and is compensated: %s", instance.saga_id, entry.step, text)
            await self._write(instance, entry._replace(kind=Kind.FAILED, data=text, took_effect=True))

    async def _attempt(
        self, instance: _SagaInstance, number: int, what: RunStep | CompensateStep | EndSaga, attempt: int
    ) -> SagaEntry | int:
        """Run a step or compensation once. Returns the entry to write, or the delay in ms before the next attempt."""
        if isinstance(what, EndSaga):
            return SagaEntry(number, what.kind)
        if (missing := instance.state.missing_step) is not None:
            text = "the saga has run this step, which its definition lacks: put it back, and call retry_stuck"
            log.error("saga %s is stuck at step %s: %s", instance.saga_id, missing, text)
            return SagaEntry(number, Kind.STUCK, missing, text)
        step = self._saga.steps[what.step]
        if isinstance(what, RunStep):
            key = f"{instance.saga_id}/{step.name}"
            action, retry, done, failed = step.action, self._retry, Kind.DONE, Kind.FAILED
        elif step.compensation is None:
            return SagaEntry(number, Kind.UNDONE, step.name)
        else:
            key = f"{instance.saga_id}/{step.name}/undo"
            action, retry = step.compensation, self._compensation_retry
            done, failed = Kind.UNDONE, Kind.STUCK
        context = StepContext(instance.saga_id, key, instance.state.data, instance.state.results)
        try:
            result = await self._runner.call(action, context)
        except Exception as error:  # whatever a step raises is a failed attempt
            delay_ms = retry.on_failure(f"step {key}", attempt, error, self._random)
            return SagaEntry(number, failed, step.name, error_text(error)) if delay_ms is None else delay_ms
        return SagaEntry(number, done, step.name, result if done is Kind.DONE else None)
