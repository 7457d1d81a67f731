"""Handles AlterReplicaLogDirs and DescribeLogDirs.

The response to a move leaves when the move begins. Its copy is described as a future replica.
"""

from __future__ import annotations

from odradek.common.slices import Steps, collect, release
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.log_dirs import (
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
)
from odradek.storage.manager.log_dirs import DescribedDir

_Partition = DescribeLogDirsResponse.DescribeLogDirsPartition


def alter_replica_log_dirs(
    node: Node, context: RequestContext, request: AlterReplicaLogDirsRequest, version: int
) -> Steps[AlterReplicaLogDirsResponse]:
    wanted: dict[str, dict[int, str]] = {}
    for directory in request.dirs:
        for topic in directory.topics:
            for index in topic.partitions:
                wanted.setdefault(topic.name, {})[index] = directory.path
                yield
    response = AlterReplicaLogDirsResponse()
    result = response.AlterReplicaLogDirPartitionResult
    for name, paths in wanted.items():
        moves = []
        for index, path in paths.items():
            yield from node.replicas.prepare(name, index)
            moves.append(result(partition_index=index, error_code=node.log_moves.move(path, name, index)))
            yield
        response.results.append(response.AlterReplicaLogDirTopicResult(topic_name=name, partitions=moves))
    return response


def describe_log_dirs(
    node: Node, context: RequestContext, request: DescribeLogDirsRequest, version: int
) -> Steps[DescribeLogDirsResponse]:
    asked = set()
    for topic in request.topics or ():
        for index in topic.partitions:
            asked.add((topic.topic, index))
            yield
    response = DescribeLogDirsResponse()
    for described in (yield from node.log_moves.directories(None if request.topics is None else asked)):
        response.results.append((yield from _directory(described)))
        response.results[-1].is_cordoned = node.image.is_cordoned(node.node_id)
        yield from release(described.partitions)
    return response


def _directory(described: DescribedDir) -> Steps[DescribeLogDirsResponse.DescribeLogDirsResult]:
    by_topic: dict[str, list[_Partition]] = {}
    for topic, index, size in described.partitions:
        by_topic.setdefault(topic, []).append(_Partition(partition_index=index, partition_size=size))
        yield
    for topic, index, size, lag in described.futures:
        by_topic.setdefault(topic, []).append(
            _Partition(partition_index=index, partition_size=size, offset_lag=lag, is_future_key=True)
        )
        yield
    return DescribeLogDirsResponse.DescribeLogDirsResult(
        error_code=ErrorCode.NONE if described.online else ErrorCode.KAFKA_STORAGE_ERROR,
        log_dir=described.path,
        topics=(
            yield from collect(
                DescribeLogDirsResponse.DescribeLogDirsTopic(name=topic, partitions=partitions)
                for topic, partitions in by_topic.items()
            )
        ),
        total_bytes=described.total_bytes,
        usable_bytes=described.usable_bytes,
    )
