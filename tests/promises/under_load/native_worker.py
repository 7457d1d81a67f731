"""`odradek worker` for the queue `jobs`, in any release. It notes a message's number when it has handled it."""

import json
import logging
import sys
import time

from tests.promises.under_load.holding import was_held
from tests.support.clients.task_workers import note

from odradek.client.patterns import Reject, WorkQueue
from odradek.common.version import VERSION
from odradek.node.cli import main


def handle(message):
    number, kind = json.loads(message.value)
    is_first_attempt = "__odradek.errors.attempts" not in dict(message.headers)
    if kind == "rejected":
        raise Reject("on purpose")
    if kind == "fails always" or (kind == "fails once" and is_first_attempt):
        raise ConnectionError("on purpose")
    if was_held():
        raise ConnectionError("held through a restart")
    time.sleep(0.2)
    note(number)


def make_worker():
    logging.getLogger("odradek").info("the client is of release %s", VERSION)
    return WorkQueue(queue="jobs", handler=handle, concurrency=3)


if __name__ == "__main__":
    sys.exit(main(["worker", f"{__spec__.name}:make_worker", *sys.argv[1:]]))
