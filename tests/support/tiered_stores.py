"""Folders as the stores of test brokers in this process, with delays and outages."""

import asyncio
from contextlib import closing

from odradek.common.addresses import split_address
from odradek.common.object_store.store import StoreUnavailableError
from odradek.migrate.kafka.client_properties import SourceDialer
from odradek.migrate.kafka.source import KafkaSource
from odradek.node.tiers.threaded_store import ThreadedStore

SEGMENT_BYTES = 2000
TIERED = {
    "remote.storage.enable": "true",
    "local.retention.bytes": "1",
    "retention.ms": "-1",
    "internal.segment.bytes": str(SEGMENT_BYTES),
}


def store_settings(folder):
    return {"odradek.remote.storage.url": str(folder)}


def local_start(node, topic):
    """The first offset that partition 0 has on the disk."""

    async def ask():
        with closing(KafkaSource([split_address(node.bootstrap_servers)], SourceDialer({}), 0)) as source:
            await source.refresh()
            return (await source.local_starts([(topic, 0)]))[topic, 0]

    return asyncio.run(ask())


class WatchedStores:
    """Stands between all brokers and their stores."""

    def __init__(self, monkeypatch):
        self.is_away = False
        self.refused = {}
        """The errors for the reads of some objects, by the last part of their names."""
        self.slow_reads = 0
        """So many of the next reads take longer than a Fetch waits."""
        self.before_write = lambda: asyncio.sleep(0)
        read_part = ThreadedStore.read_part
        write = ThreadedStore.write

        async def watched_read(*arguments):
            self._check()
            if error := self.refused.get(arguments[1].rpartition("/")[2]):
                raise error("the store refuses")
            if self.slow_reads:
                self.slow_reads -= 1
                await asyncio.sleep(0.7)
            return await read_part(*arguments)

        async def watched_write(*arguments):
            self._check()
            await self.before_write()
            await write(*arguments)

        monkeypatch.setattr(ThreadedStore, "read_part", watched_read)
        monkeypatch.setattr(ThreadedStore, "write", watched_write)

    def _check(self):
        if self.is_away:
            raise StoreUnavailableError("the store is away")
