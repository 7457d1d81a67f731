"""Runs the applications at one site after the other, and reads their journal."""

import json
import math
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager
from dataclasses import asdict

from tests.compat.cluster.disaster import applications
from tests.compat.cluster.disaster.applications import (
    EVENTS,
    INVOICES,
    JOBS,
    ORDERS,
    PRICES,
    read_journal,
)
from tests.compat.cluster.disaster.sites import PATIENCE_S
from tests.support.waiting import wait_until

PRODUCERS = {ORDERS, PRICES, EVENTS, JOBS, "letter"}
KINDS = PRODUCERS | {INVOICES, "order read", "job settled", "letter read"}


class Load:
    """The runs of the applications, and what they have noted."""

    def __init__(self, folder):
        self._journal = folder / "journal"
        self.run = 0
        self.kept_until_s = math.inf
        self.lost_from_s = math.inf
        """What the first run did between these two times may or may not have survived the disaster."""

    @contextmanager
    def at(self, site):
        self.run += 1
        logins = [json.dumps(asdict(site.login(team))) for team in ("shop", "mail")]
        command = [sys.executable, applications.__file__, self._journal, str(self.run), *logins]
        with (
            self._journal.with_suffix(f".{self.run}.log").open("w") as log,
            subprocess.Popen(command, stderr=log) as process,
        ):
            try:
                self.await_work()
                yield
            finally:
                process.kill()

    def is_kept(self, entry):
        return entry.run > 1 or entry.time_s < self.kept_until_s

    def is_lost(self, entry):
        return entry.run == 1 and entry.time_s > self.lost_from_s

    def entries(self, kind):
        return [one for one in read_journal(self._journal) if one.kind == kind]

    def values(self, kind):
        return {one.value for one in self.entries(kind)}

    def await_work(self):
        """Each application does some more."""
        began_s = time.time()

        def idle():
            counts = Counter(one.kind for one in read_journal(self._journal) if one.time_s > began_s)
            return [kind for kind in KINDS if counts[kind] < 8]

        await_nothing(idle)

    def stop_producers(self):
        self._journal.with_suffix(f".{self.run}.stop").touch()
        await_nothing(
            lambda: PRODUCERS - {one.value for one in self.entries("stopped") if one.run == self.run}
        )


def await_nothing(look):
    wait_until(lambda: time.sleep(0.5) or not look(), PATIENCE_S, lambda: f"left: {look()}")
