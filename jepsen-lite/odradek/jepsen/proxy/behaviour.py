"""The settings of a proxied link, which are sent to the proxy as JSON.

Units: milliseconds and bytes; chances are between 0 and 1 and are drawn once for every piece or request.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any


@dataclass(frozen=True, slots=True)
class Pace:
    """The network conditions of one direction. They can be combined, and keep bytes in order as TCP does."""

    #: Every piece arrives later by delay_ms, give or take jitter_ms.
    delay_ms: float = 0.0
    jitter_ms: float = 0.0
    #: The chance that a piece, and with it all behind it, waits for up to stall_ms more.
    stall: float = 0.0
    stall_ms: float = 0.0
    #: The share of lost segments. Above TCP a loss shows as a wait of a round trip or a retransmission timeout.
    loss: float = 0.0
    #: The bandwidth, or 0 for no limit.
    bytes_per_s: int = 0
    #: Data is delivered in pieces of this size (0: unsplit), dribble_ms apart.
    dribble_bytes: int = 0
    dribble_ms: float = 0.0
    #: The chance that a piece is cut somewhere in its middle and the connection reset.
    reset: float = 0.0
    #: Half-open: all data is dropped silently, and so is the end of the connection.
    swallow: bool = False


@dataclass(frozen=True, slots=True)
class Hold:
    """A rule that delays requests of one API. They are delivered even if the client has disconnected by then."""

    api_key: int
    low_ms: float = 1_000.0
    high_ms: float = 30_000.0
    #: How many requests are held while the behaviour lasts, and the chance for each candidate.
    requests: int = 1
    chance: float = 1.0
    #: Reset the client's side at once, so that it retries while the first request is still held. This applies only if
    #: the broker can tell the two apart (`requests.may_come_late`).
    cut_client: bool = False


@dataclass(frozen=True, slots=True)
class Replay:
    """A rule that delivers Produce requests of idempotent producers again later, on a new connection."""

    chance: float = 0.05
    low_ms: float = 0.0
    high_ms: float = 2_000.0


@dataclass(frozen=True, slots=True)
class Behaviour:
    """All settings of one link. `up` is the direction from the dialler to the target.

    The fields after `down` parse Kafka's frames, so a link that uses them must not carry gRPC or TLS.
    """

    up: Pace = Pace()
    down: Pace = Pace()
    holds: tuple[Hold, ...] = ()
    #: Reset the connection in place of every n-th Produce response, once the broker has sent it. 0 drops none.
    drop_every: int = 0
    replay: Replay | None = None
    #: Split the stream into frames even if no rule needs it, so that pieces are whole requests and are counted.
    frames: bool = False
    seed: int = 0

    def __post_init__(self) -> None:
        assert self.drop_every == 0 or self.drop_every >= 2, "when no answer passes, no producer gets on"

    @property
    def framed(self) -> bool:
        """Whether the bytes must be split into Kafka's frames."""
        return self.frames or bool(self.holds) or self.drop_every > 0 or self.replay is not None

    def over(self, below: Behaviour) -> Behaviour:
        """Return this behaviour with its unset fields taken from `below`. The seed stays."""
        return replace(
            self,
            up=below.up if self.up == Pace() else self.up,
            down=below.down if self.down == Pace() else self.down,
            holds=self.holds or below.holds,
            drop_every=self.drop_every or below.drop_every,
            replay=self.replay or below.replay,
            frames=self.frames or below.frames,
        )


def to_json(behaviour: Behaviour) -> dict[str, Any]:
    return asdict(behaviour)


def from_json(fields: Mapping[str, Any]) -> Behaviour:
    """Build a behaviour from the result of `to_json`. Raises TypeError for an unknown field."""
    made = dict(fields)
    for name, shape in (("up", Pace), ("down", Pace), ("replay", Replay)):
        if made.get(name) is not None:
            made[name] = shape(**made[name])
    made["holds"] = tuple(Hold(**hold) for hold in made.get("holds", ()))
    return Behaviour(**made)


def same(pace: Pace, seed: int = 0) -> Behaviour:
    """Return a behaviour with the same pace in both directions."""
    return Behaviour(up=pace, down=pace, seed=seed)
