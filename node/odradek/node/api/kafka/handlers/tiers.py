"""Handles the requests between nodes for tiered storage: ChangeTier on the controller, the others on a broker."""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.tiers import AskedChange, change_tier
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.tiers import (
    ChangeTierRequest,
    ChangeTierResponse,
    ProbeStoreRequest,
    ProbeStoreResponse,
    ReadObjectRequest,
    ReadObjectResponse,
    ReportTiersRequest,
    ReportTiersResponse,
)


async def change(
    node: Node, context: RequestContext, request: ChangeTierRequest, version: int
) -> ChangeTierResponse:
    asked = AskedChange(
        topic_id=request.topic_id,
        partition=request.partition,
        leader_epoch=request.leader_epoch,
        change=request.change,
        offset=request.offset,
        packed_object=request.packed_object,
    )

    def decide(image: MetadataImage) -> ControllerResult[ChangeTierResponse]:
        try:
            records = change_tier(image, asked, node.random, node.wall_ms())
        except ItemError as refused:
            refusal = ChangeTierResponse(error_code=refused.error, error_message=refused.message)
            return ControllerResult([], refusal)
        return ControllerResult(records, ChangeTierResponse())

    response = await node.controller.run(decide)
    response.metadata_offset = node.image.applied_index
    return response


async def probe(
    node: Node, context: RequestContext, request: ProbeStoreRequest, version: int
) -> ProbeStoreResponse:
    if node.tiers is None:
        message = (
            "it was started without odradek.remote.storage.url, which every broker needs for tiered storage"
        )
        return ProbeStoreResponse(error_code=ErrorCode.INVALID_CONFIG, error_message=message)
    from odradek.node.tiers.probe import take_step

    return await take_step(node.tiers.store, node.config.remote_storage_url, request)


async def read_object(
    node: Node, context: RequestContext, request: ReadObjectRequest, version: int
) -> ReadObjectResponse:
    if node.tiers is None:
        return ReadObjectResponse(error_code=ErrorCode.INVALID_CONFIG)
    return await node.tiers.reader.read_for_other(request)


def report(
    node: Node, context: RequestContext, request: ReportTiersRequest, version: int
) -> Steps[ReportTiersResponse]:
    if node.tiers is None or node.service_state.why_out:  # other nodes may lead its partitions by now
        return ReportTiersResponse()
    yield from node.tiers.room.take_requests(request.unwanted)
    return (yield from node.tiers.report(set(request.topic_ids)))
