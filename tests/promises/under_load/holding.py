"""Lets the test hold up the handlers of workers in other processes, through files beside their journal."""

import os
import time
from pathlib import Path

#: While this file exists, all handlers wait.
PAUSE = "pause"


def wait_while_it_exists(path):
    while path.exists():
        time.sleep(0.05)


class Hold:
    """The files through which the test tells one worker to hold its next message, and to give it back."""

    def __init__(self, folder, worker):
        self._wanted = Path(folder, f"{worker}.hold")
        self._holding = Path(folder, f"{worker}.holding")

    def request(self):
        self._wanted.touch()

    def has_begun(self):
        return self._holding.exists()

    def end(self):
        self._holding.unlink()

    def obey(self):
        """Wait for the end of a hold if one is requested, and return whether one was. Only one caller gets it."""
        try:
            self._wanted.rename(self._holding)
        except FileNotFoundError:
            return False
        wait_while_it_exists(self._holding)
        return True


def was_held():
    """Obey a pause and this worker's hold, and return whether there was a hold.

    After a hold the handler must fail, so that the message is finished only if the cluster has kept it.
    """
    folder = Path(os.environ["JOURNAL"]).parent
    wait_while_it_exists(folder / PAUSE)
    return Hold(folder, os.environ["WORKER"]).obey()
