"""Celery with an empty task: `python -m tests.bench.celery_load HOST:PORT TASKS`.

It sends the tasks, and then lets a worker run them. It prints the tasks a second of both, without their first and last
tenth. It fails unless each task runs once and the queue ends empty.

Celery runs without a result backend, remote control, gossip, mingle and heartbeat events. Its own processes use most of
the CPU time, so the brokers differ less than in other loads.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from celery import Celery
from kombu import Exchange, Queue
from tests.support.waiting import wait_until

_QUEUE = "bench-celery"
_PATIENCE_S = 120
_RUN_BYTES = 32

app = Celery()
app.conf.update(
    broker_transport_options={"confirm_publish": True},
    task_default_queue=_QUEUE,
    task_queues=[Queue(_QUEUE, Exchange(_QUEUE), _QUEUE, queue_arguments={"x-queue-type": "quorum"})],
    worker_enable_remote_control=False,
)


@app.task(name="empty")
def empty(number):
    with open(os.environ["RUNS_FILE"], "ab", buffering=0) as runs:
        runs.write(f"{number} {time.monotonic():.6f}".ljust(_RUN_BYTES).encode())


def _rate(times):
    timed = sorted(times)[len(times) // 10 : -len(times) // 10]
    return (len(timed) - 1) / (timed[-1] - timed[0])


def _send(tasks):
    times = []
    for number in range(tasks):
        empty.delay(number)
        times.append(time.monotonic())
    return times


def _run(tasks, runs):
    """Returns when each task ran. The worker writes that to the file `runs`."""
    command = [sys.executable, "-m", "celery", "--quiet", "--app", __spec__.name, "worker", "--concurrency=2"]
    command += ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    with subprocess.Popen(command, env=os.environ | {"RUNS_FILE": str(runs)}, stdout=sys.stderr) as worker:
        try:
            wait_until(
                lambda: worker.poll() is not None or runs.stat().st_size >= tasks * _RUN_BYTES,
                _PATIENCE_S,
                lambda: f"{tasks} tasks, but {runs.stat().st_size // _RUN_BYTES} ran",
            )
        finally:
            worker.terminate()
    words = runs.read_text().split()
    assert sorted(map(int, words[::2])) == list(range(tasks)), f"{len(words) // 2} runs of {tasks} tasks"
    return [float(word) for word in words[1::2]]


def main(address, tasks):
    os.environ["CELERY_BROKER_URL"] = f"amqp://{address}"
    with tempfile.NamedTemporaryFile() as runs:
        sent, ran = _send(tasks), _run(tasks, Path(runs.name))
    with app.connection_for_write() as connection:
        left = connection.channel().queue_delete(_QUEUE)
    assert left == 0, f"the queue still has {left} tasks"
    sys.stdout.write(f"{_rate(sent)} {_rate(ran)}\n")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
