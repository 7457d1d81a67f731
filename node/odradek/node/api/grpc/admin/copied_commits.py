"""Translates the commits of `transactions/copied_commits` for gRPC's snapshot, and from RestoreCommits."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import check, invalid
from odradek.node.transactions.states import EPOCH_MAX
from odradek.proto.kafka.messages.between_nodes import (
    CopiedCommit,
    ExportShardResponse,
    RestoreCommitsRequest,
)
from odradek.proto.packed_commits import COMMITS_AT_ONCE, pack
from odradek.v1 import backup_service_pb2 as pb


def add_commits(snapshot: pb.ClusterSnapshot, responses: Iterable[ExportShardResponse]) -> Steps[None]:
    """Add the commits of the transactions that count by the snapshot's `last_transactions`."""
    counted = pb.TransactionCommits()
    for one in (one for response in responses for one in response.commits):
        if one.number <= snapshot.last_transactions.get(one.producer_id, 0):
            counted.commits.add(
                transactional_id=one.transactional_id,
                producer_id=one.producer_id,
                producer_epoch=one.producer_epoch,
                number=one.number,
                may_be_bumped=one.may_be_bumped,
            )
        if len(counted.commits) == COMMITS_AT_ONCE:
            snapshot.packed_commits.append(pack(counted))
            counted.Clear()
        yield
    if counted.commits:
        snapshot.packed_commits.append(pack(counted))


async def requests_by_shard(call: GrpcCall, request: pb.RestoreCommitsRequest) -> list[RestoreCommitsRequest]:
    """Check a call's commits, and sort them by the shards of their transactional ids. Raises StatusError."""
    if len(request.commits) > COMMITS_AT_ONCE:
        raise invalid(f"commits: a call takes at most {COMMITS_AT_ONCE}")
    shards = call.node.coordinators
    requests = [
        RestoreCommitsRequest(shard=index, replaces=request.replaces) for index in range(shards.shard_count)
    ]

    def sort() -> Steps[None]:
        for one in request.commits:
            commit = _checked(one)
            requests[shards.shard(commit.transactional_id).index].commits.append(commit)
            yield

    await run(sort())
    return [one for one in requests if one.commits or one.replaces]


def _checked(commit: pb.TransactionCommit) -> CopiedCommit:
    name = short_id(required(commit.transactional_id, "transactional_id"), "transactional_id")
    if commit.producer_id < 0 or not 0 <= commit.producer_epoch <= EPOCH_MAX + 1:
        raise invalid(f"the commit of {name[:200]!r} has an invalid producer id or epoch")
    # Its number stays behind: the records have other producer ids here.
    return CopiedCommit(
        transactional_id=name,
        producer_id=commit.producer_id,
        producer_epoch=commit.producer_epoch,
        may_be_bumped=commit.may_be_bumped,
    )


async def store_commits(own: GrpcCall, requests: list[RestoreCommitsRequest]) -> None:
    for response in await asyncio.gather(*map(own.send, requests)):
        check(response.error_code)
