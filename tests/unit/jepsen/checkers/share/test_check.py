"""Hand-made histories of one share partition. Times are ms, and a wall clock shows the history's time."""

import pytest

from odradek.jepsen.checkers.share.check import check
from odradek.jepsen.checkers.share.surroundings import MS, ClockSpan, Surroundings, Window
from odradek.jepsen.history import NEVER, Event

KEY, GROUP, LOCK_MS = "jobs/0", "g", 1_000
COUNTS = dict.fromkeys(
    ("ready", "acquired", "backing_off", "delayed", "archiving", "dead", "expired", "lost"), 0
)


class Story:
    """Each operation takes 10 ms. A record's id is its offset, and a member has one session unless another is named."""

    def __init__(self, retention_ms=None, keeps=True, **rules):
        self.now, self.events, self.records, self.letters = 10_000, [], 0, []
        self.reloads, self.clocks, self.is_calm = [], [ClockSpan(0, NEVER, 0)], False
        retention = {"jobs": retention_ms} if retention_ms else {}
        self.do(
            "setup",
            None,
            {"groups": {GROUP: {"limit": 3, **rules}}, "retention_ms": retention, "keeps_unfinished": keeps},
        )

    def do(self, f, asked, told=None, outcome="ok"):
        invoke = Event(self.now * MS, "client", len(self.events), "invoke", f"share-{f}", asked)
        self.events += [invoke, invoke._replace(time=(self.now + 5) * MS, type=outcome, value=told)]
        return self.wait(10)

    def wait(self, ms):
        self.now += ms
        return self

    def send(self, count=1, transaction=None, age_ms=0, arrival=None, **headers):
        first, self.records = self.records, self.records + count
        records = [{"id": id_, **headers} for id_ in range(first, self.records)]
        asked = {"key": KEY, "records": records, "timestamp": self.now - age_ms, "transaction": transaction}
        return self.do("send", asked, {"key": KEY, "offset": first, "arrival": arrival})

    def fetch(self, member, count=1, offsets=(0,), outcome="ok", is_alone=False, session="", is_gap=False):
        asked = {
            "group": GROUP,
            "member": member,
            "session": member + session,
            "keys": [KEY],
            "is_alone": is_alone,
        }
        records = {KEY: [[offset, None if is_gap else offset, count, None] for offset in offsets]}
        return self.do(
            "fetch", asked, {**asked, "lock_ms": LOCK_MS, "records": records, "failed": []}, outcome
        )

    def ack(self, member, type_="accept", offsets=(0,), outcome="ok", delay_ms=None, is_strict=True):
        asked = {"group": GROUP, "member": member, "session": member, "key": KEY, "delay_ms": delay_ms}
        acks = [[offset, type_] for offset in offsets]
        return self.do("ack", {**asked, "acks": acks, "is_strict": is_strict}, None, outcome)

    def take(self, member, count=1, offsets=(0,), **how):
        return self.fetch(member, count, offsets, **how).ack(member, offsets=offsets)

    def stay(self, member):
        """The member's session is still open."""
        return self.fetch(member, offsets=())

    def reload(self):
        self.reloads.append(Window(self.now * MS, self.now * MS))
        return self.wait(10)

    def clock(self, offset_ms, for_ms):
        self.clocks.append(ClockSpan(self.now * MS, (self.now + for_ms) * MS, offset_ms))
        return self

    def letter(self, reason, count, id_=0):
        self.letters.append([KEY, 0, reason, count, id_])
        return self

    def redrive(self):
        return self.do("redrive", {"group": GROUP, "key": KEY}, {"count": 1})

    def change(self, kind, outcome="ok"):
        return self.do("change", {"group": GROUP, "key": KEY, "offset": 0, "change": kind}, None, outcome)

    def log_start(self, offset):
        return self.do("log-start", None, {KEY: offset})

    def counts(self, **counts):
        asked = {"group": GROUP, "key": KEY}
        return self.do("counts", asked, {**asked, **COUNTS, "start_offset": 0, "lag": 99, **counts})

    def calm(self):
        self.is_calm = True
        return self

    def judged(self, **counts):
        self.wait(2 * LOCK_MS).counts(**counts).do("letters", None, {"group": GROUP, "letters": self.letters})
        around = Surroundings(self.clocks, lambda group, key: self.reloads, 5_000 * MS, self.is_calm)
        return check(self.events, around)


def sent(count=1, **headers):
    return Story().send(count, **headers)


def held(**rules):
    return Story(**rules).send().fetch("a")


def rejected():
    return held(has_dead_letters=True).ack("a", "reject")


def released_twice(**rules):
    return held(limit=2, **rules).ack("a", "release").fetch("a", 2).ack("a", "release")


def backing_off():
    return held(backoff_ms=200, backoff_max_ms=300).ack("a", "release")


def committing(**rules):
    return Story(**rules).send(transaction="t")


def bound(route):
    return Story(bindings={"jobs": ["order.#", "*.paid"]}).send(**({"route": route} if route else {}))


def of_one_key(**headers):
    return Story(is_ordered=True, has_dead_letters=True).send(record_key="k", **headers).send(record_key="k")


def old(is_queue=True, **rules):
    return Story(retention_ms=100, is_queue=is_queue, **rules).send().wait(200)


def old_and_dead():
    return old(has_dead_letters=True).fetch("a").ack("a", "reject").letter("rejected", 1)


def last_delivery(**rules):
    return held(limit=2, **rules).fetch("b", 2)


def in_turns(story, *fetches):
    for offsets in fetches:
        story.take("a", offsets=offsets, is_alone=True)
    return story


LEGAL = {
    "accepted": sent().take("a"),
    "released": held().ack("a", "release").take("b", 2),
    "lock expired": held().wait(LOCK_MS).take("b", 2).stay("a"),
    "redriven before it is due": Story(has_dead_letters=True)
    .send(delay_ms=60_000, expires_at=1)
    .letter("expired", 0)
    .redrive()
    .take("a"),
    "session closed": held().take("b", 2),
    "acknowledged in a later session": held().fetch("a", offsets=(), session="2").ack("a"),
    "late but still held": held().wait(3 * LOCK_MS).ack("a"),
    "second holder after a reload": held().reload().take("b").ack("a", outcome="fail"),
    "count falls back to the last release": held().ack("a", "release").fetch("a", 2).reload().take("b", 2),
    "unanswered accept happened": held().ack("a", outcome="info"),
    "unanswered accept did not happen": held().ack("a", outcome="info").wait(LOCK_MS).take("b", 2),
    "unanswered fetch counts": sent().fetch("a", outcome="info").take("b", 2),
    "silent success below the start offset": held().wait(LOCK_MS).take("b", 2).ack("a", is_strict=False),
    "due": sent(delay_ms=500).wait(500).take("a"),
    "due by a clock that is ahead": sent(delay_ms=5_000).clock(5_000, 100).take("a"),
    "back-off is over": backing_off().wait(200).take("b", 2),
    "back-off has a maximum": backing_off()
    .wait(200)
    .fetch("a", 2)
    .ack("a", "release")
    .wait(300)
    .take("b", 3),
    "no back-off after a closed session": held(backoff_ms=9_000, backoff_max_ms=9_000).take("b", 2),
    "expired unseen": sent(ttl_ms=100),
    "expired by a clock that is behind": sent(ttl_ms=100).wait(500).clock(-1_000, 100).take("a"),
    "given up without dead letters": released_twice(),
    "redriven": rejected().letter("rejected", 1).counts(dead=1).redrive().counts(ready=1).take("b"),
    "letter doubled": rejected().letter("rejected", 1).letter("rejected", 1).redrive().take("b"),
    "exhausted": released_twice(has_dead_letters=True).letter("exhausted", 2).redrive().take("b"),
    "redrive ends expiry": Story(has_dead_letters=True)
    .send(ttl_ms=5)
    .wait(50)
    .letter("expired", 0)
    .redrive()
    .take("a"),
    "aborted and passed": committing(read_committed=True),
    "aborted and read uncommitted": committing().take("a"),
    "committed": committing(read_committed=True).do("commit", "t").take("a"),
    "commit of unknown outcome": committing(read_committed=True).do("commit", "t", outcome="info"),
    "bound by a hash": bound("order").take("a"),
    "bound by a star": bound("user.paid").take("a"),
    "not bound": bound("user.paid.late"),
    "no route": bound(None),
    "removed after its time": Story(retention_ms=100).send(delay_ms=500).wait(600).log_start(1),
    "removed when finished": old().take("a").log_start(1),
    "removed when dead": old_and_dead().log_start(1),
    "a gap in a topic that does not wait": old(keeps=False).take("a", is_gap=True).log_start(1),
    "a gap above the log start, for a group that is no queue": old(is_queue=False).take("a", is_gap=True),
    "removed above the log start, for a group that is no queue": old(is_queue=False).counts(lost=1),
    "compacted in a topic that does not wait": old(is_queue=False, keeps=False).take("a", is_gap=True),
    "removed by a topic that does not wait": old(keeps=False).log_start(1).counts(lost=1),
    "old event with a ttl": sent(ttl_ms=100, age_ms=5_000).take("a"),
    "cancelled while delayed": sent(delay_ms=60_000).change("cancel"),
    "unanswered cancel did not happen": sent().change("cancel", "info").take("a"),
    "dropped": old_and_dead().change("drop"),
    "redriven by id": old_and_dead().change("redrive").take("b"),
    "last delivery repeated": last_delivery(is_queue=True).take("c", 2),
    "counted while held": held().counts(acquired=1).ack("a"),
    "by priority": in_turns(sent(2).send(2, priority=5), [2], [3, 0], [1]),
    "tenants take turns": in_turns(sent(20, tenant="a").send(tenant="b"), range(10), [20], range(10, 20)),
}

ILLEGAL = [
    ("share-lost", sent()),
    ("share-lost", held()),
    ("share-lost", held().ack("a", "release")),
    ("share-lost", held().ack("a", outcome="fail")),
    ("share-lost", sent(ttl_ms=60_000)),
    ("share-lost", bound("order.paid.late")),
    ("share-lost", committing(read_committed=True).do("commit", "t")),
    ("share-lost", rejected().letter("rejected", 1).redrive()),
    ("share-delivered-again", sent().take("a").reload().take("b")),
    ("share-delivered-again", held().ack("a", "reject").take("b", 2)),
    ("share-delivered-again", rejected().letter("rejected", 1).take("b")),
    (
        "share-delivered-again",
        rejected().letter("rejected", 1).letter("rejected", 1).redrive().take("b").redrive().take("b"),
    ),
    ("share-held-twice", held().take("b", 2).stay("a")),
    ("share-held-twice", held().take("b").stay("a")),
    ("share-held-twice", held().wait(900).ack("a", "renew").wait(200).take("b", 2).stay("a")),
    ("share-false-confirmation", held().reload().fetch("b").ack("a").ack("b")),
    ("share-false-confirmation", held().wait(LOCK_MS).take("b", 2).ack("a")),
    ("share-false-confirmation", held().wait(LOCK_MS).fetch("b", 2).ack("a", is_strict=False).ack("b")),
    (
        "share-false-confirmation",  # offset 0 is unfinished, so the start offset is below 1
        sent(2)
        .fetch("a", 1, [1])
        .wait(LOCK_MS)
        .take("b", 2, [1])
        .ack("a", offsets=[1], is_strict=False)
        .take("b"),
    ),
    ("share-delivery-count", sent().take("a", 2)),
    ("share-delivery-count", held().wait(LOCK_MS).take("b")),
    ("share-delivery-count", held().ack("a", "release").reload().take("b")),
    ("share-delivery-count", sent().fetch("a", outcome="info").take("b", 3)),
    ("share-delivery-count", Story().fetch("a", outcome="info").wait(6_000).send().take("b", 2)),
    ("share-delivery-count", released_twice().take("b", 3)),
    ("share-early", sent(delay_ms=500).wait(400).take("a")),
    ("share-early", sent(deliver_at=20_000).take("a")),
    (
        "share-unexplained",
        Story(has_dead_letters=True).send(delay_ms=60_000, expires_at=1).letter("expired", 0).take("a"),
    ),
    ("share-early", Story().clock(9_000, 100).wait(200).send(delay_ms=500).take("a")),
    ("share-early-retry", backing_off().take("b", 2)),
    ("share-early-retry", backing_off().reload().take("b", 2)),
    ("share-early-retry", backing_off().wait(200).fetch("a", 2).ack("a", "release").wait(200).take("b", 3)),
    ("share-early-retry", held().ack("a", "release", delay_ms=900).wait(800).take("b", 2)),
    ("share-expired-delivered", sent(ttl_ms=100).wait(200).take("a")),
    ("share-expired-delivered", sent(expires_at=10_100).fetch("a").wait(LOCK_MS).take("b", 2)),
    ("share-letter-missing", rejected()),
    ("share-letter-missing", released_twice(has_dead_letters=True)),
    ("share-letter-wrong", held(has_dead_letters=True).ack("a").letter("rejected", 1)),
    ("share-letter-wrong", rejected().letter("rejected", 1, id_=None).redrive().take("b")),
    ("share-letter-wrong", rejected().letter("rejected", 1).letter("rejected", 1).redrive().take("b").calm()),
    ("share-uncommitted", committing(read_committed=True).take("a")),
    ("share-uncommitted", committing(read_committed=True).take("a").do("commit", "t")),
    ("share-unbound", bound("user.new").take("a")),
    ("share-unexpected", sent().take("a", offsets=[0, 1])),
    ("share-unexpected", old().fetch("b", is_gap=True).take("a").log_start(1)),
    ("share-unexpected", old(is_queue=False).take("a").fetch("a", offsets=[999], is_gap=True)),
    ("share-counts", old(is_queue=False).take("a").counts(lost=1)),
    ("share-removed-early", Story(retention_ms=60_000).send().take("a", is_gap=True)),
    ("share-lost", Story(retention_ms=60_000).send()),
    ("share-unexplained", sent().take("a", 2).take("b", 9).ack("c")),
    ("share-removed-early", Story(retention_ms=100).send(delay_ms=500).wait(300).log_start(1)),
    ("share-counts", sent().counts(ready=2).take("a")),
    ("share-counts", sent().counts(ready=1, start_offset=1).take("a")),
    ("share-counts", sent().counts(ready=1, lag=0).take("a")),
    ("share-counts", sent(delay_ms=60_000)),
    ("share-counts", rejected().letter("rejected", 1).counts(dead=2).redrive().take("b")),
    ("share-counts", bound("user.new").counts(lost=1)),
    ("share-counts", Story(read_committed=True).send(transaction="t", ttl_ms=1).counts(expired=1)),
    ("share-counts", sent(delay_ms=60_000).change("cancel").counts(delayed=1)),
    ("share-removed-unfinished", old().log_start(1)),
    ("share-removed-unfinished", old().fetch("a").log_start(1).ack("a")),
    ("share-removed-unfinished", old_and_dead().change("redrive").log_start(1)),
    ("share-removed-early", Story(retention_ms=100).send(age_ms=10_005).log_start(1)),
    ("share-arrival", sent(arrival=9_000).take("a")),
    ("share-early", sent(delay_ms=500, age_ms=5_000).take("a")),
    ("share-lost", sent(delay_ms=500, age_ms=-60_000)),
    ("share-lost", sent(ttl_ms=4_000, age_ms=5_000)),
    ("share-delivered-again", sent().change("cancel").take("a")),
    ("share-delivered-again", old_and_dead().change("drop").redrive().take("b")),
    ("share-false-change", sent().take("a").change("drop")),
    ("share-delivery-count", last_delivery().take("c", 2)),
    (
        "share-delivery-count",
        last_delivery(is_queue=True).fetch("c", 2).fetch("d", 2).fetch("e", 2).take("f", 2),
    ),
    ("share-priority", in_turns(sent().send(priority=5), [0], [1])),
    ("share-unfair", in_turns(sent(20, tenant="a").send(tenant="b"), range(10), range(10, 20), [20])),
    ("share-overlap", of_one_key().fetch("a").take("b", offsets=[1]).ack("a")),
    ("share-overlap", of_one_key().fetch("a").ack("a", "release").take("b", offsets=[1]).take("a", 2)),
    (
        "share-inversion",
        of_one_key().fetch("a").ack("a", outcome="info").take("b", offsets=[1]).reload().take("a"),
    ),
]


@pytest.mark.parametrize("name", LEGAL)
def test_what_is_promised_is_no_anomaly(name):
    assert LEGAL[name].judged() == []


@pytest.mark.parametrize(("kind", "story"), ILLEGAL)
def test_a_broken_promise_is_named(kind, story):
    assert [anomaly.kind for anomaly in story.judged()] == [kind]


@pytest.mark.parametrize(
    "story",
    [
        of_one_key().take("a").take("b", offsets=[1]),
        of_one_key().fetch("a").reload().take("b").take("a", offsets=[1]),
        of_one_key(delay_ms=500).take("a", offsets=[1]).wait(500).take("a"),
        of_one_key()
        .fetch("a")
        .ack("a", "reject")
        .letter("rejected", 1)
        .take("a", offsets=[1])
        .redrive()
        .take("a"),
    ],
    ids=["in turn", "repeated by a new leader", "delayed", "redriven"],
)
def test_the_order_of_a_key_is_kept(story):
    assert story.judged() == []


def test_a_record_that_is_not_due_in_the_end_is_counted_as_delayed():
    assert sent(delay_ms=60_000).judged(delayed=1) == []


def test_a_group_that_never_finishes_is_stuck():
    assert [anomaly.kind for anomaly in sent().judged(ready=1)] == ["share-stuck"]


def test_a_history_without_its_end_proves_nothing():
    around = Surroundings([ClockSpan(0, NEVER, 0)], lambda group, key: [], 0)
    for story in (sent().take("a"), rejected().counts()):
        assert [anomaly.kind for anomaly in check(story.events, around)] == ["gave-up"]


def test_an_anomaly_tells_the_story_of_its_record():
    (anomaly,) = sent().take("a").fetch("b").ack("b", outcome="info").judged()
    assert anomaly.detail == (
        "offset 0 of jobs/0 in group g was delivered after it was finished: delivery 1 of a at 10.020 s to 10.025 s, "
        "accept of a at 10.030 s to 10.035 s, delivery 1 of b at 10.040 s to 10.045 s, "
        "accept of b at 10.050 s (outcome unknown)"
    )
