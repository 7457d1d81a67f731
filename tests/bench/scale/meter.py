"""Counts the operations of a load, and measures a span of them after a warm-up."""

from collections import Counter
from typing import NamedTuple

from tests.bench.scale.rig import Reading, Rig


class Span(NamedTuple):
    """What a number of operations took."""

    operations: int
    seconds: float
    cpu_s: Counter[int]
    node_messages: int

    def rate(self) -> float:
        return self.operations / self.seconds

    def busiest_us(self) -> float:
        """The busiest process's CPU time, divided by the operations of the whole cluster."""
        return 1e6 * max(self.cpu_s.values()) / self.operations

    def total_us(self) -> float:
        return 1e6 * self.cpu_s.total() / self.operations

    def node_messages_each(self) -> float:
        return self.node_messages / self.operations


class Meter:
    """Clients call `add` for what they have finished, and go on until `is_over`.

    The span is a number of operations and not a time, so that a faster cluster does not take longer to simulate.
    """

    def __init__(self, rig: Rig, warm_up: int, measured: int) -> None:
        self._rig = rig
        self._warm_up = warm_up * rig.scale
        self._measured = measured * rig.scale
        self._operations = 0
        self._began: Reading | None = None
        self._span: Span | None = None

    @property
    def is_over(self) -> bool:
        return self._span is not None

    @property
    def span(self) -> Span:
        assert self._span is not None, "the clients have stopped too early"
        return self._span

    def add(self, operations: int = 1) -> None:
        self._operations += operations
        if self._began is None:
            if self._operations >= self._warm_up:
                self._began = self._rig.read()
                self._operations = 0
        elif self._span is None and self._operations >= self._measured:
            began, ended = self._began, self._rig.read()
            if ended.time_s > began.time_s:
                self._span = Span(
                    operations=self._operations,
                    seconds=ended.time_s - began.time_s,
                    cpu_s=ended.cpu_s - began.cpu_s,
                    node_messages=ended.node_messages - began.node_messages,
                )
