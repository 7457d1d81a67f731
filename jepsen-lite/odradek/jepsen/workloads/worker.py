"""The entry point of a worker process, which runs the role in its spec until it is told to stop.

    python -m odradek.jepsen.workloads.worker --spec FILE_OR_JSON

It stops on SIGTERM, on SIGINT, or when its standard input ends, so that it cannot outlive the run. That input must be a
pipe. Operations in flight get 10 s, and then stay open in the history. The exit status is 0, the role's result (1 if
final reads are incomplete), or 2 for an invalid spec.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
import threading
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from types import FrameType
from typing import Final

from odradek.jepsen.history import Writer
from odradek.jepsen.workloads.spec import WorkerSpec

#: The module of each role. It is imported on demand, so that a worker loads only the library of its own API.
_ROLES: Final = {
    "kafka-send": "kafka_sender",
    "kafka-txn-send": "kafka_transactor",
    "kafka-compacted": "kafka_compacted",
    "kafka-read": "kafka_reader",
    "kafka-tail": "kafka_reader",
    "kafka-watermarks": "kafka_watermarks",
    "kafka-final": "kafka_final",
    "kafka-member": "kafka_member",
    "kafka-streams": "kafka_streams",
    "kafka-committed": "kafka_committed",
    "kafka-admin": "kafka_admin",
    "grpc-named-send": "grpc_named_sender",
    "grpc-member": "grpc_member",
    "grpc-send": "grpc_sender",
    "grpc-read": "grpc_reader",
    "grpc-tail": "grpc_reader",
    "grpc-final": "grpc_final",
    "access": "access",
    **{f"kafka-share-{part}": "kafka_share" for part in ("setup", "send", "member", "admin", "final")},
    **{f"amqp-{part}": "amqp" for part in ("setup", "send", "consume", "final")},
    **{f"sqs-{part}": "sqs" for part in ("setup", "send", "consume", "final")},
}


def load(text: str) -> WorkerSpec:
    """Load a spec from JSON text, or from the file of that name. Raises OSError, ValueError and TypeError."""
    return WorkerSpec.from_json(text if text.lstrip().startswith("{") else Path(text).read_text())


def executor(role: str) -> Callable[[WorkerSpec, Writer, threading.Event], int | None]:
    """Import and return the function that runs a role. Raises ValueError, listing the valid roles."""
    if role not in _ROLES:
        raise ValueError(f"no role {role!r}: there are {', '.join(_ROLES)}")
    module = import_module(f"odradek.jepsen.workloads.{_ROLES[role]}")
    run: Callable[[WorkerSpec, Writer, threading.Event], int | None] = module.run
    return run


def _stop_at_the_end_of_input(stopping: threading.Event) -> None:
    while os.read(0, 4096):
        pass
    stopping.set()


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="odradek.jepsen.workloads.worker")
    parser.add_argument("--spec", required=True, help="JSON, or a file that holds it")
    try:
        spec = load(parser.parse_args(arguments).spec)
        run = executor(spec.role)
    except (OSError, ValueError, TypeError) as error:
        sys.stderr.write(f"{error}\n")
        return 2
    stopping = threading.Event()

    def stop(number: int, frame: FrameType | None) -> None:
        stopping.set()

    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, stop)
    threading.Thread(target=_stop_at_the_end_of_input, args=[stopping], daemon=True).start()
    writer = Writer(Path(spec.history))
    status = run(spec, writer, stopping) or 0
    writer.close()
    return status


if __name__ == "__main__":
    # Hundreds of client threads reconnect while nodes are down, and would leave a starting node a sixth of a core.
    os.nice(19)
    status = main()
    sys.stderr.flush()
    # Clients of a broken cluster may take long to be destroyed; the history is complete.
    os._exit(status)
