"""DescribeClientQuotas and AlterClientQuotas. `controller/quotas` has their rules."""

from __future__ import annotations

from odradek.node.app.context import RequestContext
from odradek.node.app.quotas import addresses_of
from odradek.node.controller import quotas
from odradek.node.services import Services
from odradek.proto import slices
from odradek.proto.kafka.messages.quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)


def describe(
    node: Services, context: RequestContext, request: DescribeClientQuotasRequest, version: int
) -> slices.Steps[DescribeClientQuotasResponse]:
    return (yield from quotas.describe(node.image.quotas, request))


async def alter(
    node: Services, context: RequestContext, request: AlterClientQuotasRequest, version: int
) -> AlterClientQuotasResponse:
    hosts = await slices.run(_new_hosts(node.image.quotas, request))
    unknown = {host for host in hosts if not await addresses_of(host)}
    if not request.validate_only:
        await node.data_format.require_tables()
    return await node.controller.run(lambda image: quotas.alter(image.quotas, request, unknown))


def _new_hosts(table: quotas.Table, request: AlterClientQuotasRequest) -> slices.Steps[set[str]]:
    """The quota of a host that has lost its address can still be removed."""
    hosts = set()
    for entry in request.entries:
        yield
        for part in entry.entity[:1]:
            if (
                part.entity_type == quotas.IP
                and part.entity_name
                and ((quotas.IP, part.entity_name),) not in table
            ):
                hosts.add(part.entity_name)
    return hosts
