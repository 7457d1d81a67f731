"""Serves DescribeLogDirs and AlterReplicaLogDirs, which moves a replica to another disk while it is in use.

Moves are limited in number and by `replica.alter.log.dirs.io.max.bytes.per.second`. `storage/manager/future_log` copies
the log. A move that a stop or a crash has interrupted must be requested again.

Source: KIP-113; Kafka 4.3 ReplicaManager.alterReplicaLogDirs."""

from __future__ import annotations

import asyncio
import logging
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from odradek.common.slices import Steps, collect, run
from odradek.node.metadata.image import UNASSIGNED_DIRECTORY, TopicImage, assigned_directory
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.port import DiskError
from odradek.storage.manager.future_log import NAME_MAX, FutureLog, SourceGoneError, future_name
from odradek.storage.manager.log_dirs import DescribedDir, LogDirs
from odradek.storage.partition.partition_log import PartitionLog

MOVES_AT_ONCE: Final = 2
STEP_BYTES: Final = 512 * 1024
"""A move copies this much before it yields to the event loop, which takes about a millisecond."""
_UNIQUE_LENGTH: Final = 32
_RETRY_S: Final = 0.01

log = logging.getLogger(__name__)


class LogDirsService:
    """Describes the log directories and moves replicas between them. Paths are absolute, as Kafka's tools expect.

    `unique` returns a 32-character id for the name of a future log. `rate` limits all moves together, in bytes/s."""

    def __init__(
        self,
        replicas: Replicas,
        log_dirs: LogDirs,
        topics: Callable[[], Iterable[TopicImage]],
        wall_ms: Callable[[], int],
        unique: Callable[[], str],
        rate: Callable[[], int],
        on_moved: Callable[[PartitionLog], None],
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._topics = topics
        self._wall_ms = wall_ms
        self._unique = unique
        self._rate = rate
        self._turns = asyncio.Semaphore(MOVES_AT_ONCE)
        self._moves: set[asyncio.Task[None]] = set()
        self._on_moved = on_moved

    def directories(self, wanted: Collection[tuple[str, int]] | None) -> Steps[list[DescribedDir]]:
        """Describe every log directory, with the logs of the `wanted` partitions (None for all)."""
        directories = yield from self._log_dirs.describe(wanted)
        yield from self._add_unwritten(directories, wanted)
        return [described._replace(path=os.path.abspath(described.path)) for described in directories]

    def _add_unwritten(
        self, directories: Sequence[DescribedDir], wanted: Collection[tuple[str, int]] | None
    ) -> Steps[None]:
        """Add the replicas that have no log yet, with size 0, to the directory where their first write will go."""
        by_path = {log_dir.path: log_dir.partitions for log_dir in directories if log_dir.online}
        known: defaultdict[str, set[int]] = defaultdict(set)
        for log_dir in directories:
            for name, index, _ in log_dir.partitions:
                known[name].add(index)
                yield
        names = None if wanted is None else set((yield from collect(name for name, _ in wanted)))
        for topic in self._topics() if names is None or names else ():
            yield
            for index, partition_image in enumerate(
                topic.partitions if names is None or topic.name in names else ()
            ):
                key = (topic.name, index)
                if (
                    self._replicas.node_id in partition_image.replicas
                    and index not in known[topic.name]
                    and (wanted is None or key in wanted)
                    and (partitions := by_path.get(self._future_path(topic, index))) is not None
                ):
                    partitions.append((*key, 0))
                yield

    def _future_path(self, topic: TopicImage, index: int) -> str:
        """Return the directory in which a replica's log will be created; empty if that is not available."""
        partition_image = topic.partitions[index]
        path = self._replicas.wanted_path(partition_image)
        if (
            path is None
            and assigned_directory(partition_image, self._replicas.node_id) == UNASSIGNED_DIRECTORY
        ):
            log = self._replicas.find_log(topic.name, index)
            path = None if log is None else log.log_dir.path
        return path or ""

    def move(self, path: str, topic: str, index: int) -> ErrorCode:
        """Start to move a local replica to the log directory `path`. This replaces a move of it that is under way.

        Returns NONE if the move is started or done. Errors: INVALID_TOPIC_EXCEPTION if the future log's name would be
        too long, LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR while a directory is offline, UNKNOWN_TOPIC_OR_PARTITION, and
        REPLICA_NOT_AVAILABLE if this broker has no replica."""
        if len(future_name(f"{topic}-{index}", "0" * _UNIQUE_LENGTH)) > NAME_MAX:
            return ErrorCode.INVALID_TOPIC_EXCEPTION
        target = next(
            (log_dir for log_dir in self._log_dirs.dirs if os.path.abspath(log_dir.path) == path), None
        )
        if target is None:
            return ErrorCode.LOG_DIR_NOT_FOUND
        if target.error is not None:
            return ErrorCode.KAFKA_STORAGE_ERROR
        partition = self._replicas.find_local(topic, index)
        if isinstance(partition, ErrorCode):
            elsewhere = partition is ErrorCode.NOT_LEADER_OR_FOLLOWER
            return ErrorCode.REPLICA_NOT_AVAILABLE if elsewhere else partition
        return self._move(partition, target)

    def _move(self, partition: LocalPartition, target: LogDirectory) -> ErrorCode:
        source = partition.log
        under_way = self._log_dirs.future(source.topic, source.partition)
        if under_way is not None and under_way.target is target:
            return ErrorCode.NONE
        self._log_dirs.cancel_move(source.topic, source.partition)
        if source.log_dir is target:
            return ErrorCode.NONE
        if source.is_offline or any(log_dir.error is not None for log_dir in self._log_dirs.dirs):
            return ErrorCode.KAFKA_STORAGE_ERROR  # the replica might be in the offline directory
        if source.name in source.log_dir.lost_names:
            return ErrorCode.KAFKA_STORAGE_ERROR  # after a restart, the target would not know of the loss
        if source.is_blank:
            self._replace(self._log_dirs.relocate_blank(source, target))
            return ErrorCode.NONE
        future = self._log_dirs.begin_move(source, target, self._unique())
        task = asyncio.get_running_loop().create_task(self._carry_out(future))
        self._moves.add(task)
        task.add_done_callback(self._moves.discard)
        return ErrorCode.NONE

    async def stop(self) -> None:
        """End the moves under way; their copies are removed at the next start."""
        for task in self._moves:
            task.cancel()
        await asyncio.gather(*self._moves, return_exceptions=True)

    async def _carry_out(self, future: FutureLog) -> None:
        """Run one move to its end. If the move fails, the partition keeps its old log."""
        source, path = future.source, future.target.path
        try:
            async with self._turns:
                while True:
                    await future.catch_up(STEP_BYTES, lambda: max(self._rate(), 1) / MOVES_AT_ONCE)
                    if await run(self._finish(future)):
                        break
                    await asyncio.sleep(_RETRY_S)
        except SourceGoneError:
            log.info("the move of %s to %s was cancelled", source.name, path)
        except DiskError as error:
            log.error("%s could not be moved to %s: %s", source.name, path, error)
            if self._log_dirs.future(source.topic, source.partition) is future:
                self._log_dirs.on_move_failed(future, error)
            self._fail_if_lost(source)
        except Exception:
            log.exception("%s could not be moved to %s", source.name, path)
            self._log_dirs.cancel_move(source.topic, source.partition)
        else:
            log.info("%s was moved from %s to %s", source.name, source.log_dir.path, path)

    def _finish(self, future: FutureLog) -> Steps[bool]:
        moved = yield from self._log_dirs.finish_move(future, self._wall_ms())
        if moved is not None:
            self._replace(moved)
            yield from moved.prepare_append()
        return moved is not None

    def _replace(self, moved: PartitionLog) -> None:
        self._replicas.replace_log(moved)
        self._on_moved(moved)

    def _fail_if_lost(self, source: PartitionLog) -> None:
        """After a failed move, fail the partition's waiting requests if its original log is offline."""
        if source.is_offline:
            self._replicas.on_log_dir_failure([source])
