"""The threads from which a node calls its store."""

import asyncio
import threading
from types import SimpleNamespace

from odradek.node.tiers import threaded_store


def test_a_thread_serves_many_calls_and_one_that_hangs_holds_up_no_other(monkeypatch):
    may_return = threading.Event()
    threads = []

    def read_part(name, position, size):
        threads.append(threading.current_thread())
        if name == "hangs":
            may_return.wait()
        return name.encode()

    fake = SimpleNamespace(read_part=read_part, close=may_return.set)
    monkeypatch.setattr(threaded_store, "open_store", lambda *_: fake)

    async def read():
        store = threaded_store.ThreadedStore("folder")
        hanging = asyncio.create_task(store.read_part("hangs", 0, 1))
        await asyncio.sleep(0)
        hanging.cancel()
        for name in "abc":
            assert await asyncio.wait_for(store.read_part(name, 0, 1), 60) == name.encode()
        store.close()

    asyncio.run(read())
    assert len(set(threads)) == 2
    for thread in threads:
        thread.join(60)
        assert not thread.is_alive()
