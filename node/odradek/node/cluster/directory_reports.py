"""Tells the controller in which log directory each replica of this broker is (AssignReplicasToDirs, KIP-858).

The controller needs that to know which replicas go offline when a directory fails.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from odradek.node.requests.router import Router, after
from odradek.node.runtime.attempts import attempt_until_done
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.log_dirs import AssignReplicasToDirsRequest

Replica = tuple[bytes, int]
"""A replica of this broker, as (topic id, partition)."""

REPORTS_MAX: Final = 500
"""The limit for replicas in one request, because it is built in one turn of the event loop."""
RETRY_MS_MIN: Final = 50
RETRY_MS_MAX: Final = 5_000
_TIMEOUT_S: Final = 2

log = logging.getLogger(__name__)


class DirectoryReports:
    """Tells the controller the log directories of replicas (AssignReplicasToDirs), and retries failed requests."""

    def __init__(self, broker_id: int, broker_epoch: Callable[[], int], router: Router) -> None:
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._router = router
        self._waiting: dict[Replica, tuple[bytes, bool]] = {}
        """For each replica that is not reported yet: its directory id, and whether it is damaged."""
        self._work: asyncio.Task[None] | None = None

    def report(
        self, topic_id: bytes, partition: int, directory_id: bytes, *, is_damaged: bool = False
    ) -> None:
        """Queue the report that a replica is in this log directory, and start to send it."""
        self._waiting.pop((topic_id, partition), None)
        self._waiting[topic_id, partition] = directory_id, is_damaged
        if self._work is None or self._work.done():
            self._work = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        if self._work is not None:
            self._work.cancel()

    async def _run(self) -> None:
        await attempt_until_done(
            lambda: self._waiting, self._send, "a report of log directories", RETRY_MS_MIN, RETRY_MS_MAX
        )

    async def _send(self) -> bool:
        """Send one request with the oldest reports. Return False if it has to be sent again."""
        _, are_damaged = next(iter(self._waiting.values()))
        oldest = islice(self._waiting.items(), REPORTS_MAX)
        batch = {replica: told for replica, told in oldest if told[1] is are_damaged}
        request = _request(self._broker_id, self._broker_epoch(), {at: told[0] for at, told in batch.items()})
        request.are_damaged = are_damaged
        response = await self._router.send(self._router.own, request, after(_TIMEOUT_S))
        if response.error_code:  # errors of single replicas are final
            log.debug("AssignReplicasToDirs: %s", ErrorCode(response.error_code).name)
            return False
        for replica, told in batch.items():
            if self._waiting.get(replica) is told:  # a newer report, even an equal one, may be accepted now
                del self._waiting[replica]
        return True


def _request(
    broker_id: int, broker_epoch: int, batch: Mapping[Replica, bytes]
) -> AssignReplicasToDirsRequest:
    asked = AssignReplicasToDirsRequest
    by_directory: dict[bytes, dict[bytes, list[int]]] = {}
    for (topic_id, partition), directory_id in batch.items():
        by_directory.setdefault(directory_id, {}).setdefault(topic_id, []).append(partition)
    return asked(
        broker_id=broker_id,
        broker_epoch=broker_epoch,
        directories=[
            asked.DirectoryData(
                id=directory_id,
                topics=[
                    asked.TopicData(
                        topic_id=topic_id,
                        partitions=[asked.PartitionData(partition_index=index) for index in partitions],
                    )
                    for topic_id, partitions in topics.items()
                ],
            )
            for directory_id, topics in by_directory.items()
        ],
    )
