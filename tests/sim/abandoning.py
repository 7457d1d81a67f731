"""Clients that give requests up: they close the connection without waiting, and send later ones on another.

The later request leaves when the close has reached the broker's machine. Before that, no broker could tell.
"""

import asyncio
from contextlib import suppress
from itertools import count

from tests.sim.client import Unanswered
from tests.sim.transacting import TIMEOUT_MS, Broken, Requests
from tests.support.clients.kafka_messages import build

from odradek.proto.kafka.api import ApiKey, request_class


class Impatient:
    """Its group and its transactional id are `name`. It sends offsets for the partition `tp`."""

    def __init__(self, client, verdict, name, tp):
        self.is_stopping = False
        self._client, self._verdict, self._name = client, verdict, name
        self._tp = tp
        self._requests = Requests(client, verdict)
        self._offsets = count(1)

    async def commit(self):
        while not self.is_stopping:
            earlier = [self._fields() for _ in range(self._client.random.randint(1, 4))]
            await self._abandon("OFFSET_COMMIT", 8, earlier)
            acknowledged = await self._commit()
            await self._client.pause(0, 300)
            found = await self._committed()
            self._verdict.check(
                found == acknowledged,
                "G2 a commit that was given up undoes no later one",
                found,
                acknowledged,
            )

    async def transact(self):
        """In protocol V1, where a request does not name its transaction."""
        name, call = self._name, self._requests.call
        while not self.is_stopping:
            with suppress(Broken):
                given = await call(
                    name, "INIT_PRODUCER_ID", 4, transactional_id=name, transaction_timeout_ms=TIMEOUT_MS
                )
                own = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
                while not self.is_stopping:
                    await self._abort_then_commit(own | {"transactional_id": name})

    async def _abort_then_commit(self, own):
        name, call = self._name, self._requests.call
        await call(name, "ADD_OFFSETS_TO_TXN", 3, group_id=name, **own)
        earlier = [self._fields() | own for _ in range(self._client.random.randint(1, 8))]
        await self._abandon("TXN_OFFSET_COMMIT", 3, earlier)
        await call(name, "END_TXN", 3, committed=False, **own)
        await call(name, "ADD_OFFSETS_TO_TXN", 3, group_id=name, **own)
        await self._client.pause(0, 300)
        await call(name, "END_TXN", 3, committed=True, **own)
        found = await self._committed()
        self._verdict.check(found == -1, "I4 offsets that were given up join no later transaction", found)

    def _fields(self):
        tp = self._tp
        partitions = [{"partition_index": tp[1], "committed_offset": next(self._offsets)}]
        return {"group_id": self._name, "topics": [{"name": tp[0], "partitions": partitions}]}

    async def _commit(self):
        """An attempt that times out is given up too, so each has an offset of its own."""
        while True:
            fields = self._fields()
            with suppress(Broken):
                await self._requests.call(self._name, "OFFSET_COMMIT", 8, once=True, **fields)
                return fields["topics"][0]["partitions"][0]["committed_offset"]
            await self._client.until_closes_have_arrived()
            await self._client.pause(5, 100)

    async def _committed(self):
        tp = self._tp
        topics = [{"name": tp[0], "partition_indexes": [tp[1]]}]
        response = await self._requests.call(
            self._name, "OFFSET_FETCH", 7, group_id=self._name, topics=topics, require_stable=True
        )
        return response.topics[0].partitions[0].committed_offset

    async def _abandon(self, api, version, requests):
        client = self._client
        with suppress(Unanswered):
            is_anywhere = client.random.random() < 0.3  # every broker stands in for a controller
            address = client.any_address() if is_anywhere else await client.coordinator(self._name)
            wire = await client.wire(address, "given up")
            for fields in requests:
                wire.send(build(request_class(ApiKey[api]), fields), version)
            await asyncio.sleep(client.random.choice([0, 0, 0.002, 0.3]))
            wire.close()
            self._verdict.count("requests given up", len(requests))
        await client.until_closes_have_arrived()
