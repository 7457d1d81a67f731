"""The actions that read and change a queue's attributes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import INVALID_ATTRIBUTE_VALUE, missing_parameter
from odradek.node.aws.permissions import (
    require_to_configure_queue,
    require_to_describe_queue,
    require_to_redirect_dead_letters,
)
from odradek.node.aws.policies import check_unrestricting
from odradek.node.aws.sqs.access_policy import with_permission, without_permission
from odradek.node.aws.sqs.attribute_rules import checked_changes, is_settable, merged, unknown_attribute
from odradek.node.aws.sqs.attributes import attribute_texts
from odradek.node.aws.sqs.lookup import arn_of, find_queue, permitted_queue
from odradek.node.aws.sqs.redrive_policies import check_dead_letter_queue, dead_letter_name
from odradek.node.aws.sqs.shapes import (
    AddPermissionRequest,
    GetQueueAttributesRequest,
    GetQueueAttributesResult,
    RemovePermissionRequest,
    SetQueueAttributesRequest,
)
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.sqs_queues import stored_attributes, with_attributes
from odradek.proto.aws.names import is_fifo_name

_ALL: Final = "All"
_VISIBLE: Final = "ApproximateNumberOfMessages"
_IN_FLIGHT: Final = "ApproximateNumberOfMessagesNotVisible"
_DELAYED: Final = "ApproximateNumberOfMessagesDelayed"
_NEED_COUNT: Final = frozenset({_ALL, _VISIBLE, _IN_FLIGHT, _DELAYED})


async def get_queue_attributes(call: AwsCall, request: GetQueueAttributesRequest) -> GetQueueAttributesResult:
    queue = permitted_queue(call, request.queue_url, require_to_describe_queue)
    assert queue.sqs is not None
    texts = attribute_texts(queue)
    texts["QueueArn"] = arn_of(call, queue.name)
    texts["CreatedTimestamp"] = str(queue.sqs.created_ms // 1000)
    texts["LastModifiedTimestamp"] = str(queue.sqs.changed_ms // 1000)
    names = request.attribute_names
    for name in names:
        if not (name in texts or name in _NEED_COUNT or is_settable(name, is_fifo=is_fifo_name(queue.name))):
            raise unknown_attribute(name)
    if not _NEED_COUNT.isdisjoint(names):
        texts |= await _counts(call, queue)
    if _ALL not in names:
        texts = {name: texts[name] for name in names if name in texts}
    return GetQueueAttributesResult(attributes=texts or None)


async def _counts(call: AwsCall, queue: DeclaredQueueRecord) -> dict[str, str]:
    counts = await call.queues.catalog.count(queue)
    return {
        _VISIBLE: str(counts.ready),
        _IN_FLIGHT: str(counts.acquired),
        _DELAYED: str(counts.delayed),
    }


async def set_queue_attributes(call: AwsCall, request: SetQueueAttributesRequest) -> None:
    queue = permitted_queue(call, request.queue_url, require_to_configure_queue)
    if not request.attributes:
        raise missing_parameter("Attribute.Name")
    changes = checked_changes(request.attributes, is_fifo=is_fifo_name(queue.name))
    check_unrestricting(call, changes, INVALID_ATTRIBUTE_VALUE)
    if policy := changes.get("RedrivePolicy"):
        target = dead_letter_name(policy)
        require_to_redirect_dead_letters(call, queue.name, target)
        check_dead_letter_queue(queue.name, policy, find_queue(call.ports.image(), target))
    await _change(call, queue, lambda stored: changes)


async def add_permission(call: AwsCall, request: AddPermissionRequest) -> None:
    queue = permitted_queue(call, request.queue_url, require_to_configure_queue)
    arn = arn_of(call, queue.name)
    await _change(
        call, queue, lambda stored: {"Policy": with_permission(stored.get("Policy", ""), arn, request)}
    )


async def remove_permission(call: AwsCall, request: RemovePermissionRequest) -> None:
    queue = permitted_queue(call, request.queue_url, require_to_configure_queue)
    label = request.label
    await _change(call, queue, lambda stored: {"Policy": without_permission(stored.get("Policy", ""), label)})


async def _change(
    call: AwsCall, queue: DeclaredQueueRecord, changes_to: Callable[[Mapping[str, str]], Mapping[str, str]]
) -> None:
    """Change some attributes. `changes_to` gets the stored ones, and again if another client has changed them."""

    def changed(current: DeclaredQueueRecord) -> DeclaredQueueRecord:
        stored = stored_attributes(current)
        return with_attributes(current, merged(stored, changes_to(stored)), call.ports.wall_ms())

    await call.queues.catalog.update(queue, changed)
