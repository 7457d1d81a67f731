"""The store's calls share threads, and a call that hangs delays no other."""

import asyncio
import threading
from contextlib import closing

from odradek.common.object_store.folder import Folder
from odradek.node.tiers.threaded_store import ThreadedStore


async def test_calls_reuse_an_idle_thread_and_pass_one_that_hangs(tmp_path, monkeypatch):
    may_end = threading.Event()
    threads = set()

    def read_part(_, name, position, size):
        threads.add(threading.current_thread())
        if name == "hanging":
            may_end.wait()
        return name.encode()

    monkeypatch.setattr(Folder, "read_part", read_part)
    with closing(ThreadedStore(str(tmp_path))) as store:
        hanging = asyncio.create_task(store.read_part("hanging", 0, 1))
        await asyncio.sleep(0)
        for _ in range(5):
            assert await store.read_part("quick", 0, 1) == b"quick"
        may_end.set()
        assert await hanging == b"hanging"
    assert len(threads) == 2
    for thread in threads:
        thread.join(30)
        assert not thread.is_alive()
