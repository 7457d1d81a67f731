"""What the clients of a simulation asked and were told, as a history that the checkers of jepsen-lite judge.

Those checkers decide about lost, duplicated and reordered records, committed offsets, and created and deleted topics.
This module adds what jepsen-lite cannot check: its client libraries show neither producer ids nor generations, and its
logs may have holes. tests/sim/README.md lists the invariants.

An operation that was not answered may have happened, then or later: it stays without a completion.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import Any

from tests.sim.verdict import Verdict

from odradek.jepsen.checkers import groups, metadata, order, queue
from odradek.jepsen.checkers.analysis import Analysis
from odradek.jepsen.history import Event, Type

TopicPartition = tuple[str, int]
Records = Sequence[tuple[int, bytes]]
"""Offsets and values."""


def _key(tp: TopicPartition) -> str:
    return f"{tp[0]}/{tp[1]}"


class History:
    """Of one run. `now_us` is the world's time, the same for all."""

    def __init__(self, verdict: Verdict, now_us: Callable[[], int]) -> None:
        self.verdict = verdict
        self.on_not_leader: Callable[[TopicPartition, int], None] = lambda tp, crc: None
        self.on_acked: Callable[[TopicPartition, int], None] | None = None
        """Hears of every acknowledged (partition, last offset) of acks=all."""
        self.on_shown: Callable[[TopicPartition, int], None] = lambda tp, offset: None
        """Hears of the last offset of every Fetch with records."""
        self._now_us = now_us
        self._events: list[Event] = []
        self._operations = count()
        self._numbers: dict[tuple[TopicPartition, bytes], int] = {}  # checkers know a record by a number
        self._producer_ids: dict[tuple[int, int], bytes] = {}
        self._owners: dict[tuple[str, int], dict[TopicPartition, str]] = {}
        self._members: dict[tuple[str, int], tuple[str, ...]] = {}
        self._established: dict[str, list[tuple[int, int]]] = {}  # group -> (time, generation)

    def invoke(self, process: str, f: str, value: Any, **more: Any) -> Event:
        """A request is about to leave. `odradek.jepsen.history` has the shape of `value` for each `f`."""
        event = Event(self._now_ns(), process, next(self._operations), "invoke", f, value, None, more)
        self._events.append(event)
        return event

    def complete(self, asked: Event, outcome: Type = "ok", **told: Any) -> None:
        """`told`: the fields in which the completion differs from the invocation."""
        self._events.append(asked._replace(time=self._now_ns(), type=outcome, **told))

    def _now_ns(self) -> int:
        return self._now_us() * 1000

    # -- producing

    def on_producer_id(self, producer_id: int, epoch: int, owner: bytes) -> None:
        known = self._producer_ids.setdefault((producer_id, epoch), owner)
        self.verdict.check(
            known == owner, "I1 a producer id is given out once", producer_id, epoch, known, owner
        )

    def on_sent(self, producer: str, tp: TopicPartition, values: Sequence[bytes]) -> Event:
        """A batch is one operation, however often the producer sends it."""
        self.verdict.count("records sent", len(values))
        numbers = [self._numbers.setdefault((tp, value), len(self._numbers)) for value in values]
        return self.invoke(producer, "send", [("send", _key(tp), number) for number in numbers])

    def on_acknowledged(self, tp: TopicPartition, sent: Event, base_offset: int) -> None:
        """acks=all was answered. `base_offset` -1: a duplicate whose offset the answer does not tell."""
        told = [
            ("send", key, (base_offset + at if base_offset >= 0 else None, number))
            for at, (_, key, number) in enumerate(sent.value)
        ]
        self.complete(sent, value=told)
        self.verdict.count("records acknowledged", len(told))
        if base_offset >= 0 and self.on_acked is not None:
            self.on_acked(tp, base_offset + len(told) - 1)

    # -- reading

    def on_read(
        self, reader: str, tp: TopicPartition, position: int, records: Records, group: str | None = None
    ) -> None:
        """A Fetch from `position` returned `records`."""
        if records:
            self._poll(reader, tp, {_key(tp): position}, records, group=group)
            self.verdict.count("records read", len(records))
            self.on_shown(tp, records[-1][0])

    def _poll(self, reader: str, tp: TopicPartition, seek: Any, records: Records, **more: Any) -> None:
        key = _key(tp)
        self.complete(self.invoke(reader, "assign", [key], seek=seek))
        pairs = [(offset, self._numbers.get((tp, value))) for offset, value in records]
        corrupt = [(key, offset, "no producer sent it") for offset, number in pairs if number is None]
        asked = self.invoke(reader, "poll", [("poll",)], **more)
        self.complete(asked, value=[("poll", {key: pairs})], more={"corrupt": corrupt})

    def on_out_of_range(self, tp: TopicPartition, offset: int) -> None:
        """A leader knows nothing of an offset up to which others have read."""
        self.verdict.violate("P5 what was read stays (offset out of range)", tp, offset)

    # -- groups

    def on_members(self, group: str, generation: int, members: Sequence[str]) -> None:
        """The leader of a generation was told who is in it."""
        known = self._members.setdefault((group, generation), tuple(members))
        self.verdict.check(
            known == tuple(members),
            "G1 a generation has one set of members",
            group,
            generation,
            known,
            members,
        )

    def on_assigned(self, group: str, generation: int, member: str, owned: Sequence[TopicPartition]) -> None:
        owners = self._owners.setdefault((group, generation), {})
        for tp in owned:
            owner = owners.setdefault(tp, member)
            self.verdict.check(
                owner == member,
                "G1 one owner per partition and generation",
                group,
                generation,
                tp,
                owner,
                member,
            )
        established = self._established.setdefault(group, [])
        if not established or established[-1][1] < generation:
            established.append((self._now_ns(), generation))
        self.verdict.count("assignments")

    def on_commit_sent(self, member: str, group: str, tp: TopicPartition, offset: int) -> Event:
        return self.invoke(member, "commit", {"group": group, "offsets": {_key(tp): offset}})

    def on_commit_acknowledged(self, commit: Event, generation: int) -> None:
        self.complete(commit)
        established = self._established.get(commit.value["group"], ())
        newest = max((number for at, number in established if at < commit.time), default=-1)
        self.verdict.check(
            newest <= generation,
            "G3 commits of an old generation are refused",
            commit.value,
            generation,
            newest,
        )
        self.verdict.count("commits")

    def on_committed_read(self, asked: Event, offsets: Mapping[TopicPartition, int]) -> None:
        """An OffsetFetch found `offsets` (-1: none)."""
        self.complete(asked, value={"offsets": {_key(tp): offset for tp, offset in offsets.items()}})
        self.verdict.count("committed offsets read", len(offsets))

    # -- judging

    def check(self) -> None:
        """Judge the history so far. An acknowledged record may still be unread."""
        self._judge(allowed=("unseen",))

    def check_final(self, contents: Mapping[TopicPartition, Records]) -> None:
        """`contents`: every record of every partition, as a consumer reads it once all is healed."""
        before = len(self._events)
        for tp, records in contents.items():
            self._poll("final reader", tp, "beginning", records, final=True)
        self._judge()
        del self._events[before:]  # a test may go on, and these reads would hide a later loss
        for tp, records in contents.items():
            for expected, (offset, _) in enumerate(records):
                self.verdict.check(offset == expected, "P5 offsets have no holes", tp, expected, offset)

    def _judge(self, allowed: Sequence[str] = ()) -> None:
        analysis = Analysis.of(self._events)
        for anomaly in (
            *queue.check(analysis),
            *order.check(analysis),
            *groups.check(analysis.operations, analysis.events),
            *metadata.check(analysis.operations),
        ):
            self.verdict.check(anomaly.kind in allowed, anomaly.kind, anomaly.detail)
