"""Stores `odradek.amqp.authorization=queue` when a node starts in a cluster that has ACLs and routes of 0.4.0.

`controller/amqp_authorization` would do so at the next change, but the controller may still run 0.4.0.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common import slices
from odradek.node.controller.amqp_authorization import (
    AMQP_AUTHORIZATION,
    AT_EACH_QUEUE,
    UNDECIDED,
    has_acls_and_routes,
)
from odradek.node.gateway.call import CallPorts
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest

_TIMEOUT_S: Final = 10.0
_PAUSE_S: Final = 1.0


async def keep_earlier_rule(ports: CallPorts, first_image: MetadataImage) -> None:
    if ports.config().amqp_authorization != UNDECIDED:
        return
    if not await slices.run(has_acls_and_routes(first_image)):
        return
    request = IncrementalAlterConfigsRequest()
    config = request.AlterableConfig(name=AMQP_AUTHORIZATION, value=AT_EACH_QUEUE, only_missing=True)
    request.resources = [request.AlterConfigsResource(resource_type=ResourceType.BROKER, configs=[config])]
    while True:
        response = await ports.router.send(ports.router.own, request, after(_TIMEOUT_S))
        if not response.responses[0].error_code:
            return
        await asyncio.sleep(_PAUSE_S)
