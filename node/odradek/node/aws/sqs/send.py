"""Serves SendMessage and SendMessageBatch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import BATCH_REQUEST_TOO_LONG, INVALID_PARAMETER_VALUE, AwsError, AwsErrorType
from odradek.node.aws.messages.message import MESSAGE_BYTES_MAX
from odradek.node.aws.permissions import require_to_send
from odradek.node.aws.shapes import BatchResultErrorEntry
from odradek.node.aws.sqs.attributes import QueueAttributes, attributes_of
from odradek.node.aws.sqs.batches import check_entry_ids, failed_entry
from odradek.node.aws.sqs.drafts import NO_DEDUPLICATION_ID, Draft, checked_draft, sent_size
from odradek.node.aws.sqs.lookup import permitted_queue
from odradek.node.aws.sqs.sending import Outgoing, Sent, store_messages
from odradek.node.aws.sqs.shapes import (
    SendMessageBatchRequest,
    SendMessageBatchRequestEntry,
    SendMessageBatchResult,
    SendMessageBatchResultEntry,
    SendMessageRequest,
    SendMessageResult,
)

_EMPTY_VALUE: Final = AwsErrorType("EmptyValue", "EmptyValue")


async def send_message(call: AwsCall, request: SendMessageRequest) -> SendMessageResult:
    queue = permitted_queue(call, request.queue_url, require_to_send)
    draft = checked_draft(call, attributes_of(queue), request)
    (sent,) = await store_messages(call, [Outgoing(queue, draft.message)])
    if isinstance(sent, AwsError):
        raise sent
    return SendMessageResult(
        message_id=sent.message_id,
        md5_of_message_body=draft.body_md5,
        md5_of_message_attributes=draft.attributes_md5,
        md5_of_message_system_attributes=draft.system_attributes_md5,
        sequence_number=sent.sequence_number,
    )


async def send_message_batch(call: AwsCall, request: SendMessageBatchRequest) -> SendMessageBatchResult:
    queue = permitted_queue(call, request.queue_url, require_to_send)
    attributes = attributes_of(queue)
    _check_batch(call, attributes, request.entries)
    drafts: dict[str, Draft] = {}
    failed: list[BatchResultErrorEntry] = []
    for number, entry in enumerate(request.entries, start=1):
        try:
            _require_body(entry, number)
            drafts[entry.id] = checked_draft(call, attributes, entry)
        except AwsError as error:
            failed.append(failed_entry(entry.id, error))
    results = await store_messages(call, [Outgoing(queue, draft.message) for draft in drafts.values()])
    _raise_unless_entries_are_at_fault(results)
    successful = []
    for (entry_id, draft), sent in zip(drafts.items(), results, strict=True):
        if isinstance(sent, AwsError):
            failed.append(failed_entry(entry_id, sent))
        else:
            successful.append(_successful_entry(entry_id, draft, sent))
    return SendMessageBatchResult(successful=successful, failed=failed or None)


def _check_batch(
    call: AwsCall, queue: QueueAttributes, entries: Sequence[SendMessageBatchRequestEntry]
) -> None:
    """Raise the errors for which AWS refuses all entries."""
    check_entry_ids(call.action, [entry.id for entry in entries])
    size = sum(map(sent_size, entries))
    if size > MESSAGE_BYTES_MAX:
        raise AwsError(
            BATCH_REQUEST_TOO_LONG,
            f"Batch requests cannot be longer than {MESSAGE_BYTES_MAX} bytes. You have sent {size} bytes.",
        )
    if not queue.is_fifo:
        return
    for entry in entries:
        if entry.message_group_id is None:
            raise AwsError(INVALID_PARAMETER_VALUE, "The request must contain the parameter MessageGroupId.")
        if entry.message_deduplication_id is None and not queue.deduplicates_by_content:
            raise AwsError(INVALID_PARAMETER_VALUE, NO_DEDUPLICATION_ID)


def _require_body(entry: SendMessageBatchRequestEntry, number: int) -> None:
    if not entry.message_body:
        raise AwsError(_EMPTY_VALUE, f"No Value Found for SendMessageBatchRequestEntry.{number}.MessageBody.")


def _raise_unless_entries_are_at_fault(results: Sequence[Sent | AwsError]) -> None:
    """Fail the request if the queue has failed any entry, because SDKs repeat a request but never an entry."""
    errors = [result for result in results if isinstance(result, AwsError)]
    for error in errors:
        if error.type is not INVALID_PARAMETER_VALUE:
            raise error
    if errors and len(errors) == len(results):
        raise errors[0]


def _successful_entry(entry_id: str, draft: Draft, sent: Sent) -> SendMessageBatchResultEntry:
    return SendMessageBatchResultEntry(
        id=entry_id,
        message_id=sent.message_id,
        md5_of_message_body=draft.body_md5,
        md5_of_message_attributes=draft.attributes_md5,
        md5_of_message_system_attributes=draft.system_attributes_md5,
        sequence_number=sent.sequence_number,
    )
