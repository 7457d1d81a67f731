"""Long jobs beside the loop."""

import threading
from queue import SimpleQueue

from odradek.storage.disk.worker import ThreadWorker, Worker


def test_jobs_take_turns_and_one_that_raises_ends_alone():
    posted, seen, error = [], [], ValueError()

    def job(name, steps, error=None):
        for _ in range(steps):
            seen.append(name)
            yield
        if error:
            raise error

    worker = Worker(posted.append)
    worker.run(job("long", 4), seen.append)
    worker.run(job("short", 1, error), seen.append)
    while posted:
        posted.pop(0)()
    assert seen == ["long", "short", "long", "long", error, "long", None]


def test_a_step_that_hangs_delays_neither_the_loop_nor_close():
    posted, threads, released = SimpleQueue(), SimpleQueue(), threading.Event()

    def job():
        while True:
            threads.put(threading.current_thread())
            yield released.wait(10)

    worker, ends = ThreadWorker("data", posted.put), []
    worker.run(iter(()), ends.append)
    worker.run(job(), ends.append)
    thread = threads.get(timeout=10)
    worker.close()
    released.set()
    thread.join(10)
    posted.get_nowait()()
    assert not thread.is_alive() and threads.empty() and posted.empty() and not ends


def test_without_a_thread_the_loop_takes_the_steps(monkeypatch):
    def discard_future(thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", discard_future)
    posted, ends = [], []
    ThreadWorker("data", posted.append).run(iter([None, None]), ends.append)
    while posted:
        posted.pop()()
    assert ends == [None]
