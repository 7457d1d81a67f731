"""Defines what a coordinator's state machine receives with a command, and what it returns.

A request that has to wait, such as a JoinGroup during a rebalance, is identified by a token, which the state machine
keeps. The later command or timer that ends the wait returns the response with that token.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, Generic, NamedTuple, TypeVar

from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.schema import Message

R_co = TypeVar("R_co", covariant=True)

Token = int
"""Identifies a request to a shard that still needs its response. Each is answered exactly once."""


class MachineContext(NamedTuple):
    """The clocks and the metadata that a state machine is given. Timers use the monotonic clock, records wall time."""

    monotonic_ms: int
    wall_ms: int
    image: MetadataImage
    """The metadata. It is empty until a starting node has caught up with the log, and a shard may lead before that."""
    deleted_topics: Mapping[bytes, str] = MappingProxyType({})
    """The recently deleted topics, as names by id. A topic that is merely missing in `image` may instead be newer than
    that image. Unlike `image`, this map also shows deletions that happen while a command yields to the event loop."""
    paused_ms: int = 0
    """How far `monotonic_ms` is behind the event loop's clock, because it leaves out the pauses of this node."""


class TokenReply(NamedTuple):
    """The response to the request that `token` identifies."""

    token: Token
    value: object


class Result(Generic[R_co]):
    """The records and responses that one command produces, like Kafka's `CoordinatorResult`. R_co is the response type.

    The runtime proposes `records`, waits until they are committed and applied, passes each value of `then` to the
    machine's `on_committed`, and sends `replies`. Without records, all of this happens at once.
    """

    __slots__ = ("is_frozen", "is_small", "records", "replies", "then")

    def __init__(self) -> None:
        self.records: list[Message] = []
        self.replies: list[TokenReply] = []
        self.then: list[object] = []
        self.is_frozen = False
        """Whether `records` are the machine's own and never change, so that the leader can apply these objects."""
        self.is_small = False
        """Whether `records` are known to be so few that they can be encoded without a yield to the event loop."""

    def reply(self, token: Token, value: object) -> None:
        self.replies.append(tuple.__new__(TokenReply, (token, value)))  # twice as fast as the constructor


NOTHING: Final[Result[None]] = Result()
"""The result without records and responses, for code that runs for each commit. Callers must not add to it."""
