"""The public names of `worker/work_queue`, at the path from which programs import them."""

from odradek.client.patterns.worker.work_queue import Handler, WorkQueue, WorkQueueSettings

__all__ = ["Handler", "WorkQueue", "WorkQueueSettings"]
