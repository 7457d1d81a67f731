"""Handles the APIs of the transaction coordinator. The state table in `transactions/states` decides what they do.

EndTxn follows protocol V2 from version 5 on. AddPartitionsToTxn is a client's request up to version 3, and from 4 on
that of a partition leader (`transactions/verification`). Two-phase commit (KIP-939) is not implemented.

Source: Kafka 4.4's KafkaApis and TransactionCoordinator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from odradek.common.slices import Steps, collect, run
from odradek.node.coordinator.runtime import Shard
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS, INTERNAL_TOPIC_IDS
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.regex import compile_pattern
from odradek.node.transactions.shard import TransactionShard, TxnResponse
from odradek.node.transactions.states import (
    EPOCH_MAX,
    UNKNOWN,
    Delay,
    ProducerIdAndEpoch,
    TxnEvent,
    TxnRequest,
    TxnState,
)
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import (
    AddOffsetsToTxnRequest,
    AddOffsetsToTxnResponse,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    ListTransactionsRequest,
    ListTransactionsResponse,
)

_FIRST_BATCHED: Final = 4
_FIRST_OF_V2: Final = 5
_NOT_YET: Final = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
"""Kafka's error while no producer id is available. A producer would take the controller's own errors as fatal."""
_STATE_NAMES: Final = {*(state.title for state in TxnState), "Dead", "PrepareEpochFence"}
_TopicResult = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult


async def _ask(node: Node, request: TxnRequest) -> tuple[ErrorCode, TxnResponse]:
    """Run a request on the coordinator shard of its transactional id.

    This node may have lost the shard's leadership unnoticed, so a result that wrote no record needs a quorum's
    confirmation. A successful add or verify does not: partitions detect a stale one (`transactions/states`).
    """
    if not request.transactional_id:
        return ErrorCode.INVALID_REQUEST, TxnResponse(ErrorCode.INVALID_REQUEST)
    shard, is_confirmed = node.coordinators.shard(request.transactional_id), False
    while True:
        answer = await shard.write(TransactionShard, TransactionShard.ask, request).wait()
        if isinstance(answer, ErrorCode):
            return answer, TxnResponse(answer)
        if isinstance(answer.outcome, Delay):
            if (spare := await node.producer_id_allocator.take()) is None:
                return _NOT_YET, answer
            # With the producer id that it had in another cluster, a commit from there would look like one from here.
            if not shard.machine(TransactionShard).copied.has(request.transactional_id, spare):
                request = request._replace(spare_producer_id=spare)
        elif is_confirmed or not _needs_confirmation(request, answer):
            return answer.outcome, answer
        elif error := await shard.confirm():
            return error, answer
        else:
            is_confirmed = True


def _needs_confirmation(request: TxnRequest, answer: TxnResponse) -> bool:
    if answer.is_written or answer.outcome is ErrorCode.CONCURRENT_TRANSACTIONS:
        return False
    return answer.outcome is not ErrorCode.NONE or request.event not in (TxnEvent.ADD, TxnEvent.VERIFY)


def _of_client(
    context: RequestContext, event: TxnEvent, request: AddOffsetsToTxnRequest | EndTxnRequest
) -> TxnRequest:
    producer = ProducerIdAndEpoch(request.producer_id, request.producer_epoch)
    return TxnRequest(
        event,
        request.transactional_id,
        producer,
        connection_id=context.connection_id,
        connected_ms=context.connected_ms,
    )


async def init_producer_id(
    node: Node, context: RequestContext, request: InitProducerIdRequest, version: int
) -> InitProducerIdResponse:
    """Return a producer id and epoch. Without a transactional id, the id is always new and no epoch is bumped."""
    if (request.producer_id < 0) != (request.producer_epoch < 0) or request.transactional_id == "":
        return error_response(request, ErrorCode.INVALID_REQUEST)
    if request.enable2_pc or request.keep_prepared_txn:
        reason = "two-phase commit is not supported: remove transaction.two.phase.commit.enable"
        node.rejections.warn(context, reason)
        refusal = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        return error_response(request, refusal if request.enable2_pc else ErrorCode.UNSUPPORTED_VERSION)
    if request.transactional_id is None:
        if (producer_id := await node.producer_id_allocator.take()) is None:
            return error_response(request, _NOT_YET)
        return InitProducerIdResponse(producer_id=producer_id, producer_epoch=0)
    if not 0 < request.transaction_timeout_ms <= node.coordinator_config.transaction_max_timeout_ms:
        return error_response(request, ErrorCode.INVALID_TRANSACTION_TIMEOUT)
    producer = ProducerIdAndEpoch(max(request.producer_id, -1), max(request.producer_epoch, -1))
    asked = TxnRequest(
        TxnEvent.INIT,
        request.transactional_id,
        producer,
        timeout_ms=request.transaction_timeout_ms,
        chosen_start_ms=request.chosen_start_ms,
    )
    error, answer = await _ask(node, asked)
    if error:
        return error_response(request, error)
    given = answer.transaction.producer
    return InitProducerIdResponse(producer_id=given.producer_id, producer_epoch=given.epoch)


async def add_partitions_to_txn(
    node: Node, context: RequestContext, request: AddPartitionsToTxnRequest, version: int
) -> AddPartitionsToTxnResponse:
    response = AddPartitionsToTxnResponse()
    if version < _FIRST_BATCHED:
        producer = ProducerIdAndEpoch(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch)
        asked = TxnRequest(TxnEvent.ADD, request.v3_and_below_transactional_id, producer)
        asked = asked._replace(connection_id=context.connection_id, connected_ms=context.connected_ms)
        results, _ = await _add(node, asked, request.v3_and_below_topics, may_name_groups=False)
        response.results_by_topic_v3_and_below = results
    for one in request.transactions:
        event = TxnEvent.VERIFY if one.verify_only else TxnEvent.ADD
        asked = TxnRequest(
            event, one.transactional_id, ProducerIdAndEpoch(one.producer_id, one.producer_epoch)
        )
        results, number = await _add(node, asked, one.topics, may_name_groups=True)
        response.results_by_transaction.append(
            response.AddPartitionsToTxnResult(transactional_id=one.transactional_id, topic_results=results)
        )
        if request.include_numbers:
            response.numbers.append(number)
    return response


async def _add(
    node: Node,
    asked: TxnRequest,
    topics: list[AddPartitionsToTxnRequest.AddPartitionsToTxnTopic],
    *,
    may_name_groups: bool,
) -> tuple[list[_TopicResult], int]:
    """Add partitions to a transaction or verify them, all or none. Returns their results, and the counter that tells
    this transaction from the producer's earlier ones."""

    def refusal(name: str, index: int) -> ErrorCode:
        if name in INTERNAL_TOPIC_IDS:
            is_shard = name == CONSUMER_OFFSETS and 0 <= index < node.coordinators.shard_count
            return ErrorCode.NONE if may_name_groups and is_shard else ErrorCode.TOPIC_AUTHORIZATION_FAILED
        return ErrorCode.NONE if node.image.partition(name, index) else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    partitions: dict[str, frozenset[int]] = {}

    def take_in() -> Steps[bool]:
        for topic in topics:
            for index in topic.partitions:
                if refusal(topic.name, index):
                    return False
                yield
            if topic.partitions:
                partitions[topic.name] = frozenset(topic.partitions).union(partitions.get(topic.name, ()))
        return True

    if not await run(take_in()):
        return await run(
            _results(topics, lambda *key: refusal(*key) or ErrorCode.OPERATION_NOT_ATTEMPTED)
        ), -1
    if not partitions:
        return await run(_results(topics, refusal)), -1
    error, answer = await _ask(node, asked._replace(partitions=partitions))
    known = answer.transaction.partitions

    def error_of(name: str, index: int) -> ErrorCode:
        is_verified = error is ErrorCode.TRANSACTION_ABORTABLE and index in known.get(name, ())
        return ErrorCode.NONE if is_verified else error

    return await run(_results(topics, error_of)), answer.transaction.number


def _results(
    topics: Iterable[AddPartitionsToTxnRequest.AddPartitionsToTxnTopic],
    error_of: Callable[[str, int], ErrorCode],
) -> Steps[list[_TopicResult]]:
    results, result = [], AddPartitionsToTxnResponse.AddPartitionsToTxnPartitionResult
    for topic in topics:
        partitions = yield from collect(
            result(partition_index=index, partition_error_code=error_of(topic.name, index))
            for index in topic.partitions
        )
        results.append(_TopicResult(name=topic.name, results_by_partition=partitions))
    return results


async def add_offsets_to_txn(
    node: Node, context: RequestContext, request: AddOffsetsToTxnRequest, version: int
) -> AddOffsetsToTxnResponse:
    shard = {CONSUMER_OFFSETS: frozenset((node.coordinators.shard(request.group_id).index,))}
    error, _ = await _ask(node, _of_client(context, TxnEvent.ADD, request)._replace(partitions=shard))
    return AddOffsetsToTxnResponse(error_code=error)


async def end_txn(
    node: Node, context: RequestContext, request: EndTxnRequest, version: int
) -> EndTxnResponse:
    """Respond when the outcome is in the shard's log. The markers are written afterwards."""
    events = (
        (TxnEvent.ABORT, TxnEvent.COMMIT)
        if version >= _FIRST_OF_V2
        else (TxnEvent.ABORT_V1, TxnEvent.COMMIT_V1)
    )
    error, answer = await _ask(node, _of_client(context, events[request.committed], request))
    if error is ErrorCode.INVALID_PRODUCER_ID_MAPPING and request.committed:
        return _commit_of_other_cluster(node, request, version)
    if error:
        return EndTxnResponse(error_code=error)
    given = answer.transaction.producer
    return EndTxnResponse(producer_id=given.producer_id, producer_epoch=given.epoch)


def _commit_of_other_cluster(node: Node, request: EndTxnRequest, version: int) -> EndTxnResponse:
    copied = node.coordinators.shard(request.transactional_id).machine(TransactionShard).copied
    error = copied.answer(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        bumps_epoch=version >= _FIRST_OF_V2,
    )
    if error:
        return EndTxnResponse(error_code=error)
    return EndTxnResponse(
        producer_id=request.producer_id, producer_epoch=min(request.producer_epoch + 1, EPOCH_MAX)
    )


async def describe_transactions(
    node: Node, context: RequestContext, request: DescribeTransactionsRequest, version: int
) -> DescribeTransactionsResponse:
    shards = await run(collect(map(node.coordinators.shard, request.transactional_ids)))
    distinct = dict.fromkeys(shards)
    errors = dict(zip(distinct, await asyncio.gather(*map(Shard.confirm, distinct)), strict=True))

    def described(name: str, shard: Shard) -> DescribeTransactionsResponse.TransactionState:
        result = DescribeTransactionsResponse.TransactionState(transactional_id=name)
        found = shard.machine(TransactionShard).describe(name)
        if not name or errors[shard] or found is UNKNOWN:
            missing = errors[shard] or ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
            result.error_code = missing if name else ErrorCode.INVALID_REQUEST
            return result
        result.transaction_state, (result.producer_id, result.producer_epoch) = (
            found.state.title,
            found.producer,
        )
        result.transaction_timeout_ms, result.transaction_start_time_ms = found.timeout_ms, found.start_ms
        result.topics = [
            DescribeTransactionsResponse.TopicData(topic=topic, partitions=sorted(indexes))
            for topic, indexes in found.partitions.items()
        ]
        return result

    states = await run(collect(map(described, request.transactional_ids, shards)))
    return DescribeTransactionsResponse(transaction_states=states)


def list_transactions(
    node: Node, context: RequestContext, request: ListTransactionsRequest, version: int
) -> Steps[ListTransactionsResponse]:
    """List the transactional ids of the shards that this node leads."""
    if not request.include_shards and not node.image.live_brokers:
        # Metadata lists only this node now, so the client would take its transactions for all transactions.
        return ListTransactionsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    text = request.transactional_id_pattern
    try:
        pattern = compile_pattern(text) if text else None
    except ValueError:
        return ListTransactionsResponse(error_code=ErrorCode.INVALID_REGULAR_EXPRESSION)
    states, producer_ids = set(request.state_filters), set(request.producer_id_filters)
    response = ListTransactionsResponse(unknown_state_filters=sorted(states - _STATE_NAMES))
    shards, now_ms = [], node.wall_ms()
    for number, shard in enumerate(node.coordinators.read_all(TransactionShard)):
        if shard is ErrorCode.NOT_COORDINATOR:
            continue
        if isinstance(shard, ErrorCode):
            return ListTransactionsResponse(error_code=shard)
        shards.append(number)
        for name in list(shard.stored):
            found = shard.describe(name)
            state, producer_id = found.state.title, found.producer.producer_id
            is_wanted = (
                (not states or state in states)
                and (not producer_ids or producer_id in producer_ids)
                and (request.duration_filter < 0 or now_ms - found.start_ms > request.duration_filter)
            )
            if is_wanted and found is not UNKNOWN and (pattern is None or pattern.fullmatch(name)):
                response.transaction_states.append(
                    response.TransactionState(
                        transactional_id=name, producer_id=producer_id, transaction_state=state
                    )
                )
            yield
    if request.include_shards:
        response.shards = shards
    return response
