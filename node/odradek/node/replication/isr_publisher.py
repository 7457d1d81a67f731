"""Sends the leader's ISR changes to the active controller in AlterPartition requests (KIP-497, KIP-903).

One request is in flight at a time, with the oldest PROPOSALS_MAX proposals. After a failure they are sent again with
exponential backoff, together with newer ones. That is harmless: a controller that has applied a change before answers
that the partition epoch is stale, and the next metadata image has the result.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from itertools import islice
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.partition.isr import IsrAnswer, IsrProposal
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.ports import AlterPartition
from odradek.node.runtime.attempts import attempt_until_done
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import AlterPartitionRequest, AlterPartitionResponse

log = logging.getLogger(__name__)

PROPOSALS_MAX: Final = 500
"""The most ISR changes in a request. It becomes one entry of the metadata log, which other changes wait for."""
RETRY_MS_MIN: Final = 20
RETRY_MS_MAX: Final = 1_000

Key = tuple[bytes, int]
"""Topic id and partition."""


def build_request(
    broker_id: int, broker_epoch: int, waiting: dict[Key, tuple[LocalPartition, IsrProposal]]
) -> Steps[AlterPartitionRequest]:
    topics: dict[bytes, AlterPartitionRequest.TopicData] = {}
    for (topic_id, index), (_, proposal) in waiting.items():
        topic = topics.get(topic_id)
        if topic is None:
            topic = topics[topic_id] = AlterPartitionRequest.TopicData(topic_id=topic_id, partitions=[])
        members = [
            AlterPartitionRequest.BrokerState(broker_id=one, broker_epoch=epoch)
            for one, epoch in proposal.members
        ]
        topic.partitions.append(
            AlterPartitionRequest.PartitionData(
                partition_index=index,
                leader_epoch=proposal.leader_epoch,
                new_isr_with_epochs=members,
                partition_epoch=proposal.partition_epoch,
            )
        )
        yield
    return AlterPartitionRequest(broker_id=broker_id, broker_epoch=broker_epoch, topics=list(topics.values()))


class IsrPublisher:
    """Batches the ISR changes of all partitions into AlterPartition requests, like Kafka's AlterPartitionManager.

    `on_answer` is called with each partition's result, and returns True to have that change sent again."""

    def __init__(
        self,
        node_id: int,
        broker_epoch: Callable[[], int],
        alter_partition: AlterPartition,
        on_answer: Callable[[LocalPartition, IsrProposal, IsrAnswer], bool],
    ) -> None:
        self._node_id = node_id
        self._broker_epoch = broker_epoch
        self._alter_partition = alter_partition
        self._waiting: dict[Key, tuple[LocalPartition, IsrProposal]] = {}
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False
        self._on_answer = on_answer

    def propose(self, partition: LocalPartition, proposal: IsrProposal) -> None:
        """Queue a proposal. It replaces an earlier one of the partition that was not sent yet."""
        self._waiting[partition.topic_id, partition.index] = (partition, proposal)
        if self._task is None and not self._is_stopped:
            self._task = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        self._is_stopped = True
        self._waiting.clear()
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        try:
            await attempt_until_done(
                lambda: self._waiting, self._send, "a change of the ISR", RETRY_MS_MIN, RETRY_MS_MAX
            )
        finally:
            self._task = None

    async def _send(self) -> bool:
        """Send one AlterPartition request. False if some of its proposals have to be sent again."""
        waiting = {key: self._waiting.pop(key) for key in list(islice(self._waiting, PROPOSALS_MAX))}
        sent = {key: one for key, one in waiting.items() if one[0].replica.proposal is one[1]}
        try:
            if sent:
                await self._ask(sent)
        finally:  # after a bug, too: a replica whose proposal is dropped never makes another one
            is_kept = self._keep(sent)
        return not is_kept

    async def _ask(self, sent: dict[Key, tuple[LocalPartition, IsrProposal]]) -> None:
        """Send the proposals in an AlterPartition request, and leave in `sent` only those that must be retried."""
        request = await slices.run(build_request(self._node_id, self._broker_epoch(), sent))
        try:
            response = await self._alter_partition(request)
        except (ConnectionError, TimeoutError) as error:
            log.debug("AlterPartition: %s", error)
            return
        if response.error_code != ErrorCode.NONE:
            log.debug("AlterPartition: %s", ErrorCode(response.error_code).name)
            return
        await slices.run(self._take(response, sent))

    def _take(
        self, response: AlterPartitionResponse, sent: dict[Key, tuple[LocalPartition, IsrProposal]]
    ) -> Steps[None]:
        for topic in response.topics:
            for answered in topic.partitions:
                key = (topic.topic_id, answered.partition_index)
                known = sent.get(key)
                if known is not None and not self._answer(*known, answered):
                    del sent[key]
                yield

    def _answer(
        self, partition: LocalPartition, proposal: IsrProposal, answered: AlterPartitionResponse.PartitionData
    ) -> bool:
        """Pass one partition's result to `on_answer`. True if the proposal has to be sent again."""
        try:
            answer = IsrAnswer(
                ErrorCode(answered.error_code),
                tuple(answered.isr),
                answered.leader_epoch,
                answered.partition_epoch,
            )
            return self._on_answer(partition, proposal, answer)
        except Exception:  # a bug in one partition must not keep the answers from the others
            log.exception(
                "%s: the controller's answer to a change of the ISR could not be processed", partition
            )
            return True

    def _keep(self, unanswered: dict[Key, tuple[LocalPartition, IsrProposal]]) -> bool:
        """Queue the unanswered proposals again, unless they are outdated. True if any was queued."""
        kept = False
        for key, (partition, proposal) in unanswered.items():
            if key not in self._waiting and partition.replica.proposal is proposal and not self._is_stopped:
                self._waiting[key] = (partition, proposal)
                kept = True
        return kept
