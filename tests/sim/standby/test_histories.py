"""After a random history, a promoted standby reads the same as a fresh restore, and as the source did at that backup.

`STANDBY_SEEDS=1000-2000 pytest tests/sim/standby/test_histories.py` runs other seeds. A failure's log has its history.
"""

import asyncio
import logging
import os
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass
from itertools import count
from random import Random
from unittest.mock import patch

import pytest
from tests.sim.amqp.stored import limit_segments
from tests.sim.standby.reading import Fact, differences, read, torn_transactions, use, wrong_ends
from tests.sim.standby.sites import LossesRefused, Sites
from tests.sim.standby.traffic import TOPICS, Ledger, Traffic

from odradek.client.backup.location.archive import Archive
from odradek.client.backup.saving import create, packing
from odradek.client.filling.settings import QUEUE_ENABLE
from odradek.client.standby import history, staging, staging_log
from odradek.client.standby.state import StandbyError
from odradek.common.slices import collect
from odradek.node.gateway.admin import backup_snapshot

CI_SEEDS = 2
FIRST_SEED, END_SEED = map(int, os.environ.get("STANDBY_SEEDS", "0-40").split("-"))
COPY_SETTINGS = {"log.retention.check.interval.ms": 10**9}
"""Retention would delete from the two copies at different moments."""
_SMALL_STAGING_BYTES = 1500
_OF_QUEUES = "unfinished", "message"


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """The source before and after one backup."""

    before: dict
    after: dict
    ledger_before: Ledger
    ledger: Ledger

    def differences(self, facts):
        """Compare a copy with what has not changed during the backup."""
        unknown = {Fact(kind, name) for kind in _OF_QUEUES for name in self._held_queues()}

        def known(found):
            return {
                fact: value
                for fact, value in found.items()
                if self.before.get(fact) == self.after.get(fact)
                and fact.kind != "counts"  # a copy counts the messages in progress as ready
                and Fact(fact.kind, fact.name) not in unknown
            }

        return differences(known(self.before), known(facts))

    def _held_queues(self):
        """Yield the queues that do not see the messages behind an open transaction."""
        transactions = (*self.ledger_before.open.values(), *self.ledger.open.values())
        held = {topic for one in transactions for topic, _ in one.sequences}
        for fact, value in self.before.items():
            if fact.kind == "queue" and not held.isdisjoint(value[0]):
                yield fact.name


class History:
    """The random choices of one seed."""

    def __init__(self, sites, random):
        self._sites = sites
        self._random = random
        self._traffic = Traffic(sites.source, random)
        self._service_share = random.choice([0, 0.7, 1])
        self._follower = sites.run(sites.follow())
        self._replaced = None
        """A paused follower that was taken for dead."""
        self.models = {}
        """By the id of their backup."""
        self.newest_id = ""
        self.files = {}
        """All files that the location has had. A standby may hold a backup that was pruned since."""

    def _note(self, *what):
        text = " ".join(map(str, [*what, *self._sites.told]))
        logging.getLogger("history").warning("%9.3f %s", self._sites.scheduler.now_ms / 1000, text)
        self._sites.told.clear()

    def play(self, rounds):
        for _ in range(rounds):
            self._change_source()
            self._disturb_follower()
            match self._random.choice(["whole"] * 10 + ["modelled", "partial", "cut off"]):
                case "whole":
                    self._back_up()
                case "modelled":
                    self._back_up_with_model()
                case "partial":
                    with self._offline(self._random.choice(TOPICS)):
                        self._back_up_with_model()
                case "cut off":
                    self._back_up(killed_at=self._random.randint(1, 30))
            self._let_time_pass()
        self._change_source()
        self._disturb_follower()
        self._back_up_with_model()
        self._let_time_pass()

    def promote_without_location(self):
        """Lose both while the follower may be half way. Returns None if the standby needs the location."""
        sites = self._sites
        self._change_source()
        if not self._follower.loop.is_frozen:
            self._follower.at_call(self._random.randint(1, 70), self._follower.pause)
        self._back_up_with_model()
        sites.source.wait(4)
        sites.source.node.kill()
        files = sites.store.files
        sites.store.files = {}
        backup_id = None
        try:
            for _ in range(self._random.choice([0, 1, 3])):
                command = sites.run(sites.promote(with_location=False))
                command.at_call(self._random.randint(1, 150), command.kill)
                self._note("an interrupted promotion:", command.result())
                if self._random.random() < 0.3:
                    self._follower.resume()
            backup_id = sites.run(sites.promote(with_location=False)).result()
            assert backup_id >= sites.reached_id and not sites.store.files
        except StandbyError:
            assert not sites.reached_id
        except LossesRefused:
            assert staging.STAGED_BYTES_MAX == _SMALL_STAGING_BYTES
        self._note("promoted without the location:", backup_id)
        sites.store.files = self.files | files if backup_id else files
        if backup_id:
            self._end_followers()
        return backup_id

    def _change_source(self):
        for _ in range(self._random.randint(0, 7)):
            self._note(self._traffic.step())
        if not self._traffic.ledger.open:
            self._traffic.transact()

    def _let_time_pass(self):
        if self._random.random() < 0.15:
            self._sites.skip(self._random.choice([30, 400, 4000]))
        self._sites.source.wait(self._random.choice([0, 1.1, 1.1, 3]))

    def _disturb_follower(self):
        follower = self._follower
        if self._replaced and self._random.random() < 0.3:
            self._replaced.resume()
            self._sites.source.wait(0.5)
            self._replaced.kill()
            self._replaced.result()
            self._replaced = None
            self._note("the replaced follower went on for a moment")
        if follower.has_ended or follower.is_killed:
            follower.result()
            if self._random.random() < 0.6:
                self._follower = self._sites.run(self._sites.follow())
                self._note("the follower starts")
        elif follower.loop.is_frozen:
            if self._random.random() < 0.4:
                follower.resume()
                self._note("the follower goes on")
            elif self._replaced is None and self._random.random() < 0.3:
                self._replaced = follower
                self._follower = self._sites.run(self._sites.follow())
                self._note("a second follower starts")
        elif self._random.random() < 0.4:
            action = self._random.choice([follower.pause, follower.kill])
            number = self._random.randint(1, 40)
            follower.at_call(number, action)
            self._note(f"the follower is to {action.__name__} at call {number}")
        if self._random.random() < 0.05:
            node = self._random.choice(self._sites.standby.cluster.nodes)
            node.kill()
            self._sites.standby.start(node)
            self._note(f"{node} of the standby was killed")

    @contextmanager
    def _offline(self, name):
        source = self._sites.source.clients.node
        real = backup_snapshot._leaderless

        def leaderless(image):
            return collect([name]) if image is source.image and image.topic(name) else real(image)

        with patch.object(backup_snapshot, "_leaderless", leaderless):
            yield

    def _back_up(self, killed_at=0):
        sites = self._sites
        is_served = self._random.random() < self._service_share
        command = sites.run(sites.serve_once() if is_served else sites.create())
        command.at_call(killed_at, command.kill)
        if self._random.random() < 0.5:
            self._end_transaction_during_snapshot(command)
        backup = command.result()
        if backup is None:
            sites.start_service()
            self._note("a backup was cut off")
            return None
        self.files |= sites.store.files
        if not backup.missing_topics:
            self.newest_id = backup.backup_id
        self._note("backup", backup.backup_id, "served" if is_served else "plain", backup.missing_topics)
        return backup

    def _end_transaction_during_snapshot(self, command):
        source_loop = self._sites.source.node.machine.loop
        real = backup_snapshot._export
        parts = count()
        chosen = self._random.choice([0, 1, 2, 2, 2, 3])
        held = []

        async def export(*arguments):
            answer = await real(*arguments)
            if asyncio.get_running_loop() is source_loop and next(parts) == chosen:
                held.append(source_loop.create_future())
                await held[0]
            return answer

        with patch.object(backup_snapshot, "_export", export):
            command.run_until(lambda: held)
        if held:
            self._traffic.end_transaction()
            self._note("end_transaction after part", chosen, "of the snapshot")
            held[0].set_result(None)

    def _back_up_with_model(self):
        source = self._sites.source
        ledger_before = deepcopy(self._traffic.ledger)
        before = read(source, ledger_before)
        backup = self._back_up()
        ledger = deepcopy(self._traffic.ledger)
        model = Model(before=before, after=read(source, ledger), ledger_before=ledger_before, ledger=ledger)
        self.models[backup.backup_id] = model, backup.missing_topics

    def promote(self):
        """Lose the source, and promote the standby with some interruptions. Returns the id of the backup."""
        sites = self._sites
        if sites.source.node.is_started:
            if self._random.random() < 0.3:
                self._traffic.write()
                self._back_up(killed_at=3)
            sites.source.node.kill()
        kept = sites.run(Archive(sites.store).ids()).result()
        wanted = None
        if self._random.random() < 0.25:
            wanted = self._random.choice([one for one in self.models if one in kept])
        for _ in range(self._random.choice([0, 1, 1, 3])):
            command = sites.run(sites.promote(wanted))
            command.at_call(self._random.randint(1, 150), command.kill)
            self._note("an interrupted promotion:", command.result())
            if self._random.random() < 0.3:
                self._follower.resume()
        backup_id = sites.run(sites.promote(wanted)).result()
        self._note("promoted", backup_id, "wanted", wanted)
        assert backup_id == (wanted or self.newest_id)
        self._end_followers()
        return backup_id

    def _end_followers(self):
        for follower in filter(None, [self._follower, self._replaced]):
            follower.resume()
            follower.run_until(lambda: False)


def without_finished(promoted, restored):
    """Leave out the records of queues that only a standby has: it keeps finished ones that the source has removed.

    If it took any of them for unfinished, the queue's counts and deliveries would differ."""
    queue_topics = {
        fact.name for fact, value in restored.items() if fact.kind == "topic" and QUEUE_ENABLE in value[1]
    }
    return {
        fact: value
        for fact, value in promoted.items()
        if fact.kind not in ("committed", "uncommitted")
        or fact.name not in queue_topics
        or fact._replace(kind="uncommitted") in restored
    }


def assert_none(problems):
    assert not problems, "\n".join(problems)


def shrink(monkeypatch, random):
    """Let some kilobytes take the paths of gigabytes."""
    limit_segments(monkeypatch, 500)
    monkeypatch.setattr(create, "OFFLINE_S", 0)
    monkeypatch.setattr(create, "CHUNK_BYTES", random.choice([300, 4000]))
    monkeypatch.setattr(create, "_SMALL_CHUNKS_MAX", 3)
    monkeypatch.setattr(packing, "LARGE_BYTES", 1000)
    monkeypatch.setattr(packing, "FILE_BYTES", 4000)
    monkeypatch.setattr(packing, "LIST_CHUNKS", 8)
    if random.random() < 0.5:
        monkeypatch.setattr(history, "_COMPARED_BYTES", 1)
    monkeypatch.setattr(staging_log, "_RECORD_BYTES", 2000)
    if random.random() < 0.25:
        monkeypatch.setattr(staging, "STAGED_BYTES_MAX", _SMALL_STAGING_BYTES)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=pytest.mark.ci if seed < CI_SEEDS else pytest.mark.long)
        for seed in range(FIRST_SEED, END_SEED)
    ],
)
def test_a_promoted_standby_reads_like_a_restore_and_like_the_source(monkeypatch, seed):
    random = Random(seed)
    shrink(monkeypatch, random)
    with Sites(monkeypatch, seed, COPY_SETTINGS, random.choice([1, 1, 1, 1, 3])) as sites:
        played = History(sites, random)
        played.play(random.randint(4, 20))
        backup_id = (played.promote_without_location() if seed % 2 else None) or played.promote()
        fresh = sites.new_site("fresh", COPY_SETTINGS)
        sites.run(sites.restore(backup_id, fresh)).result()
        fresh.wait(2)
        saved = sites.run(Archive(sites.store).read(backup_id)).result().manifest.snapshot
        assert_none([*wrong_ends(sites.standby, saved), *wrong_ends(fresh, saved)])
        restored = read(fresh)
        promoted = without_finished(read(sites.standby), restored)
        assert_none(differences(restored, promoted))
        if backup_id not in played.models:  # the follower was behind
            return
        model, missing = played.models[backup_id]
        assert_none([] if missing else model.differences(promoted))
        promoted |= use(sites.standby, model.ledger)
        restored |= use(fresh, model.ledger)
        assert_none(differences(restored, promoted))
        assert_none(torn_transactions(promoted, model.ledger))
