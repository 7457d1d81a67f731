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
    from odradek.client.patterns.event_fold import Aggregate, ConflictError, Event, StoredEvent
    from odradek.client.patterns.event_sourcing import EventStore
    from odradek.client.patterns.idempotent import IdempotentHandler, MemorySeenStore, TopicSeenStore
    from odradek.client.patterns.log_access import Cluster
    from odradek.client.patterns.pubsub import Subscriber
    from odradek.client.patterns.read_model import ReadModel
    from odradek.client.patterns.request_reply import RemoteError, Requester, Responder
    from odradek.client.patterns.retry_policy import Reject, RetryPolicy
    from odradek.client.patterns.saga import Saga, SagaRunner, Step, StepContext
    from odradek.client.patterns.service import running
    from odradek.client.patterns.snapshots import MemorySnapshots, SnapshotTopic
    from odradek.client.patterns.worker.middleware import WorkMessage
    from odradek.client.patterns.worker.redriving import redrive
    from odradek.client.patterns.worker.work_queue import WorkQueue

__all__ = [
    "Aggregate",
    "Cluster",
    "ConflictError",
    "Event",
    "EventStore",
    "IdempotentHandler",
    "MemorySeenStore",
    "MemorySnapshots",
    "Participant",
    "Reaction",
    "ReadModel",
    "Reject",
    "RemoteError",
    "Requester",
    "Responder",
    "RetryPolicy",
    "Saga",
    "SagaEvent",
    "SagaRunner",
    "SnapshotTopic",
    "Step",
    "StepContext",
    "StoredEvent",
    "Subscriber",
    "TopicSeenStore",
    "WorkMessage",
    "WorkQueue",
    "emit",
    "redrive",
    "running",
]

_NAMES = {
    "choreography": "Participant Reaction SagaEvent emit",
    "event_fold": "Aggregate ConflictError Event StoredEvent",
    "event_sourcing": "EventStore",
    "idempotent": "IdempotentHandler MemorySeenStore TopicSeenStore",
    "log_access": "Cluster",
    "pubsub": "Subscriber",
    "read_model": "ReadModel",
    "request_reply": "RemoteError Requester Responder",
    "retry_policy": "Reject RetryPolicy",
    "saga": "Saga SagaRunner Step StepContext",
    "service": "running",
    "snapshots": "MemorySnapshots SnapshotTopic",
    "worker.middleware": "WorkMessage",
    "worker.redriving": "redrive",
    "worker.work_queue": "WorkQueue",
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
