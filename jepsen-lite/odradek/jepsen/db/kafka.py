"""Apache Kafka as the cluster under test, in KRaft mode.

Its flush settings keep their defaults, so it never syncs before it acknowledges.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.jepsen.db.kafka_jars import kafka_classpath
from odradek.jepsen.db.odradek import KAFKA_PORTS, common_properties
from odradek.jepsen.db.roles import Roles

CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
#: The garbage collector that Kafka's own scripts choose.
_FLAGS = [
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
]
_INTERNAL_TOPICS = {
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "share.coordinator.state.topic.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
    "share.coordinator.state.topic.min.isr": 2,
}
#: Fifty partitions of each internal topic would not fit a small image: their indexes are allocated ahead.
_SMALL = {"offsets.topic.num.partitions": "4", "transaction.state.log.num.partitions": "4"}


#: JVM flags for a tool that runs for a second, where optimised compilation does not pay.
_SHORT_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m"]


class Kafka:
    """The `Flavour` for Apache Kafka. It needs Java, and the jars or Maven (`kafka_jars.missing_toolchain`)."""

    name = "kafka"
    ports: Mapping[str, int] = KAFKA_PORTS

    def __init__(self, heap: str = "400m", class_path: str | None = None) -> None:
        """Fetch the jars unless they are cached or `class_path` is given. Raises JarsMissing."""
        self._heap = heap
        self._class_path = kafka_classpath() if class_path is None else class_path

    def properties(self, node: int, addresses: Mapping[int, str], roles: Roles, data: Path) -> dict[str, str]:
        most = len(roles.brokers)
        internal = {name: str(min(value, most)) for name, value in _INTERNAL_TOPICS.items()}
        return common_properties(node, addresses, roles, data) | internal | _SMALL

    def command(self, config: Path, data: Path) -> Sequence[str]:
        """Return the server's command line. For an empty data folder, a shell formats it and then execs the server."""
        heap = [f"-Xmx{self._heap}", f"-Xms{self._heap}"]
        server = ["java", *heap, *_FLAGS, "-cp", self._class_path, "kafka.Kafka", str(config)]
        if (data / "meta.properties").exists():
            return server
        tool = [
            "kafka.tools.StorageTool",
            "format",
            "--ignore-formatted",
            "-t",
            CLUSTER_ID,
            "-c",
            str(config),
        ]
        formatting = ["java", *_SHORT_FLAGS, "-cp", self._class_path, *tool]
        return ["sh", "-c", f"{shlex.join(formatting)} && exec {shlex.join(server)}"]
