"""Saves and loads recorded.json, which has what the checkers need to check a history again, except the replicas."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.replicas import Replica
from odradek.jepsen.history import decode, encode
from odradek.jepsen.workloads.spec import keys_of

FILE: Final = "recorded.json"


class FinalReader(NamedTuple):
    """A process that was started to read these keys to their ends, through the API "kafka" or "grpc"."""

    process: str
    door: str  #: the API; its name in recorded.json, which `check` reads from earlier runs too
    keys: list[str]


@dataclass
class Recorded:
    """The data that a run collects for the checkers. `troubles` are the failures of the run itself.

    `in_sync` has the nodes that were in sync, by key, after the final reads; `replicas` those nodes that could be read.
    `answers_lost` are answers that producers lost on purpose; None when they had to lose none.
    `tiered` are the keys with tiered storage.
    """

    history: list[Path] = field(default_factory=list)
    topics: Mapping[str, Mapping[str, int]] = field(default_factory=dict)  # by workload
    ends: Mapping[str, int] = field(default_factory=dict)
    readers: list[FinalReader] = field(default_factory=list)
    answers_lost: int | None = None
    in_sync: Mapping[str, list[int]] = field(default_factory=dict)
    replicas: Mapping[int, Mapping[str, Replica]] = field(default_factory=dict)
    tiered: list[str] = field(default_factory=list)
    troubles: list[Anomaly] = field(default_factory=list)
    logs: Mapping[int, Path] = field(default_factory=dict)

    @property
    def keys(self) -> list[str]:
        return [key for topics in self.topics.values() for key in keys_of(topics)]

    def to_json(self, folder: Path) -> dict[str, Any]:
        """Return all fields except `replicas` and `tiered`, with paths relative to the run's folder."""
        return {
            "history": [_within(path, folder) for path in self.history],
            "topics": {name: dict(topics) for name, topics in self.topics.items()},
            "ends": dict(self.ends),
            "readers": [reader._asdict() for reader in self.readers],
            "answers_lost": self.answers_lost,
            "in_sync": {key: list(nodes) for key, nodes in self.in_sync.items()},
            "troubles": [
                {**one._asdict(), "evidence": [encode(event) for event in one.evidence]}
                for one in self.troubles
            ],
            "logs": {str(node): _within(path, folder) for node, path in self.logs.items()},
        }

    @classmethod
    def from_json(cls, told: Mapping[str, Any], folder: Path) -> Recorded:
        """Parse the result of `to_json`. Raises KeyError, TypeError or ValueError if it is malformed."""
        return cls(
            history=[folder / path for path in told["history"]],
            topics=told["topics"],
            ends=told["ends"],
            readers=[FinalReader(**reader) for reader in told["readers"]],
            answers_lost=told["answers_lost"],
            in_sync=told["in_sync"],
            troubles=[
                Anomaly(**{**one, "evidence": [decode(line) for line in one["evidence"]]})
                for one in told["troubles"]
            ],
            logs={int(node): folder / path for node, path in told["logs"].items()},
        )


def _within(path: Path, folder: Path) -> str:
    """Return the path relative to the folder if it is inside, else absolute."""
    there, root = path.absolute(), folder.absolute()
    return str(there.relative_to(root) if there.is_relative_to(root) else there)


def save(folder: Path, recorded: Recorded) -> None:
    """Write recorded.json into the run's folder."""
    (folder / FILE).write_text(json.dumps(recorded.to_json(folder), indent=1) + "\n")


def load(folder: Path) -> Recorded:
    """Read recorded.json from a run's folder, which may have moved since. The result has no replicas.

    Raises FileNotFoundError when the folder has none, ValueError when it is damaged.
    """
    text = (folder / FILE).read_text()
    try:
        return Recorded.from_json(json.loads(text), folder)
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"{folder / FILE}: {error!r}") from error
