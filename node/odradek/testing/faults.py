"""Holds the faults that a test has set on its broker, and chooses those that apply to a request.

Faults apply in the order in which they were set: delays add up, and the first error or dropped connection ends the
search. `kafka_faults` and `grpc_faults` carry them out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from enum import Enum
from threading import Lock
from types import MappingProxyType
from typing import Final, Literal, NamedTuple

from odradek.proto.kafka.errors import ErrorCode
from odradek.testing.fault_names import api_named, error_named

When = Literal["before", "after"]
"""Whether a fault strikes before the broker handles a request, or after that and before the response is sent."""


class FaultKind(Enum):
    """What a fault does to a request: fail it, delay it, or drop its connection."""

    FAIL = "fail"
    DELAY = "delay"
    DROP = "drop"


class Fault:
    """One injected error, delay or disconnect, as returned by the methods of `Faults`.

    The attribute `fired` counts the requests that the fault has affected. Use the fault in a `with` statement to remove
    it at the end of the block."""

    def __init__(
        self,
        owner: Faults,
        api: str,
        kind: FaultKind,
        when: When,
        times: int | None,
        topic: str | None,
        argument: ErrorCode | float = 0.0,
    ) -> None:
        self._owner = owner
        self.api: Final = api
        self.kind: Final = kind
        self.when: Final = when
        self.times: Final = times
        self.topic: Final = topic
        self.argument: Final = argument
        self.fired = 0
        """How many requests this fault has affected."""

    @property
    def is_armed(self) -> bool:
        """Whether the fault is still active."""
        return self._owner.has(self)

    def clear(self) -> None:
        """Remove this fault."""
        self._owner.remove(self)

    def __enter__(self) -> Fault:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

    def __repr__(self) -> str:
        parts = [f"{self.kind.value} {self.api}", f"fired={self.fired}"]
        if isinstance(self.argument, ErrorCode):
            parts.insert(1, self.argument.name)
        if self.topic is not None:
            parts.append(f"topic={self.topic}")
        return f"<Fault {' '.join(parts)}>"


class FaultPlan(NamedTuple):
    """The faults that apply to one request: its delays, and in `end` the error or disconnect, if any."""

    delay_before_s: float = 0.0
    delay_after_s: float = 0.0
    end: Fault | None = None

    @property
    def error(self) -> ErrorCode | None:
        """The error that the request gets instead of being carried out, if any."""
        if self.end is None or not isinstance(self.end.argument, ErrorCode):
            return None
        return self.end.argument

    def drops(self, when: When) -> bool:
        return self.end is not None and self.end.kind is FaultKind.DROP and self.end.when == when


NO_PLAN: Final = FaultPlan()
Topics = Callable[[], Collection[str]]


class Faults:
    """Injects errors, delays and disconnects into a test broker's requests. Use it as `broker.faults`, from any thread.

    The methods share these arguments:

    * `api`: a Kafka request type such as "Produce", which also affects the gRPC calls that do the same work. A gRPC
      method such as "LogService/Produce" affects only that method. A call that meets such a fault is spared those with
      Kafka's name. An unknown name raises ValueError, which suggests similar names.
    * `times`: how many requests the fault affects. By default the fault lasts until you clear it.
    * `topic`: limits the fault to one topic.
    * `when`: whether the fault happens "before" or "after" the broker carries out the request.

    Faults apply in the order in which you set them. Delays add up, and the first error or disconnect ends the request.
    A consumer of `odradek.client` receives its records through one long-running gRPC call. A fault can affect such a
    call when the call starts, and again each time that it delivers records.
    """

    def __init__(self, *, has_grpc: bool) -> None:
        self._has_grpc = has_grpc
        self._lock = Lock()
        self._armed: dict[str, list[Fault]] = {}
        self._fired: Counter[str] = Counter()

    # -- for the test

    def fail(self, api: str, *, error: str, times: int | None = None, topic: str | None = None) -> Fault:
        """Reject requests with a Kafka `error`, such as "NOT_ENOUGH_REPLICAS", without carrying them out."""
        return self._arm(api, FaultKind.FAIL, "before", times, topic, error_named(error))

    def delay(
        self,
        api: str,
        *,
        seconds: float,
        when: When = "before",
        times: int | None = None,
        topic: str | None = None,
    ) -> Fault:
        """Delay requests, or with `when="after"` their responses. A Kafka client's later requests on the same
        connection wait behind the delayed request."""
        if not 0 < seconds < float("inf"):
            raise ValueError(f"seconds={seconds}: must be greater than 0")
        return self._arm(api, FaultKind.DELAY, when, times, topic, float(seconds))

    def drop_connection(
        self, api: str, *, when: When, times: int | None = None, topic: str | None = None
    ) -> Fault:
        """Close the connection when a request arrives. With `when="after"`, the broker carries out the request first,
        but the client gets no response.

        For a gRPC client, the broker imitates the lost connection by failing the call with the status UNAVAILABLE."""
        return self._arm(api, FaultKind.DROP, when, times, topic)

    def clear(self) -> None:
        """Remove all faults. The counts in `fired` are kept."""
        with self._lock:
            self._armed.clear()

    @property
    def fired(self) -> Mapping[str, int]:
        """How many faults have occurred for each request type, as in `fired["Produce"]`. The count starts at 0."""
        return MappingProxyType(self._fired)

    # -- for the listeners

    def is_armed(self, api: str) -> bool:
        """Whether any fault is set for `api`."""
        return api in self._armed

    def take(self, api: str, topics: Topics, may_come: Callable[[Fault], bool] = lambda _: True) -> FaultPlan:
        """Return the faults for one request of `api`, and count them as fired.

        `topics` is called only if a fault names a topic. `may_come` excludes faults that could not affect this request.
        """
        before_s = after_s = 0.0
        end: Fault | None = None
        named: Collection[str] | None = None
        with self._lock:
            for fault in list(self._armed.get(api, ())):
                if not may_come(fault):
                    continue
                if fault.topic is not None:
                    named = topics() if named is None else named
                    if fault.topic not in named:
                        continue
                self._fire(fault)
                if fault.kind is FaultKind.DELAY:
                    before_s += fault.argument if fault.when == "before" else 0.0
                    after_s += fault.argument if fault.when == "after" else 0.0
                else:
                    end = fault
                    break
        return FaultPlan(before_s, after_s, end) if before_s or after_s or end else NO_PLAN

    # -- for a fault

    def has(self, fault: Fault) -> bool:
        return fault in self._armed.get(fault.api, ())

    def remove(self, fault: Fault) -> None:
        with self._lock:
            self._remove(fault)

    # -- inside

    def _arm(
        self,
        api: str,
        kind: FaultKind,
        when: When,
        times: int | None,
        topic: str | None,
        argument: ErrorCode | float = 0.0,
    ) -> Fault:
        if when not in ("before", "after"):
            raise ValueError(f"when={when!r}: must be 'before' or 'after'")
        if times is not None and times < 1:
            raise ValueError(f"times={times}: must be at least 1, or None for every request")
        name = api_named(api, has_grpc=self._has_grpc, takes_topic=topic is not None)
        fault = Fault(self, name, kind, when, times, topic, argument)
        with self._lock:
            self._armed.setdefault(name, []).append(fault)
        return fault

    def _fire(self, fault: Fault) -> None:
        fault.fired += 1
        self._fired[fault.api] += 1
        if fault.times is not None and fault.fired >= fault.times:
            self._remove(fault)

    def _remove(self, fault: Fault) -> None:
        armed = self._armed.get(fault.api, [])
        if fault in armed:
            armed.remove(fault)
        if not armed:
            self._armed.pop(fault.api, None)
