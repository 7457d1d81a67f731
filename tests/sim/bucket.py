"""The simulated store of tiered storage, which all nodes of a cluster share."""

import asyncio

from odradek.node.tiers.marked_store import MARKS

LATENCY_S = 0.01


class SimulatedBucket:
    """Objects in memory, behind the interface `RemoteStore`."""

    waiting_reason = ""
    refuses_reads = False

    def __init__(self):
        self.objects = {}
        self.marks = {}

    def _files_like(self, name):
        return self.marks if name.startswith(MARKS) else self.objects

    async def read_part(self, name, position, size):
        await asyncio.sleep(LATENCY_S)
        if name not in self._files_like(name):
            raise FileNotFoundError(name)
        return self._files_like(name)[name][position : position + size]

    async def write(self, name, data):
        await asyncio.sleep(LATENCY_S)
        self._files_like(name)[name] = bytes(data)

    async def delete(self, name):
        await asyncio.sleep(LATENCY_S)
        self.objects.pop(name, None)

    async def sizes(self, folder):
        await asyncio.sleep(LATENCY_S)
        return {name: len(data) for name, data in self.objects.items() if name.startswith(f"{folder}/")}

    def close(self):
        pass
