"""Sends the requests of a transactional producer on behalf of a gRPC client, in transaction protocol V2."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, TypeVar

from odradek.common.slices import Steps, run
from odradek.node.calls.partition_requests import drained, use_topic_ids
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.node.transactions.states import ProducerIdAndEpoch
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import (
    AddOffsetsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
)
from odradek.proto.kafka.request_error import RequestError
from odradek.proto.kafka.schema import Request

RETRY_PAUSE_S: Final = 0.05
FENCED: Final = (
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
)
_REPLACED: Final = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.STALE_MEMBER_EPOCH,
    ErrorCode.UNKNOWN_TOPIC_ID,
)
_WITH_TOPIC_IDS: Final = 6

_Response = InitProducerIdResponse | AddOffsetsToTxnResponse | TxnOffsetCommitResponse | EndTxnResponse
_ResponseT = TypeVar("_ResponseT", bound=_Response)


class ProducerTransaction(NamedTuple):
    """The state of a transactional producer in its current transaction, which the client passes from call to call."""

    transactional_id: str
    producer: ProducerIdAndEpoch
    sequences: dict[tuple[str, int], int]
    """The sequence of each partition's next batch; 0 if it is missing. `PublishService.publish` advances them."""


class GroupMetadata(NamedTuple):
    """The group member for which a transaction commits offsets, like Kafka's ConsumerGroupMetadata."""

    group_id: str
    member_id: str = ""
    generation: int = -1
    instance_id: str | None = None


class TransactionError(RequestError):
    """Reports that a transactional request failed. After a retriable error it may still have taken effect."""


class TransactionRequests(NamedTuple):
    """Sends InitProducerId, TxnOffsetCommit and EndTxn. All methods raise TransactionError.

    A request is retried until `deadline` while its coordinator moves, or writes the previous transaction's markers.
    """

    router: Router
    context: RequestContext
    deadline: float

    async def init(self, transactional_id: str, timeout_ms: int) -> ProducerTransaction:
        given = await self._ask(
            InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
        )
        return ProducerTransaction(
            transactional_id, ProducerIdAndEpoch(given.producer_id, given.producer_epoch), {}
        )

    async def terminate(self, transactional_id: str, timeout_ms: int, start_ms: int) -> None:
        """Abort the transaction that began at `start_ms`, and fence its producer. It ends no other transaction."""
        await self._ask(
            InitProducerIdRequest(
                transactional_id=transactional_id, transaction_timeout_ms=timeout_ms, chosen_start_ms=start_ms
            )
        )

    async def send_offsets(
        self,
        transaction: ProducerTransaction,
        member: GroupMetadata,
        offsets: Iterable[tuple[str, int, int]],
        topic_id: Callable[[str, int], bytes | None] = lambda *_: None,
    ) -> None:
        request = TxnOffsetCommitRequest(
            transactional_id=transaction.transactional_id,
            producer_id=transaction.producer.producer_id,
            producer_epoch=transaction.producer.epoch,
            group_id=member.group_id,
            member_id=member.member_id,
            group_instance_id=member.instance_id,
            generation_id_or_member_epoch=member.generation,
        )

        def add() -> Steps[None]:
            for topic, index, offset in offsets:
                one = request.TxnOffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
                request.topics.append(request.TxnOffsetCommitRequestTopic(name=topic, partitions=[one]))
                yield

        await run(add())
        has_ids = await run(use_topic_ids(request.topics, topic_id))
        await self._ask(request, _WITH_TOPIC_IDS if has_ids else None)

    async def end(self, transaction: ProducerTransaction, *, commits: bool) -> ProducerTransaction:
        """Commit or abort the transaction, and return the producer's state for the next one."""
        name, (producer_id, epoch), _ = transaction
        given = await self._ask(
            EndTxnRequest(
                transactional_id=name, producer_id=producer_id, producer_epoch=epoch, committed=commits
            )
        )
        return ProducerTransaction(name, ProducerIdAndEpoch(given.producer_id, given.producer_epoch), {})

    async def _ask(self, request: Request[_ResponseT], version: int | None = None) -> _ResponseT:
        """Send a request with retries. If a retried commit is fenced, report a timeout: it may have succeeded."""
        may_be_committed = False
        while True:
            try:
                response = await self.router.attempt(self.context, request, self.deadline, version=version)
                error = await run(_error_of(response))
            except NoAnswerError as failure:
                error = failure.error
            if not error:
                return response
            if may_be_committed and error in FENCED:
                raise TransactionError(ErrorCode.REQUEST_TIMED_OUT)
            is_final = not error.retriable or error in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, *_REPLACED)
            if is_final or after(RETRY_PAUSE_S) >= self.deadline:
                raise TransactionError(ErrorCode.ILLEGAL_GENERATION if error in _REPLACED else error)
            may_be_committed = isinstance(request, EndTxnRequest) and request.committed
            await asyncio.sleep(RETRY_PAUSE_S)


def _error_of(response: _Response) -> Steps[ErrorCode]:
    if not isinstance(response, TxnOffsetCommitResponse):
        return ErrorCode(response.error_code)
    error = 0
    for topic in drained(response.topics):
        error = error or topic.partitions[0].error_code
        yield
    return ErrorCode(error)
