"""Checks the entries of a batch as a whole, and reports those that have failed."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from odradek.node.aws.errors import (
    BATCH_ENTRY_IDS_NOT_DISTINCT,
    EMPTY_BATCH_REQUEST,
    INVALID_BATCH_ENTRY_ID,
    TOO_MANY_ENTRIES_IN_BATCH_REQUEST,
    AwsError,
)
from odradek.node.aws.shapes import BatchResultErrorEntry

ENTRIES_MAX: Final = 10
_ENTRY_ID: Final = re.compile(r"[A-Za-z0-9_-]{1,80}")


def check_entry_ids(action: str, ids: Sequence[str]) -> None:
    """Raises AwsError, which fails the whole request."""
    if not ids:
        raise AwsError(
            EMPTY_BATCH_REQUEST, f"There should be at least one {action}RequestEntry in the request."
        )
    if len(ids) > ENTRIES_MAX:
        raise AwsError(
            TOO_MANY_ENTRIES_IN_BATCH_REQUEST,
            f"Maximum number of entries per request are {ENTRIES_MAX}. You have sent {len(ids)}.",
        )
    seen = set()
    for entry_id in ids:
        if not _ENTRY_ID.fullmatch(entry_id):
            raise AwsError(
                INVALID_BATCH_ENTRY_ID,
                "A batch entry id can only contain alphanumeric characters, hyphens and underscores. "
                "It can be at most 80 letters long.",
            )
        if entry_id in seen:
            raise AwsError(BATCH_ENTRY_IDS_NOT_DISTINCT, f"Id {entry_id} repeated.")
        seen.add(entry_id)


def failed_entry(entry_id: str, error: AwsError) -> BatchResultErrorEntry:
    """Only an entry that is wrong fails alone. Any other failure fails the request, so that SDKs repeat it."""
    assert error.type.is_senders_fault, error.type
    return BatchResultErrorEntry(id=entry_id, sender_fault=True, code=error.type.code, message=error.message)
