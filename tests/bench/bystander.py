"""Small requests beside a large one. They come from a process of their own, so that the load cannot delay them."""

import multiprocessing
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.clients import wire
from tests.support.processes.servers import HOST

TOPIC = "bystander"
_PAUSE_S = 0.002


class Bystander:
    """After the `with` block it has `api_versions_ms`, `produce_ms` and `resident_mb`: lists of samples."""

    def __init__(self, server):
        self._pipe, self._far_end = multiprocessing.Pipe()
        arguments = server.port, server.pid, self._far_end
        self._process = multiprocessing.get_context("spawn").Process(
            target=_watch, args=arguments, daemon=True
        )

    def __enter__(self):
        self._process.start()
        self._far_end.close()
        self._pipe.recv()
        return self

    def __exit__(self, *_):
        self._pipe.send("stop")
        self.api_versions_ms, self.produce_ms, self.resident_mb = self._pipe.recv()
        self._process.join()


def _watch(port, pid, pipe):
    asker, writer = wire.Connection(HOST, port, 600), wire.Connection(HOST, port, 600)
    batch = wire.record_batch([bytes(100)])

    def ask():
        began = time.perf_counter()
        asker.call(wire.API_VERSIONS, 0, b"")
        return (time.perf_counter() - began) * 1000

    def write():
        began = time.perf_counter()
        (result,) = wire.produce(writer, {TOPIC: [0]}, batch)
        assert not result.error, result
        return (time.perf_counter() - began) * 1000

    def weigh():
        return int(Path(f"/proc/{pid}/status").read_text().partition("VmRSS:")[2].split()[0]) * 1024 / 1e6

    def repeat(sample, pause_s):
        samples = [sample()]
        while not pipe.poll(pause_s):
            samples.append(sample())
        return samples

    for _ in range(20):
        ask(), write()
    with ThreadPoolExecutor(3) as pool:
        results = pool.map(repeat, (ask, write, weigh), (_PAUSE_S, 2 * _PAUSE_S, 10 * _PAUSE_S))
        pipe.send("ready")
        pipe.send(list(results))
