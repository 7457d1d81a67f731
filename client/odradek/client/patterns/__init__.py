"""Common uses of a log: work queues, subscribers, request and reply, idempotence, event sourcing, sagas.

Each is a small module on top of `Producer` and `Consumer`. Its docstring says when to use it, what it guarantees, and
what not. Start with `pubsub`, then `worker/work_queue`. Names are imported at first use.
Guide: docs/use/patterns.md. Programs to run: docs/course/README.md.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from odradek.client.patterns.choreography import Participant, Reaction, SagaEvent, emit
    from odradek.client.patterns.clock import Clock
    from odradek.client.patterns.event_fold import Aggregate, ConflictError, Event, StoredEvent, Versioned
    from odradek.client.patterns.event_sourcing import Committed, EventStore
    from odradek.client.patterns.idempotent import (
        IdempotentHandler,
        MemorySeenStore,
        SeenStore,
        TopicSeenStore,
    )
    from odradek.client.patterns.log_access import Bounds, Cluster, Log, Reader, Writer
    from odradek.client.patterns.pubsub import Subscriber
    from odradek.client.patterns.read_model import ReadModel, RecordLocation
    from odradek.client.patterns.request_reply import RemoteError, Requester, Responder, ResponderCounts
    from odradek.client.patterns.retry_policy import Reject, RetryPolicy
    from odradek.client.patterns.saga import Saga, SagaRunner, Step, StepContext
    from odradek.client.patterns.saga_state import Kind, Outcome
    from odradek.client.patterns.service import Service, running
    from odradek.client.patterns.snapshots import (
        MemorySnapshots,
        Snapshots,
        SnapshotStore,
        SnapshotTopic,
        StateSnapshot,
    )
    from odradek.client.patterns.worker.attempts import WorkCounts
    from odradek.client.patterns.worker.middleware import WorkMessage
    from odradek.client.patterns.worker.redriving import redrive
    from odradek.client.patterns.worker.work_queue import WorkQueue, WorkQueueSettings

__all__ = [
    "Aggregate", "Bounds", "Clock", "Cluster", "Committed", "ConflictError", "Event", "EventStore",
    "IdempotentHandler", "Kind", "Log", "MemorySeenStore", "MemorySnapshots", "Outcome", "Participant", "Reaction",
    "ReadModel", "Reader", "RecordLocation", "Reject", "RemoteError", "Requester", "Responder", "ResponderCounts",
    "RetryPolicy", "Saga", "SagaEvent", "SagaRunner", "SeenStore", "Service", "SnapshotStore", "SnapshotTopic",
    "Snapshots", "StateSnapshot", "Step", "StepContext", "StoredEvent", "Subscriber", "TopicSeenStore", "Versioned",
    "WorkCounts", "WorkMessage", "WorkQueue", "WorkQueueSettings", "Writer", "emit", "redrive", "running",
]  # fmt: skip

_NAMES = {
    "choreography": "Participant Reaction SagaEvent emit",
    "clock": "Clock",
    "event_fold": "Aggregate ConflictError Event StoredEvent Versioned",
    "event_sourcing": "Committed EventStore",
    "idempotent": "IdempotentHandler MemorySeenStore SeenStore TopicSeenStore",
    "log_access": "Bounds Cluster Log Reader Writer",
    "pubsub": "Subscriber",
    "read_model": "ReadModel RecordLocation",
    "request_reply": "RemoteError Requester Responder ResponderCounts",
    "retry_policy": "Reject RetryPolicy",
    "saga": "Saga SagaRunner Step StepContext",
    "saga_state": "Kind Outcome",
    "service": "Service running",
    "snapshots": "MemorySnapshots SnapshotStore SnapshotTopic Snapshots StateSnapshot",
    "worker.attempts": "WorkCounts",
    "worker.middleware": "WorkMessage",
    "worker.redriving": "redrive",
    "worker.work_queue": "WorkQueue WorkQueueSettings",
}
_MODULES = {name: module for module, names in _NAMES.items() for name in names.split()}


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted(set(globals()) | set(__all__))
