"""The type of a row in the API table (`api/kafka/table`), and the forms in which a handler may answer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import Enum, IntEnum
from typing import Any, Final, NamedTuple

from odradek.common import slices
from odradek.common.durations import Durations
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.schema import Buffer, Message


class Owner(Enum):
    """The kind of node that has to handle the requests of an API."""

    ANY = "this node"
    CONTROLLER = "active controller"
    COORDINATOR = "coordinator"
    LEADER = "leader"
    BROKER = "broker"
    """The broker that the caller names. Each broker gives another answer."""


class Operation(IntEnum):
    """Kafka's ACL operations."""

    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


_CHANGES: Final = frozenset(
    (Operation.CREATE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.CREATE_TOKENS)
)


class Resource(IntEnum):
    """Kafka's ACL resource types."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7
    NAMED = 1
    """The request names the type."""

    def authorized_operations(self, is_asked: bool) -> int:
        """All operations on this type, as the bit field of a response. Authorization clears the denied ones."""
        return _OPERATIONS[self] if is_asked else NOT_ASKED


NOT_ASKED: Final = -(2**31)
_OPERATIONS: Final = {
    resource: sum(1 << operation for operation in operations)
    for resource, operations in {
        Resource.TOPIC: (3, 4, 5, 6, 7, 8, 10, 11),
        Resource.GROUP: (3, 6, 8, 10, 11),
        Resource.CLUSTER: (5, 7, 8, 9, 10, 11, 12),
    }.items()
}


class Api(NamedTuple):
    """One row of the API table: a Kafka API with its versions, handler, owner and permission."""

    key: ApiKey
    min_version: int
    max_version: int
    handler: Callable[[Any, RequestContext, Any, int], Any]
    """`handler(node, context, request, version)` returns an `Answer`, or is a generator of steps that does.
    The controller's handlers are coroutines."""
    owner: Owner
    resource: Resource | None = None
    operation: Operation | None = None
    """The permission that the request needs. `security/authorization/rules` says where it names its resources."""
    owner_key: Callable[[Any], Any] | None = None
    """For a coordinator or a leader: the function of `owner_keys` that reads its key from a request."""
    once: bool = False
    """The request is not sent again when its outcome is unknown: a second DeleteTopics could delete a new topic."""
    own_version: int | None = None
    """The version of this node's own requests, if that is not the newest."""
    fast_path: Callable[[Any, Any], Any] | None = None
    """`fast_path(node, route)` makes a function that serves common frames without the router (`api/kafka/replies`)."""
    precheck: Callable[[Any, RequestContext, Any], Any] | None = None
    """`await precheck(node, context, request)` runs on the node that the client asked, and on the one that it meant
    (`received_by`). It returns a refusal or None."""

    @property
    def is_inter_broker(self) -> bool:
        """Whether only other nodes may send this API. Such an API is not advertised."""
        return self.operation is Operation.CLUSTER_ACTION

    @property
    def is_change(self) -> bool:
        """Whether the audit log counts this API as an administrative change."""
        return self.operation in _CHANGES or (self.operation is None and self.owner is Owner.CONTROLLER)


class Route(NamedTuple):
    """An API as a Kafka connection calls it: `call(context, request, version)` returns an `Answer`."""

    api: Api
    call: Callable[[RequestContext, Any, int], Any]
    durations: Durations
    fast_path: Callable[[Any], Any] | None = None
    """`odradek.testing` drops the fast path when it replaces `call`, because it would bypass injected faults."""


class CloseConnection(Exception):
    """A handler's answer that closes the connection without a response, as for a failed Produce with acks=0."""


class EncodedResponse(NamedTuple):
    """A response as the active controller has encoded it, from its header on."""

    data: Buffer


Outcome = Message | CloseConnection | EncodedResponse | None
"""What a request ends in; None is no response at all (acks=0)."""

Answer = Message | Deferred[Outcome] | Awaitable[Outcome]
"""A response at once, an outcome later without a task, or a coroutine."""


async def settled(answer: Answer) -> Any:
    """Wait for the outcome of an answer of any form. A caller that is cancelled abandons a parked request."""
    if answer is None or isinstance(answer, (Message, CloseConnection)):
        return answer
    if not isinstance(answer, Deferred):
        return await answer
    try:
        return await answer.wait()
    finally:
        answer.abandon()


def answer_of(steps: slices.Steps[Any]) -> Any:
    """The `Answer` that long work returns: at once if the work needs no pause."""
    work = slices.run(steps)
    return work.result() if work.done() else _after(work)


async def _after(work: Awaitable[Answer]) -> Any:
    return await settled(await work)
