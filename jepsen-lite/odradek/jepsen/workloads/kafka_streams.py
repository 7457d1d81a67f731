"""Members of a streams group that speak its protocol on a socket: they take tasks, commit, and leave or vanish.

Only Kafka's Java client has this protocol, and a run needs no Java. The members read no records. In the history, an
active task is the partition that it reads, so the checkers of groups judge it. The offset of a commit is the time in
ns: no other commit has it, and it is above all records.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random
from time import monotonic_ns
from typing import Final
from uuid import uuid4

from odradek.jepsen.history import Writer
from odradek.jepsen.workloads.generator import Lives
from odradek.jepsen.workloads.kafka_wire import Address, GroupCoordinator, NoAnswer, NotSent
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec, split_key
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)
from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatRequest as Heartbeat
from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatResponse as HeartbeatAnswer

_MEMBERS: Final = 3
_ROUND_S: Final = 0.4
_REBALANCE_TIMEOUT_MS: Final = 10_000
_SHARE_THAT_VANISHES: Final = 0.2
_JOIN, _LEAVE = 0, -1
_FENCED: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND)


def topology(group: str, source: str) -> Heartbeat.Topology:
    """Return a topology that repartitions and counts. Each subtopology is named after the topic that it reads."""
    repartition = f"{group}-repartition"
    split = Heartbeat.Subtopology(
        subtopology_id=source, source_topics=[source], repartition_sink_topics=[repartition]
    )
    count = Heartbeat.Subtopology(
        subtopology_id=repartition,
        repartition_source_topics=[Heartbeat.TopicInfo(name=repartition)],
        state_changelog_topics=[Heartbeat.TopicInfo(name=f"{group}-changelog")],
    )
    return Heartbeat.Topology(subtopologies=[split, count])


def _by_topic(keys: Iterable[str]) -> Mapping[str, list[int]]:
    partitions = defaultdict(list)
    for topic, partition in map(split_key, sorted(keys)):
        partitions[topic].append(partition)
    return partitions


def _task_ids(keys: Iterable[str]) -> list[Heartbeat.TaskIds]:
    return [Heartbeat.TaskIds(subtopology_id=name, partitions=some) for name, some in _by_topic(keys).items()]


def _keys(tasks: Iterable[HeartbeatAnswer.TaskIds] | None) -> set[str]:
    return {f"{some.subtopology_id}/{partition}" for some in tasks or () for partition in some.partitions}


class StreamsThread:
    """A member of a streams group, from joining to leaving. Its requests raise NotSent and NoAnswer."""

    def __init__(
        self, coordinator: GroupCoordinator, recorder: Recorder, source: str, process_id: str
    ) -> None:
        self._coordinator = coordinator
        self._group = coordinator.group
        self._recorder = recorder
        self._source = source
        self._process_id = process_id
        self._member_id = str(uuid4())
        self._epoch = _JOIN
        self._active: set[str] = set()
        self._standby: set[str] = set()
        self._target: tuple[set[str], set[str]] = set(), set()
        self._is_revoking = False

    def heartbeat(self) -> None:
        """Send a heartbeat. Revoked tasks are kept for one more round, so that a commit reveals a second owner."""
        request = Heartbeat(
            group_id=self._group,
            member_id=self._member_id,
            member_epoch=self._epoch,
            active_tasks=_task_ids(self._active),
            standby_tasks=_task_ids(self._standby),
            warmup_tasks=[],
        )
        if self._epoch == _JOIN:
            request.topology = topology(self._group, self._source)
            request.rebalance_timeout_ms = _REBALANCE_TIMEOUT_MS
            request.process_id = self._process_id
        answer = self._coordinator.ask(request, 0, HeartbeatAnswer)
        if answer.error_code in _FENCED:
            self._tell("revoked", self._active, {"lost": True})
            self._epoch, self._active, self._standby, self._target = _JOIN, set(), set(), (set(), set())
        elif answer.error_code:
            self._coordinator.forget()
        else:
            self._epoch = answer.member_epoch
            if answer.active_tasks is not None:
                self._target = _keys(answer.active_tasks), _keys(answer.standby_tasks)
            self._is_revoking = not self._is_revoking and not self._active <= self._target[0]
            if not self._is_revoking:
                self._hold(*self._target)

    def _hold(self, active: set[str], standby: set[str]) -> None:
        taken = active - self._active
        self._tell("revoked", self._active - active)
        self._tell("assigned", taken)
        self._active, self._standby = active, standby
        if taken:
            self._read_offsets(taken)

    def _tell(self, f: str, keys: Collection[str], more: Mapping[str, bool] | None = None) -> None:
        if keys:
            value = {"group": self._group, "member": self._recorder.process, "keys": sorted(keys)}
            self._recorder.remark(f, value, more=more)

    def _read_offsets(self, keys: Collection[str]) -> None:
        topics = [
            OffsetFetchRequest.OffsetFetchRequestTopic(name=topic, partition_indexes=partitions)
            for topic, partitions in _by_topic(keys).items()
        ]
        op = self._recorder.invoke("committed", {"group": self._group})
        request = OffsetFetchRequest(group_id=self._group, topics=topics)
        answer = self._coordinator.ask(request, 7, OffsetFetchResponse)
        offsets = {
            f"{topic.name}/{part.partition_index}": part.committed_offset
            for topic in answer.topics
            for part in topic.partitions
            if not part.error_code and not answer.error_code
        }
        self._recorder.complete(
            op, "ok" if offsets else "fail", "committed", {"group": self._group, "offsets": offsets}
        )

    def commit(self) -> None:
        """Commit an offset for each active task that the member believes it owns."""
        if not self._active:
            return
        offset = monotonic_ns()
        request = OffsetCommitRequest(
            group_id=self._group, member_id=self._member_id, generation_id_or_member_epoch=self._epoch
        )
        request.topics = [
            OffsetCommitRequest.OffsetCommitRequestTopic(
                name=topic,
                partitions=[
                    OffsetCommitRequest.OffsetCommitRequestPartition(
                        partition_index=index, committed_offset=offset
                    )
                    for index in partitions
                ],
            )
            for topic, partitions in _by_topic(self._active).items()
        ]
        offsets = dict.fromkeys(sorted(self._active), offset)
        value = {"group": self._group, "member": self._recorder.process, "offsets": offsets}
        op = self._recorder.invoke("commit", value)
        answer = self._coordinator.ask(request, 9, OffsetCommitResponse)
        errors = {ErrorCode(part.error_code) for topic in answer.topics for part in topic.partitions}
        if errors == {ErrorCode.NONE}:
            self._recorder.complete(op, "ok", "commit", value)
        else:  # the proxy repeats some requests, so even a refusal may follow a write
            self._recorder.complete(op, "info", "commit", value, max(errors).name)

    def end(self, *, vanishes: bool) -> None:
        """Give up all tasks and leave the group. A member that `vanishes` lets its session time out instead."""
        self._hold(set(), set())
        if not vanishes:
            request = Heartbeat(group_id=self._group, member_id=self._member_id, member_epoch=_LEAVE)
            self._coordinator.ask(request, 0, HeartbeatAnswer)


def _live(spec: WorkerSpec, writer: Writer, stopping: threading.Event, number: int) -> None:
    random = Random(f"{spec.seed}/{spec.incarnation}/{number}")
    lives = Lives(random, float(spec.options.get("life_s", 10.0)), float(spec.options.get("away_s", 1.0)))
    servers = [server.rpartition(":") for server in spec.bootstrap.split(",")]
    addresses = [Address(host, int(port), spec.ca) for host, _, port in servers]
    coordinator = GroupCoordinator(str(spec.options["group"]), addresses, random)
    recorder = Recorder(writer, f"{spec.name}/{number}")
    while not stopping.is_set():
        member = StreamsThread(coordinator, recorder, min(spec.topics), f"process{max(number, 1)}")
        end = monotonic_ns() + lives.stay_ns()
        while monotonic_ns() < end and not stopping.wait(float(spec.options.get("round_s", _ROUND_S))):
            with suppress(NotSent, NoAnswer):
                member.commit()
            with suppress(NotSent, NoAnswer):
                member.heartbeat()
        with suppress(NotSent, NoAnswer):
            member.end(vanishes=random.random() < _SHARE_THAT_VANISHES)
        recorder = recorder.successor()
        stopping.wait(lives.away_s())
    coordinator.forget()


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> None:
    """Run three members, two with one process id. Options: "group", "round_s" (0.4), "life_s" (10), "away_s" (1)."""
    with ThreadPoolExecutor(_MEMBERS) as pool:
        for member in [pool.submit(_live, spec, writer, stopping, number) for number in range(_MEMBERS)]:
            member.result()
