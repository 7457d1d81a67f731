"""The simulated store of tiered storage, which all nodes of a cluster share."""

import asyncio

LATENCY_S = 0.01


class SimulatedBucket:
    """Objects in memory, behind the interface `RemoteStore`."""

    waiting_reason = ""

    def __init__(self):
        self.objects = {}

    async def read_part(self, name, position, size):
        await asyncio.sleep(LATENCY_S)
        if name not in self.objects:
            raise FileNotFoundError(name)
        return self.objects[name][position : position + size]

    async def write(self, name, data):
        await asyncio.sleep(LATENCY_S)
        self.objects[name] = bytes(data)

    async def delete(self, name):
        await asyncio.sleep(LATENCY_S)
        self.objects.pop(name, None)

    async def sizes(self, folder):
        await asyncio.sleep(LATENCY_S)
        return {name: len(data) for name, data in self.objects.items() if name.startswith(f"{folder}/")}

    def close(self):
        pass
