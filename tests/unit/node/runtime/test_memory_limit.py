import asyncio
from functools import partial

from odradek.node.runtime.memory_limit import PROGRESS_BYTES_MIN, MemoryClaim, MemoryLimit

MB = 1 << 20


async def turns(count=5):
    for _ in range(count):
        await asyncio.sleep(0)


async def test_reservations_wait_in_order_and_may_give_up():
    memory, granted = MemoryLimit(100), []
    claims = [MemoryClaim(memory) for _ in range(5)]
    at_once = [
        claims[at].reserve(size, "", partial(granted.append, at))
        for at, size in enumerate((60, 60, 60, 40, 40))
    ]
    assert at_once == [True, False, False, False, False] and memory.waiters == 4
    claims[1].release()
    claims[0].release()
    await turns()
    assert (granted, memory.used_bytes, memory.waiters) == ([2, 3], 100, 1)


async def test_above_the_limit_one_of_each_kind_and_size_is_served():
    memory = MemoryLimit(100)
    for size, kind in (5000, "a"), (50, "a"), (50, "b"):
        assert [MemoryClaim(memory).reserve(size, kind, list) for _ in range(2)] == [True, False]


async def test_only_large_stalled_holders_are_closed_and_only_while_memory_is_short(monkeypatch):
    monkeypatch.setattr("odradek.node.runtime.memory_limit.STALL_S", 0)
    memory = MemoryLimit(3 * MB)
    stalled, moving, small, working = claims = [MemoryClaim(memory) for _ in range(4)]
    for claim, size in (stalled, MB), (moving, MB), (small, 10):
        claim.hold(size)
        claim.watch(claim.release)
    await turns()
    assert stalled.size
    working.hold(MB)
    moving.moved_bytes += PROGRESS_BYTES_MIN
    await turns()
    assert [claim.size for claim in claims] == [0, MB, 10, MB]
