"""Follows the sagas that other runners own, so that `SagaRunner.outcome` can return their outcomes too."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from odradek.client.patterns.finished_sagas import FinishedSagas
from odradek.client.patterns.log_access import Log, read_to
from odradek.client.patterns.saga_state import Kind, Outcome, SagaEntry, SagaState
from odradek.client.records import ConsumerRecord, Position, TopicPartition


class ForeignSagas:
    """The states of the sagas in the partitions of other runners. It only reads, and runs no step."""

    def __init__(self, steps: Sequence[str]) -> None:
        self._steps = list(steps)
        self._states: dict[str, SagaState] = {}
        self._finished = FinishedSagas()
        self._is_loaded = False

    def outcome(self, saga_id: str) -> Outcome | None:
        """Return how a saga has ended, if that is known. Until all is loaded, a stuck saga may have been retried."""
        state = self._states.get(saga_id)
        if state is None:
            return self._finished.get(saga_id)
        return state.result() if self._is_loaded else None

    async def follow(
        self, log: Log, topic: str, partitions: Iterable[TopicPartition], on_end: Callable[[str], None]
    ) -> None:
        """Read `partitions` from the beginning until cancelled. Calls `on_end` for sagas that may have ended."""
        bounds = await log.bounds(topic)
        starts = dict.fromkeys(partitions, Position.earliest())
        ends = {tp: one.end for tp, one in bounds.items() if tp in starts and one.end > one.start}
        # The callbacks of the user's `Cluster` must not take these partitions for the runner's own.
        async with log.reader(
            partitions=starts, offset_reset="earliest", auto_commit=False, on_assigned=None, on_revoked=None
        ) as reader:
            async for records in read_to(reader, ends):
                self._apply(records, on_end)
            self._is_loaded = True
            for saga_id in self._states:
                on_end(saga_id)
            while True:
                self._apply(await reader.poll(), on_end)

    def _apply(self, records: Iterable[ConsumerRecord], on_end: Callable[[str], None]) -> None:
        for record in records:
            entry = None if record.value is None else SagaEntry.from_json(record.value)
            if entry is None or record.key is None:
                continue
            saga_id = record.key.decode(errors="replace")
            if saga_id not in self._states and self._finished.get(saga_id) is not None:
                continue
            state = self._states.setdefault(saga_id, SagaState(self._steps))
            if state.apply(entry) and (outcome := state.result()) is not None:
                if outcome.kind is not Kind.STUCK:
                    self._finished.add(saga_id, record.partition, outcome)
                    del self._states[saga_id]
                on_end(saga_id)
