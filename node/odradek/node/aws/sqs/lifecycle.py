"""The actions that create, find, purge and delete a queue."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import (
    INVALID_ATTRIBUTE_VALUE,
    INVALID_PARAMETER_VALUE,
    OVER_LIMIT,
    QUEUE_NAME_EXISTS,
    SERVICE_UNAVAILABLE,
    AwsError,
)
from odradek.node.aws.json_attributes import is_same_value
from odradek.node.aws.permissions import (
    accountable_principal,
    require_to_create_queue,
    require_to_delete_queue,
    require_to_describe_queue,
    require_to_name_dead_letter_queue,
    require_to_purge,
)
from odradek.node.aws.policies import check_unrestricting
from odradek.node.aws.sqs.attribute_rules import checked_changes, merged
from odradek.node.aws.sqs.attributes import attribute_texts
from odradek.node.aws.sqs.lookup import (
    check_not_restoring,
    check_not_standby,
    existing_queue,
    find_queue,
    permitted_queue,
    url_of,
)
from odradek.node.aws.sqs.redrive_policies import check_dead_letter_queue, dead_letter_name
from odradek.node.aws.sqs.shapes import (
    CreateQueueRequest,
    CreateQueueResult,
    DeleteQueueRequest,
    GetQueueUrlRequest,
    GetQueueUrlResult,
    PurgeQueueRequest,
)
from odradek.node.aws.sqs.tags import check_tags
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.sqs_queues import new_sqs_queue, stored_attributes, stored_tags, with_attributes
from odradek.proto.aws.names import is_fifo_name, is_queue_name


async def create_queue(call: AwsCall, request: CreateQueueRequest) -> CreateQueueResult:
    name = request.queue_name
    changes = checked_attributes(name, request.attributes)
    check_unrestricting(call, changes, INVALID_ATTRIBUTE_VALUE)
    check_tags(name, request.tags)
    require_to_create_queue(call, name)
    check_not_standby(call.ports.image(), INVALID_PARAMETER_VALUE)
    check_not_restoring(call.ports.image(), name)
    if find_queue(call.ports.image(), name) is None:
        await _create(call, name, changes, request.tags)
    else:
        await call.queues.catalog.spread()  # its creator may still be waiting for the other nodes
    queue = find_queue(call.ports.image(), name)
    if queue is None:
        raise AwsError(SERVICE_UNAVAILABLE, f"Another client has deleted the queue {name} meanwhile.")
    _check_same(queue, changes, request.tags)
    return CreateQueueResult(queue_url=url_of(call, name))


def checked_attributes(name: str, asked: Mapping[str, str]) -> dict[str, str]:
    """Validate the name and the attributes of a new queue, and return those in their normal forms."""
    is_fifo = asked.get("FifoQueue", "").lower() == "true"
    if is_queue_name(name) and is_fifo_name(name) == is_fifo:
        return checked_changes(asked, is_fifo=is_fifo)
    if is_fifo:
        raise AwsError(
            INVALID_PARAMETER_VALUE,
            "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores,"
            " must end with .fifo suffix and be 1 to 80 in length.",
        )
    raise AwsError(
        INVALID_PARAMETER_VALUE,
        "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length",
    )


async def _create(call: AwsCall, name: str, changes: Mapping[str, str], tags: Mapping[str, str]) -> None:
    image = call.ports.image()
    if policy := changes.get("RedrivePolicy"):
        target = dead_letter_name(policy)
        require_to_name_dead_letter_queue(call, target)
        check_dead_letter_queue(name, policy, find_queue(image, target))
    check_room(call, len(image.declared_queues))
    await store_new_queue(call, name, changes, tags)


def check_room(call: AwsCall, count: int) -> None:
    """Refuse a further queue in a cluster that has `count`, unless it is below its limit."""
    most = call.ports.config().amqp_max_queues
    if count >= most:
        raise AwsError(OVER_LIMIT, f"The cluster has {count} queues, and odradek.amqp.max.queues is {most}.")


async def store_new_queue(
    call: AwsCall, name: str, changes: Mapping[str, str], tags: Mapping[str, str]
) -> None:
    """Create a queue that has passed all checks, unless it exists."""
    now_ms = call.ports.wall_ms()
    queue = new_sqs_queue(name, merged({}, changes), tags, now_ms)
    queue.principal = accountable_principal(call)
    queue.client_host = call.context.client_host
    await call.queues.catalog.create(queue)


def _check_same(queue: DeclaredQueueRecord, changes: Mapping[str, str], tags: Mapping[str, str]) -> None:
    """Refuse a creation that asks for other values than the queue has. What it does not mention may differ."""
    current = attribute_texts(queue)
    asked = attribute_texts(with_attributes(queue, merged(stored_attributes(queue), changes), 0))
    exists = "A queue already exists with the same name and"
    for name in changes:
        if not is_same_value(name, asked.get(name, ""), current.get(name, "")):
            raise AwsError(QUEUE_NAME_EXISTS, f"{exists} a different value for attribute {name}")
    if tags and tags != stored_tags(queue):
        raise AwsError(QUEUE_NAME_EXISTS, f"{exists} different tags")


async def get_queue_url(call: AwsCall, request: GetQueueUrlRequest) -> GetQueueUrlResult:
    require_to_describe_queue(call, request.queue_name)
    queue = existing_queue(call, request.queue_name)
    return GetQueueUrlResult(queue_url=url_of(call, queue.name))


async def purge_queue(call: AwsCall, request: PurgeQueueRequest) -> None:
    await call.queues.catalog.purge(permitted_queue(call, request.queue_url, require_to_purge))


async def delete_queue(call: AwsCall, request: DeleteQueueRequest) -> None:
    queue = permitted_queue(call, request.queue_url, require_to_delete_queue)
    catalog = call.queues.catalog
    await catalog.delete(queue, catalog.topic_id(queue))
