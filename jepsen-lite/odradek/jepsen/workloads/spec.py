"""Defines the workloads: their topics, and the spec of each of their workers.

A spec is all that a worker knows. Process names and record values are unique in a run, across all incarnations.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from odradek.jepsen.checkers.amqp import QUEUES
from odradek.jepsen.checkers.sqs import messages as sqs
from odradek.proto.aws.names import queue_key

VALUES_OF_A_WORKER: Final = 10**12
VALUES_OF_AN_INCARNATION: Final = 10**9
"""A value is number * 10**12 + incarnation * 10**9 + counter, which is easy to read and fits in 63 bits."""
_LAST_WORKER: Final = 999

TRANSACTIONS: Final = "transactions"
_TRANSACTIONAL_IDS: Final = {"first": 1, "second": 1, "shared": 2}
"""The number of workers that use each transactional id. Each id is also the name of a group."""

ACCESS: Final = "access"
"""The workload that every secured run has, and no other run."""

COMPACTION: Final = "compaction"
COMPACTED_TOPICS: Final = {"c0": 2}
"""The compacted topics. `topics_for` omits them: their records are not those of `payload`, and replicas differ."""
COMPACTED_CONFIGS: Final = {
    "cleanup.policy": "compact",
    "segment.ms": "2000",
    "min.cleanable.dirty.ratio": "0.01",
}

TIERED_TOPICS: Final = frozenset({"q3", "i2", "g1", "t1"})
"""The topics that `--tiers` gives tiered storage: one for each of four workloads."""
TIERED_CONFIGS: Final = {"remote.storage.enable": "true", "segment.ms": "2000", "local.retention.ms": "5000"}
"""A follower that is away for a short fault finds its end in the leader's log, and after a long one starts over."""

SHARE: Final = "share"
SHARE_TOPICS: Final = {"jobs": 2, "brief": 1, "plain": 1}
"""The topics of `share.plan`, which `topics_for` omits too."""

AMQP: Final = "amqp"
AMQP_TOPICS: Final = {f"amqp.{queue}": 1 for queue in QUEUES}
"""The topics in which a node keeps the queues of `amqp`. Each has a share group of the same name."""
AMQP_EXCHANGE: Final = "work"
GUARDED_QUEUE: Final = "guarded"
"""The empty queue that `access` tries at the AMQP listeners."""

SQS: Final = "sqs"
SQS_TOPICS: Final = {queue_key(queue): 1 for queue in sqs.QUEUES}
"""The topics in which a node keeps the queues of `sqs`."""


@dataclass(frozen=True, slots=True)
class WorkerSpec:
    """The configuration of one worker process. `process` is its first name, and `number` is unique in the run.

    `topics` maps names to numbers of partitions; `history` is a file of this incarnation alone; `rate` is the
    target in operations a second over all its Jepsen processes. `options` by role, all with defaults. `ca` is the
    file with the certificate of a secured cluster, and empty for an open one.
    """

    workload: str
    role: str
    process: str
    number: int
    seed: int
    bootstrap: str
    grpc: str
    topics: Mapping[str, int]
    history: str
    rate: float
    incarnation: int = 0
    options: Mapping[str, Any] = field(default_factory=dict)
    ca: str = ""

    @property
    def name(self) -> str:
        """The process name of this incarnation: "kafka-send-3", then "kafka-send-3.1"."""
        return self.process if self.incarnation == 0 else f"{self.process}.{self.incarnation}"

    @property
    def api(self) -> str:
        """The worker's API, kafka, grpc, amqp or sqs: the first part of its role."""
        return self.role.partition("-")[0]

    @property
    def keys(self) -> list[str]:
        return keys_of(self.topics)

    @property
    def hosts(self) -> list[str]:
        """The address of each node in `bootstrap`, which has one entry for each of its processes."""
        return list(dict.fromkeys(address.rpartition(":")[0] for address in self.bootstrap.split(",")))

    @property
    def first_value(self) -> int:
        """The value of the first record that this incarnation sends. Later ones count up from it."""
        return self.number * VALUES_OF_A_WORKER + self.incarnation * VALUES_OF_AN_INCARNATION

    def again(self) -> WorkerSpec:
        """Return the spec of the next incarnation, which has its own name, values and history file."""
        folder = Path(self.history).parent
        later = self.incarnation + 1
        return replace(self, incarnation=later, history=str(folder / f"{self.process}.{later}.jsonl"))

    def to_json(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def from_json(cls, text: str) -> WorkerSpec:
        """Parse the result of `to_json`. Raises ValueError, or TypeError for missing or unknown fields."""
        return cls(**json.loads(text))


def keys_of(topics: Mapping[str, int]) -> list[str]:
    """Return the "topic/partition" of each partition of the topics."""
    return [f"{topic}/{partition}" for topic, count in topics.items() for partition in range(count)]


def split_key(key: str) -> tuple[str, int]:
    topic, _, partition = key.rpartition("/")
    return topic, int(partition)


class UnknownWorkload(ValueError):
    """No workload has that name; the message lists the valid ones."""


@dataclass(frozen=True, slots=True)
class _Place:
    """The settings that all workers of a workload share."""

    workload: str
    bootstrap: str
    grpc: str
    topics: Mapping[str, int]
    seed: int
    folder: Path
    options: Mapping[str, Any]

    def worker(
        self, role: str, count: int, rate: float = 10.0, **options: Any
    ) -> list[tuple[str, float, Any]]:
        return [(role, rate, options)] * count


_Lines = list[tuple[str, float, Any]]


def _queue(place: _Place) -> _Lines:
    """Define senders and readers of both APIs, on the same keys. A tail reads all keys with one consumer."""
    rate = float(place.options.get("rate", 1_400))
    share = rate / 3 if place.grpc else rate / 2
    lines = place.worker("kafka-send", 2, share)
    lines += place.worker("kafka-read", 1, 12, mode="assign")
    lines += place.worker("kafka-read", 1, 8, mode="subscribe", group="queue")
    if place.grpc:
        lines += place.worker("grpc-send", 1, share)
        lines += place.worker("grpc-read", 1, 8, mode="assign")
        lines += place.worker("grpc-read", 1, 5, mode="subscribe", group="queue")
    lines += place.worker("kafka-watermarks", 1, 8)
    lines += place.worker("kafka-tail", 1, 2)
    if place.grpc:
        lines += place.worker("grpc-tail", 1, 2)
    return lines


def _idempotent(place: _Place) -> _Lines:
    """Define senders that retry far sooner than necessary, and the readers that the checkers need."""
    rate = float(place.options.get("rate", 1_000))
    named = min(60.0, rate / 2) if place.grpc else 0.0
    share = (rate - named) / 3
    lines: _Lines = []
    for timeout_ms in (150, 400, 1_000):
        lines += place.worker("kafka-send", 1, share, answer_timeout_ms=timeout_ms)
    if place.grpc:
        lines += place.worker("grpc-named-send", 1, named, answer_timeout_ms=300)
    return lines + place.worker("kafka-read", 1, 8, mode="assign") + place.worker("kafka-watermarks", 1, 8)


def _groups(place: _Place) -> _Lines:
    """Define four groups whose members come and go: eager (with both APIs), cooperative, migrating, and streams."""
    rate = float(place.options.get("rate", 600))
    lines = place.worker("kafka-send", 1, rate)
    lines += place.worker("kafka-member", 3, 6, group="eager", style="eager")
    lines += place.worker("kafka-member", 3, 6, group="cooperative", style="cooperative")
    if place.grpc:
        lines += place.worker("grpc-member", 1, 6, group="eager")
    lines += place.worker("kafka-committed", 1, 6, groups=["eager", "cooperative", "migrating"])
    lines += place.worker("kafka-watermarks", 1, 6)
    lines += place.worker("kafka-member", 3, 6, group="migrating", migrate_s=15)
    return lines + place.worker("kafka-streams", 1, group="streams")


def _transactions(place: _Place) -> _Lines:
    """Define transactors that read and append to the same keys. Workers with the same id fence each other."""
    share = float(place.options.get("rate", 600)) / len(_TRANSACTIONAL_IDS)
    lines: _Lines = []
    for name, count in _TRANSACTIONAL_IDS.items():
        lines += place.worker("kafka-txn-send", count, share, transactional_id=name)
    lines += place.worker("kafka-read", 1, 8, mode="assign")
    lines += place.worker("kafka-committed", 1, 4, groups=list(_TRANSACTIONAL_IDS))
    return lines + place.worker("kafka-watermarks", 1, 6)


def _compaction(place: _Place) -> _Lines:
    """Define one client that writes and scans."""
    return place.worker("kafka-compacted", 1, 2)


def _share(place: _Place) -> _Lines:
    """Define two publishers, the members of two share groups, and an operator who redrives."""
    lines = place.worker("kafka-share-send", 1, 12, plan=place.seed)
    lines += place.worker("kafka-share-send", 1, 4, plan=place.seed, transactional_id="publisher")
    lines += place.worker("kafka-share-member", 1, plan=place.seed, group="workers", threads=4)
    lines += place.worker("kafka-share-member", 1, plan=place.seed, group="audit", threads=2)
    return lines + place.worker("kafka-share-admin", 1, plan=place.seed)


def _amqp(place: _Place) -> _Lines:
    """Define publishers and consumers. They get a twentieth of the run's rate, since pika is slow."""
    rate = max(20.0, float(place.options.get("rate", 1_000)) / 20)
    return place.worker("amqp-send", 2, rate / 2) + place.worker("amqp-consume", 3)


def _sqs(place: _Place) -> _Lines:
    """Define senders and consumers. Their rate is low and fixed, since boto3 is slow."""
    return place.worker("sqs-send", 2, 10.0) + place.worker("sqs-consume", 2)


def _metadata(place: _Place) -> _Lines:
    """Define clients that create, delete, change and describe a few topics at random nodes."""
    return place.worker("kafka-admin", 3, float(place.options.get("rate", 12)) / 3)


def _access(place: _Place) -> _Lines:
    """Define a sender that may write to the topic, and the attempts of other users at every listener."""
    lines = place.worker("kafka-send", 1, float(place.options.get("rate", 100)))
    return lines + place.worker("access", 1, 1, listeners=place.options.get("listeners", []))


_WORKLOADS: Final[dict[str, Callable[[_Place], _Lines]]] = {
    "queue": _queue,
    "idempotent": _idempotent,
    "groups": _groups,
    TRANSACTIONS: _transactions,
    COMPACTION: _compaction,
    SHARE: _share,
    AMQP: _amqp,
    SQS: _sqs,
    "metadata": _metadata,
    ACCESS: _access,
}
_TOPICS: Final[dict[str, dict[str, int]]] = {
    "queue": {"q0": 2, "q1": 2, "q2": 2, "q3": 2},
    "idempotent": {"i0": 2, "i1": 2, "i2": 2},
    "groups": {"g0": 4, "g1": 2},
    TRANSACTIONS: {"t0": 3, "t1": 2},
    COMPACTION: {},
    SHARE: {},
    AMQP: {},
    SQS: {},
    "metadata": {},  # its clients create their own
    ACCESS: {"a0": 3},
}


def workloads() -> list[str]:
    return list(_WORKLOADS)


def topics_for(workload: str) -> dict[str, int]:
    """Return the partition count of each topic that must exist before the workload starts. Raises UnknownWorkload."""
    if workload not in _TOPICS:
        raise UnknownWorkload(f"unknown workload {workload!r}; workloads: {', '.join(_WORKLOADS)}")
    return dict(_TOPICS[workload])


def workers_for(
    workload: str,
    bootstrap: str,
    grpc: str,
    topics: Mapping[str, int],
    seed: int,
    folder: Path,
    options: Mapping[str, Any] | None = None,
) -> list[WorkerSpec]:
    """Return the workers of the main phase, omitting the gRPC ones if `grpc` is empty. Raises UnknownWorkload.

    `options`: "rate", records a second over all senders; "listeners", those that `access` tries.
    """
    topics_for(workload)
    own_topics = {COMPACTION: COMPACTED_TOPICS, SHARE: SHARE_TOPICS, AMQP: AMQP_TOPICS, SQS: SQS_TOPICS}
    topics = own_topics.get(workload, topics)
    place = _Place(workload, bootstrap, grpc, topics, seed, folder, options or {})
    specs: list[WorkerSpec] = []
    for number, (role, rate, own) in enumerate(_WORKLOADS[workload](place)):
        specs.append(_spec(place, role, number, rate, own))
    return specs


def final_workers(
    workload: str,
    bootstrap: str,
    grpc: str,
    topics: Mapping[str, int],
    folder: Path,
    until: Mapping[str, int],
    limit_s: float = 200.0,
) -> list[WorkerSpec]:
    """Return a final reader for each API, which reads each key from its start up to `until` (exclusive).

    Only librdkafka tells when it has passed the markers at the end of a partition, so it alone reads transactions.
    """
    place = _Place(workload, bootstrap, grpc, topics, 0, folder, {})
    groups = list(_TRANSACTIONAL_IDS) if workload == TRANSACTIONS else []
    roles = ["kafka-final", "grpc-final"] if grpc and not groups else ["kafka-final"]
    own = {"until": dict(until), "limit_s": limit_s, "groups": groups}
    return [_spec(place, role, number, 50.0, own) for number, role in enumerate(roles)]


def share_worker(part: str, bootstrap: str, seed: int, folder: Path, limit_s: float) -> WorkerSpec:
    """Return the worker that runs before ("setup") or after ("final") the others of `share`, and ends by itself."""
    place = _Place(SHARE, bootstrap, "", SHARE_TOPICS, seed, folder, {})
    return _spec(place, f"kafka-share-{part}", _LAST_WORKER, 1.0, {"plan": seed, "limit_s": limit_s})


def amqp_worker(part: str, bootstrap: str, seed: int, folder: Path, limit_s: float) -> WorkerSpec:
    """Return the worker that runs before ("setup") or after ("final") the others of `amqp`, and ends by itself."""
    place = _Place(AMQP, bootstrap, "", AMQP_TOPICS, seed, folder, {})
    return _spec(place, f"amqp-{part}", _LAST_WORKER, 1.0, {"limit_s": limit_s})


def sqs_worker(part: str, bootstrap: str, seed: int, folder: Path, limit_s: float) -> WorkerSpec:
    """Return the worker that runs before ("setup") or after ("final") the others of `sqs`, and ends by itself."""
    place = _Place(SQS, bootstrap, "", SQS_TOPICS, seed, folder, {})
    return _spec(place, f"sqs-{part}", _LAST_WORKER, 1.0, {"limit_s": limit_s})


def _spec(place: _Place, role: str, number: int, rate: float, options: Mapping[str, Any]) -> WorkerSpec:
    process = f"{role}-{number}"
    return WorkerSpec(
        workload=place.workload,
        role=role,
        process=process,
        number=number,
        seed=place.seed * 1_000 + number,
        bootstrap=place.bootstrap,
        grpc=place.grpc,
        topics=dict(place.topics),
        history=str(place.folder / f"{process}.jsonl"),
        rate=rate,
        options=dict(options),
    )
