"""Nodes with tiered storage, in a folder or in MinIO."""

import contextlib
import glob
import os
import shutil
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from unittest.mock import patch

from tests.bench import kafka_load
from tests.bench.definitions import KAFKA, ODRADEK
from tests.bench.stage import PATIENCE_S, Stage
from tests.bench.tiers.slow_link import SlowLink
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.minio import s3_server
from tests.support.processes.servers import HOST, ApacheKafka, quiet_ports
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import tiered_storage_properties

MIB = 1 << 20
SEGMENT_BYTES = 64 * MIB
_TOPIC_RESOURCE = 2
_PROPERTIES = (
    kafka_load.BULK_PROPERTIES | kafka_load.PROMPT_GROUPS | {"log.retention.check.interval.ms": "1000"}
)
_OF_KAFKA = {"remote.log.manager.task.interval.ms": "100"}
"""Odradek notices a closed segment at once. With a longer interval, Kafka would do so after the writes."""


class TieredStage(Stage):
    """One node, and the folder that has its objects. With MinIO, it has a `link` to that, and two more ports."""

    def __init__(self, cluster: Cluster, scale: float, store: Path, link: SlowLink | None = None) -> None:
        super().__init__(cluster, scale)
        self.store = store
        self.link = link
        self.grpc_port = self.http_port = 0

    def segment_bytes(self, full_bytes: int = SEGMENT_BYTES) -> int:
        """A size of segments at this scale. Kafka allows none below 1 MiB."""
        return max(MIB, self.scaled(full_bytes))

    def stored_bytes(self) -> int:
        size = 0
        for folder, _, names in os.walk(self.store):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    size += os.stat(f"{folder}/{name}").st_size
        return size

    def offload(self, topic: str, partitions: int, active_bytes: int) -> None:
        """Returns when the local disk has only the active segment of each partition, which has `active_bytes`.

        The retention is set only now. During the writes it would close segments at chance sizes."""
        configs = [{"name": "local.retention.bytes", "value": str(active_bytes)}]
        resource = {"resource_type": _TOPIC_RESOURCE, "resource_name": topic, "configs": configs}
        self.ask("INCREMENTAL_ALTER_CONFIGS", resources=[resource])

        def is_offloaded() -> bool:
            return len(glob.glob(f"*/data/{topic}-*/*.log", root_dir=self.cluster.folder)) == partitions

        wait_until(is_offloaded, PATIENCE_S, lambda: f"the upload of {topic}\n{self.cluster.log_tails()}")


def new_node(folder: Path, url: str, settings: Mapping[str, str]) -> Cluster:
    own = {"odradek.remote.storage.url": url, "odradek.remote.storage.delete.delay.ms": "0"}
    return Cluster(OdradekFromFile(), folder, 1, _PROPERTIES | own | dict(settings))


def _new_kafka(folder: Path, store: Path) -> Cluster:
    return Cluster(ApacheKafka("1g"), folder, 1, tiered_storage_properties(store) | _PROPERTIES | _OF_KAFKA)


@contextlib.contextmanager
def _emptied(folder: Path) -> Iterator[None]:
    shutil.rmtree(folder, ignore_errors=True)
    try:
        yield
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def on_folders(
    folder: Path, columns: Collection[str], settings: Mapping[str, str], scale: float
) -> Iterator[dict[str, TieredStage]]:
    """The stages by column. Each has its store on the same disk as its log."""
    with _emptied(folder), contextlib.ExitStack() as held:
        stages = {}
        for column in columns:
            own = folder / column
            store = own / "store"
            store.mkdir(parents=True)
            cluster = _new_kafka(own, store) if column == KAFKA else new_node(own, str(store), settings)
            held.enter_context(cluster).start()
            stages[column] = TieredStage(cluster, scale, store)
        yield stages


@contextlib.contextmanager
def on_minio(folder: Path, settings: Mapping[str, str], scale: float) -> Iterator[dict[str, TieredStage]]:
    """Odradek's stage, by its column."""
    with _emptied(folder), s3_server(folder / "minio") as variables:
        minio_port = int(variables["AWS_ENDPOINT_URL"].rpartition(":")[2])
        grpc_port, http_port = quiet_ports(2)
        listeners = {
            "odradek.grpc.listener": f"{HOST}:{grpc_port}",
            "odradek.http.listener": f"{HOST}:{http_port}",
        }
        with (
            SlowLink(minio_port) as link,
            new_node(folder, "s3://backups/tiers", listeners | dict(settings)) as cluster,
            patch.dict(os.environ, variables, AWS_ENDPOINT_URL=f"http://{HOST}:{link.port}"),
        ):
            cluster.start()
            stage = TieredStage(cluster, scale, folder / "minio" / "backups", link)
            stage.grpc_port = grpc_port
            stage.http_port = http_port
            yield {ODRADEK: stage}
