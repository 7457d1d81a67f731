"""The AMQP client for tests on a `Stage`, whose calls let virtual time pass.

with listening(Stage()) as stage:
    client = StagedClient(stage)
    client.declare("jobs")
    confirm = client.publish("", "jobs", b"task")
    stage.until(confirm.done)
"""

import inspect
from contextlib import contextmanager

from tests.sim.amqp.client import PORT, connect


def listening(stage):
    """Give each broker of a stage that has not started an AMQP listener. Returns the stage."""
    for node in stage.cluster.brokers:
        stage.cluster.settings_of[node.node_id]["odradek.amqp.listener"] = f"{node.address[0]}:{PORT}"
    return stage


@contextmanager
def hanging_disk(node):
    flushers = [one.flusher for one in node.broker._log_dirs.dirs]
    for flusher in flushers:
        flusher.hang()
    try:
        yield
    finally:
        for flusher in flushers:
            flusher.resume()


class StagedClient:
    """An `AmqpClient` of a node, by default of node 1. It has that class's methods and attributes.

    A coroutine returns its result. Any other method, such as `publish` or `ack`, returns after `pause_s`."""

    def __init__(self, stage, node=None, pause_s=0.5, **options):
        self._stage = stage
        self._pause_s = pause_s
        self._client = self._run(connect((node or stage.node).address[0], **options))

    def __getattr__(self, name):
        member = getattr(self._client, name)
        if inspect.iscoroutinefunction(member):
            return lambda *args, **fields: self._run(member(*args, **fields))
        if inspect.ismethod(member):
            return lambda *args, **fields: self._call(member, args, fields)
        return member

    def begin(self, name, /, **fields):
        """Send a method, and return at once with the task that waits for its reply."""
        return self._stage.client.loop.create_task(self._client.call(name, **fields))

    def _call(self, method, args, fields):
        async def in_the_loop():
            return method(*args, **fields)

        result = self._run(in_the_loop())
        self._stage.wait(self._pause_s)
        return result

    def _run(self, coroutine):
        task = self._stage.client.loop.create_task(coroutine)
        self._stage.until(task.done)
        return task.result()
