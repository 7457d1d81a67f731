"""The configuration of the librdkafka clients.

Errors that belong to no operation, such as a broker being down, are not recorded: librdkafka handles them.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.jepsen.logins import WORKLOAD
from odradek.jepsen.workloads.spec import WorkerSpec

_QUICK: Final[dict[str, Any]] = {
    # Nodes return within seconds here, and the library's default waits are meant for long outages.
    "reconnect.backoff.ms": 50,
    "reconnect.backoff.max.ms": 500,
    "retry.backoff.ms": 50,
    "retry.backoff.max.ms": 500,
    "socket.connection.setup.timeout.ms": 2_000,
    "socket.timeout.ms": 5_000,
    "topic.metadata.refresh.fast.interval.ms": 100,
    "log_level": 2,
}
_SECURED: Final[dict[str, Any]] = {
    # TLS and SCRAM take six round trips. Clients that give up too early only add to the load of a busy node.
    "socket.connection.setup.timeout.ms": 6_000,
}


def common(spec: WorkerSpec) -> dict[str, Any]:
    """Return the properties that all clients of a worker share."""
    return {
        "bootstrap.servers": spec.bootstrap,
        "client.id": spec.name,
        **_QUICK,
        **(_SECURED if spec.ca else {}),
        **WORKLOAD.of_librdkafka(spec.ca),
    }


def producer(spec: WorkerSpec) -> dict[str, Any]:
    """Return the properties of an idempotent producer with acks=all.

    The delivery timeout is long because a timeout ends idempotence: librdkafka starts a new epoch and resends records
    that may have been written (see `KafkaSender`). The workers' log shows each new epoch and its cause.

    Options: "delivery_timeout_ms" (120000), and "answer_timeout_ms" (5000), the wait before a retry.
    """
    answer_ms = int(spec.options.get("answer_timeout_ms", 5_000))
    return common(spec) | {
        "acks": "all",
        "enable.idempotence": True,
        "retries": 2_147_483_647,
        "message.timeout.ms": int(spec.options.get("delivery_timeout_ms", 120_000)),
        "linger.ms": 5,
        "request.timeout.ms": answer_ms,
        "socket.timeout.ms": answer_ms,
        "debug": "eos",
        "log_level": 7,
    }


def transactional_producer(spec: WorkerSpec, transactional_id: str) -> dict[str, Any]:
    """Return a transactional producer's properties. Many faults outlast its timeout, so coordinators must abort."""
    return common(spec) | {
        "transactional.id": transactional_id,
        "transaction.timeout.ms": 8_000,
        "enable.sparse.connections": False,  # otherwise it may not reconnect to the coordinator of its group
    }


def consumer(spec: WorkerSpec, group: str) -> dict[str, Any]:
    """Return the properties of a read_committed consumer that starts at the earliest offset by default."""
    return common(spec) | {
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
        "session.timeout.ms": 6_000,
        "heartbeat.interval.ms": 1_000,
        "fetch.wait.max.ms": 200,
        "fetch.error.backoff.ms": 50,
        "queued.max.messages.kbytes": 4_096,
    }
