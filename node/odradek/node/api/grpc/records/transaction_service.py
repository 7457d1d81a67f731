"""Implements gRPC's TransactionService: the transactions of a producer, and their administration."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.admin.group_service import LIST_TIMEOUT_S
from odradek.node.api.grpc.arguments import (
    non_empty,
    one_of,
    put_transaction,
    required,
    short_id,
    transaction_of,
)
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import StatusError, check, error_message, invalid, refused
from odradek.node.calls.partition_requests import drained
from odradek.node.gateway.transactions import GroupMetadata, TransactionError, TransactionRequests
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.requests.coordinator_proxy import proxy_of
from odradek.node.transactions.states import TxnState
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    ListTransactionsRequest,
)
from odradek.v1 import transaction_service_pb2 as pb

TIMEOUT_MS: Final = 60_000
_STATES: Final = {state.title: getattr(pb, f"TRANSACTION_STATE_{state.name}") for state in TxnState}

_Ended = TypeVar("_Ended", pb.CommitTransactionResponse, pb.AbortTransactionResponse)


def _requests(call: GrpcCall) -> TransactionRequests:
    call.require_service()
    return TransactionRequests(call.node.router, call.context, call.give_up_s)


def _id_of(
    request: pb.InitTransactionsRequest | pb.GetTransactionRequest | pb.TerminateTransactionRequest,
) -> str:
    return short_id(required(request.transactional_id, "transactional_id"), "transactional_id")


async def init_transactions(
    call: GrpcCall, request: pb.InitTransactionsRequest
) -> pb.InitTransactionsResponse:
    timeout_ms = request.timeout_ms or min(TIMEOUT_MS, call.node.config.transaction_max_timeout_ms)
    answer = pb.InitTransactionsResponse()
    await run(put_transaction(answer.transaction, await _requests(call).init(_id_of(request), timeout_ms)))
    return answer


async def send_offsets(call: GrpcCall, request: pb.SendOffsetsRequest) -> pb.SendOffsetsResponse:
    transaction = await run(transaction_of(request.transaction))
    non_empty(request.offsets, "offsets")
    member = GroupMetadata(short_id(required(request.group_id, "group_id"), "group_id"))
    if request.member_id or request.generation > 0:
        if not request.member_id or request.generation < 1:
            raise invalid("give both member_id and generation of the last Assigned, or neither")
        member = member._replace(member_id=request.member_id, generation=request.generation)
    await _requests(call).send_offsets(
        transaction, member, ((one.topic, one.partition, one.offset) for one in request.offsets)
    )
    return pb.SendOffsetsResponse()


async def commit_transaction(
    call: GrpcCall, request: pb.CommitTransactionRequest
) -> pb.CommitTransactionResponse:
    return await _end(call, request, pb.CommitTransactionResponse(), commits=True)


async def abort_transaction(
    call: GrpcCall, request: pb.AbortTransactionRequest
) -> pb.AbortTransactionResponse:
    return await _end(call, request, pb.AbortTransactionResponse(), commits=False)


async def _end(
    call: GrpcCall,
    request: pb.CommitTransactionRequest | pb.AbortTransactionRequest,
    answer: _Ended,
    *,
    commits: bool,
) -> _Ended:
    following = await _requests(call).end(await run(transaction_of(request.transaction)), commits=commits)
    await run(put_transaction(answer.transaction, following))
    return answer


async def list_transactions(
    call: GrpcCall, request: pb.ListTransactionsRequest
) -> pb.ListTransactionsResponse:
    """Merge a page from each coordinator node into one. The result is complete if every shard has answered."""
    for state in request.states:
        one_of(state, {name: number for name, number in pb.TransactionState.items() if number}, "states")
    paging = Paging("transactions", sorted(set(request.states)), request.page_size, request.page_token)
    states = [name for name, number in _STATES.items() if number in request.states]
    found: dict[str, pb.TransactionDescription] = {}
    leaders = [proxy_of(call.node.image, one) for one in call.node.coordinators.leaders()]
    missing = set(range(len(leaders)))

    async def ask(node: int) -> bool:
        """Add a page of the node's transactions to `found`, and return whether the node has more."""
        try:
            asked = ListTransactionsRequest(state_filters=states, include_shards=True)
            listed = await call.send_to(node, asked, LIST_TIMEOUT_S)
            names = (one.transactional_id for one in drained(listed.transaction_states))
            page, token = await run(paging.take(names, lambda name: (name,)))
            details = await call.send_to(
                node, DescribeTransactionsRequest(transactional_ids=page), LIST_TIMEOUT_S
            )
            for one in details.transaction_states:
                if one.error_code != ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:  # else the id has just expired
                    check(one.error_code)
                    found[one.transactional_id] = _description(one, node)
        except StatusError:
            return False
        missing.difference_update(listed.shards or ())
        return bool(token)

    has_more = any(await asyncio.gather(*map(ask, sorted({one for one in leaders if one is not None}))))
    page, token = await run(paging.take(found, lambda name: (name,)))
    answer = pb.ListTransactionsResponse(
        transactions=[found[name] for name in page],
        next_page_token=paging.token((page[-1],)) if page and has_more else token,
    )
    if missing:
        message = f"{len(missing)} of {len(leaders)} coordinators did not answer"
        answer.errors.append(error_message(ErrorCode.COORDINATOR_NOT_AVAILABLE, message))
    return answer


async def get_transaction(call: GrpcCall, request: pb.GetTransactionRequest) -> pb.GetTransactionResponse:
    described, coordinator_id = await _describe(call, _id_of(request))
    answer = pb.GetTransactionResponse(transaction=_description(described, coordinator_id))

    def add_partitions() -> Steps[None]:
        for topic in described.topics:
            for index in () if topic.topic == CONSUMER_OFFSETS else topic.partitions:
                answer.transaction.partitions.add(topic=topic.topic, partition=index)
                yield

    await run(add_partitions())
    return answer


async def terminate_transaction(
    call: GrpcCall, request: pb.TerminateTransactionRequest
) -> pb.TerminateTransactionResponse:
    """Abort a transaction with InitProducerId. Only an open one, so as not to add an id or fence an idle producer."""
    name = _id_of(request)
    described, _ = await _describe(call, name)
    if described.transaction_state != TxnState.ONGOING.title:
        message = f"no transaction is open (the state is {described.transaction_state}): nothing was changed"
        raise refused(ErrorCode.INVALID_TXN_STATE, message, transactional_id=name)
    start_ms = described.transaction_start_time_ms
    ended = refused(
        ErrorCode.INVALID_TXN_STATE,
        "that transaction has ended, and no later one was aborted",
        transactional_id=name,
    )
    # The coordinator checks the start too, in one step with the abort. One of release 0.6.0 does not.
    if request.HasField("start_time_ms") and request.start_time_ms != start_ms:
        raise ended
    timeout_ms = min(described.transaction_timeout_ms, call.node.config.transaction_max_timeout_ms)
    try:
        await _requests(call).terminate(name, timeout_ms, start_ms)
    except TransactionError as failure:
        if failure.error is ErrorCode.INVALID_TXN_STATE:
            raise ended from None
        raise
    return pb.TerminateTransactionResponse()


async def _describe(
    call: GrpcCall, name: str
) -> tuple[DescribeTransactionsResponse.TransactionState, int | None]:
    asked = DescribeTransactionsRequest(transactional_ids=[name])
    (described,) = (await call.send(asked)).transaction_states
    check(described.error_code, transactional_id=name)
    return described, proxy_of(call.node.image, call.node.router.owner(asked))


def _description(
    described: DescribeTransactionsResponse.TransactionState, coordinator_id: int | None
) -> pb.TransactionDescription:
    return pb.TransactionDescription(
        transactional_id=described.transactional_id,
        state=_STATES[described.transaction_state],
        producer_id=described.producer_id,
        producer_epoch=described.producer_epoch,
        timeout_ms=described.transaction_timeout_ms,
        start_time_ms=described.transaction_start_time_ms,
        coordinator_id=-1 if coordinator_id is None else coordinator_id,
        has_offsets=any(topic.topic == CONSUMER_OFFSETS for topic in described.topics),
    )
