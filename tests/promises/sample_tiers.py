"""The data of `stored/tiered-23.tar.xz`: how it is written, and what must come back.

It is apart from `sample_data`, because a node with a tiered topic starts only with the same URL. So the URL names a
bucket, and the archive's folder `store` stands in for it. `python -m tests.promises.sample_tiers` writes the archive,
which must not be done after release 0.6.0.
"""

import shutil
import tarfile
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from tests.promises.sample_data import FOLDER
from tests.support.waiting import wait_until

from odradek.client import Position, TopicPartition
from odradek.common.object_store.folder import Folder
from odradek.testing import BrokerThread

EVENTS = TopicPartition("events", 0)
TIERED = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": 200,
    "local.retention.bytes": 0,
    "retention.ms": -1,
}
FIRST_MS = 1_700_000_000_000
NEVER_DELETING = {"odradek.remote.storage.delete.delay.ms": 2**50}


@contextmanager
def tiered_broker(folder, form, settings=NEVER_DELETING):
    settings = {
        "odradek.remote.storage.url": "s3://sample",
        "log.retention.check.interval.ms": 100,
        **settings,
    }
    with (
        patch("odradek.node.tiers.threaded_store.open_store", lambda *_: Folder(folder / "store")),
        BrokerThread(settings=settings, data=folder / form, grpc=True) as broker,
    ):
        yield broker


def _node(broker):
    return broker.broker._server._node


def _local_start(broker, topic):
    return _node(broker).replicas.find_log(topic, 0).log_start_offset


def fill(broker):
    """Store objects with an aborted transaction, a first offset inside one, and the dropped ones of a deleted topic."""
    for topic in "events", "deleted":
        broker.create_topic(topic, 1, configs=TIERED)
    with broker.producer() as producer:
        for number, value in enumerate((b"trimmed", b"trimmed", b"trimmed", b"first", b"second")):
            producer.publish("events", value, timestamp_ms=FIRST_MS + number)
    with broker.producer(transactional_id="shop") as producer:
        for value in b"aborted", b"committed":
            with suppress(InterruptedError), producer.transaction():
                producer.publish("events", value)
                if value == b"aborted":
                    raise InterruptedError
    with broker.producer() as producer, broker.admin() as admin:
        for topic in "events", "deleted", "deleted":
            producer.publish(topic, b"last".ljust(120))
        wait_until(lambda: _local_start(broker, "events") == 9, 30, "the uploads")
        wait_until(lambda: _local_start(broker, "deleted") == 1, 30, "the uploads")
        admin.delete_records({EVENTS: 3})
        admin.delete_topic("deleted")


def check(broker):
    values = [one.value.strip() for one in broker.records("events", committed=True)]
    assert values == [b"first", b"second", b"committed", b"last"]
    assert _local_start(broker, "events") >= 9, "the values come from the store"
    with broker.admin() as admin:
        assert admin.list_offsets({EVENTS: Position.earliest()}) == {EVENTS: 3}
        assert admin.list_offsets({EVENTS: Position.at_time(FIRST_MS + 4)}) == {EVENTS: 4}


def store(folder):
    """Store the data twice: as a kill leaves it, and after a Raft snapshot and a stop."""
    with tiered_broker(folder, "stopped") as broker:
        fill(broker)
        check(broker)
        groups = _node(broker).quorum.groups

        async def copy_and_take_snapshots():
            shutil.copytree(folder / "stopped", folder / "killed")
            for group in groups:
                group.take_snapshot()

        broker.run(copy_and_take_snapshots())
        wait_until(lambda: all(group.snapshot_index for group in groups), 30, "the snapshots")
    with tarfile.open(FOLDER / "tiered-23.tar.xz", "w:xz") as archive:
        archive.add(folder, ".")


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        store(Path(temporary))
