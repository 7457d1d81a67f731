"""Assigns each partition that this broker follows to the fetchers for its leader and its log directory."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.replication.follower.fetcher_kinds import FetcherKind
from odradek.node.replication.follower.follower import FollowerPorts, LeaderFetchers, ReplicaFetcher
from odradek.node.replication.follower.mending import mend
from odradek.node.replication.follower.session_handler import FetchState


class ReplicaFetchers:
    """Starts the fetchers for a leader when this broker first follows it, and stops them when no partition is left."""

    def __init__(self, ports: FollowerPorts) -> None:
        self._ports = ports
        self._sources: dict[tuple[int, str], LeaderFetchers] = {}
        """The fetchers by the leader's id and the path of the local log directory."""
        self._source_of: dict[LocalPartition, LeaderFetchers] = {}
        self._wait_ms_max: int | None = None
        self._is_stopped = False

    def __len__(self) -> int:
        return len(self._sources)

    def follow(self, partition: LocalPartition) -> None:
        """Start to fetch the partition from its current leader, if it has one."""
        leader = partition.replica.leader
        key = (leader, partition.log.log_dir.path)
        if self._source_of.get(partition) is not self._sources.get(key):
            self.unfollow(partition)
        if leader < 0 or self._is_stopped or partition.log.is_offline:
            return
        source = self._sources.get(key)
        if source is None:
            source = LeaderFetchers(leader, self._ports, self._wait_ms_max)
            self._sources[key] = source
        self._source_of[partition] = source
        for fetcher in source.by_kind:
            fetcher.unfollow(partition)
        kind = FetcherKind.MAIN if self._ports.node_id in partition.replica.isr else FetcherKind.LAGGING
        followed = FetchState(partition.topic_id, partition.index, kind)
        is_damaged = partition.log.damaged_offset >= 0
        source.by_kind[kind].follow(partition, followed, mend(self._ports, partition) if is_damaged else None)

    def unfollow(self, partition: LocalPartition) -> None:
        source = self._source_of.pop(partition, None)
        if source is None:
            return
        for fetcher in source.by_kind:
            fetcher.unfollow(partition)
        if not len(source):
            source.stop()
            self._sources = {key: one for key, one in self._sources.items() if one is not source}

    @property
    def is_catching_up(self) -> bool:
        """Whether a replica lags behind its leader's high watermark."""
        return any(len(source.by_kind[FetcherKind.LAGGING]) for source in self._sources.values())

    def waiting(self, *, only_main: bool) -> Iterator[ReplicaFetcher]:
        """Yield the fetchers that wait for a response of their leader."""
        for source in self._sources.values():
            for fetcher in [source.by_kind[FetcherKind.MAIN]] if only_main else source.by_kind:
                if fetcher.is_waiting:
                    yield fetcher

    def limit_max_wait(self, wait_ms_max: int | None) -> None:
        """Limit `max_wait_ms` of all fetchers while many partitions are about to be added. None lifts the limit."""
        self._wait_ms_max = wait_ms_max
        for source in self._sources.values():
            source.wait_ms_max = wait_ms_max

    def on_throttle_changed(self) -> None:
        """Let delayed partitions be fetched again now, because the replication throttle may have changed."""
        if self._source_of:
            slices.spawn(self._end_delays())

    def _end_delays(self) -> Steps[None]:
        for partition in list(self._source_of):
            self.end_delay(partition)
            yield

    def end_delay(self, partition: LocalPartition) -> None:
        """Fetch a delayed partition again now, unless a throttle still applies to it."""
        if (source := self._source_of.get(partition)) is not None:
            for fetcher in source.by_kind:
                fetcher.end_delay(partition)

    def on_log_dir_failure(self, partitions: Iterable[LocalPartition]) -> None:
        """Stop following these partitions, whose disk has failed."""
        if self._source_of:
            slices.spawn(self._unfollow_each(partitions))

    def _unfollow_each(self, partitions: Iterable[LocalPartition]) -> Steps[None]:
        for partition in partitions:
            self.unfollow(partition)
            yield

    def stop(self) -> None:
        self._is_stopped = True
        for source in self._sources.values():
            source.stop()
        self._sources.clear()
        self._source_of.clear()
